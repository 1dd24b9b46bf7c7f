//go:build long

package announce_test

import (
	"fmt"
	"net/netip"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
)

// testPoolWithOtherHosts uses a pool that starts with the addresses of the gateway, a proxy and Remote.
// Remote must be on the proxies' subnet and serve HTTP on port 8080.
func testPoolWithOtherHosts(e env) {
	e.Remote.Address("lan0", "10.1.0.70/32", "10.1.0.72/32")
	e.must(e.Apply(e.ctx, `{kind: AddressPool, metadata: {name: crowded}, spec: {allowedConsumers: {namespaceSelector: {}}, `+
		`ranges: [10.1.0.1/32, 10.1.0.11/32, 10.1.0.70-10.1.0.72]}}
{kind: LoadBalancerClass, metadata: {name: crowded}, spec: {proxy: {pool: edge}, addressPools: [crowded]}}`))

	const fromService = "metadata: {annotations: {fairlead.dev/origin: Service/shop/web}, "
	e.must(e.Apply(e.ctx, strings.Replace(lan.LoadBalancer("web", "className: crowded"), "metadata: {", fromService, 1)))
	kubetest.Wait(e.t, e.API, named("web"), "moved once, to the free address", func(l *clusterv1.LoadBalancer) error {
		if got := fmt.Sprint(l.Status.Conditions); !strings.Contains(got, "10.1.0.71 replaces 10.1.0.70 because") {
			return fmt.Errorf("conditions %s", got)
		}
		return nil
	})
	routes, err := e.Routes(e.ctx, e.Router, "web")
	e.must(err)
	e.must(lan.WaitForResponses(e.ctx, routes))

	// This LoadBalancer has no targets, so its rules would refuse the connections from a proxy's host to Remote.
	e.must(e.Apply(e.ctx, `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: fixed, namespace: default}, `+
		`spec: {className: crowded, addresses: [10.1.0.72], selector: {matchLabels: {app: none}}, ports: [{port: 8080}]}}`))
	e.waitForReason(e.Proxies[0], clusterv1.ReasonDuplicateAddress, "10.1.0.72")
	routes, err = e.Routes(e.ctx, e.Proxies[0].Host, "fixed")
	e.must(err)
	routes[0].Address = netip.MustParseAddrPort("10.1.0.72:8080")
	e.must(lan.WaitForResponses(e.ctx, routes))
}
