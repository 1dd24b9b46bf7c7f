//go:build e2e

package cluster_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/traffic"
)

const dualStackClass = `-f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: dual-stack}
spec: {ranges: [10.77.0.70-10.77.0.79, "fd00:77::1:1-fd00:77::1:9"]}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: dual-stack}
spec:
  proxy: {pool: edge}
  addressPools: [dual-stack]
  defaults: {drainTimeout: 1s}
END`

const dualStackService = `apply -f - <<END
apiVersion: v1
kind: Service
metadata: {name: %s, labels: {test: dual-stack}}
spec:
  type: LoadBalancer
  loadBalancerClass: fairlead.dev/dual-stack
  selector: {app: web}
  ports: [{name: tcp, port: 20001, targetPort: http}, {name: udp, protocol: UDP, port: 20001, targetPort: 8080}]
  ipFamilyPolicy: %s
  ipFamilies: [%s]
  %s
END`

// TestDualStack sends TCP and UDP to each address of dual-stack and IPv6 Services. The client finds
// the addresses by ARP and NDP.
func TestDualStack(t *testing.T) {
	hub, tenant := setup(t)
	hub.kubectl("apply %s", dualStackClass)
	t.Cleanup(func() {
		for _, e := range []env{hub, tenant} {
			if t.Failed() {
				t.Log(e.kubectl("describe services -l test=dual-stack"))
			}
			e.kubectl("delete services -l test=dual-stack --timeout=1m")
		}
		hub.deleteWhenUnused("--wait=false " + dualStackClass)
	})

	// Pools with spec.proxyHosts take their addresses from this field.
	hostAddresses := hub.kubectl("get proxy %s -o jsonpath='{.spec.addresses}'", hub.Nodes[0].Name())
	if err := contains("the Proxy's addresses", hostAddresses, "fd00:77::"); err != nil {
		t.Error(err)
	}

	services := []struct {
		in           env
		name, policy string
		families     []string
		spec         string
	}{
		{tenant, "dual-cluster", "RequireDualStack", []string{"IPv4", "IPv6"}, "externalTrafficPolicy: Cluster"},
		{tenant, "dual-local", "RequireDualStack", []string{"IPv6", "IPv4"}, "externalTrafficPolicy: Local"},
		{tenant, "dual-pods", "RequireDualStack", []string{"IPv4", "IPv6"}, "allocateLoadBalancerNodePorts: false"},
		{tenant, "ipv6-only", "SingleStack", []string{"IPv6"}, ""},
		{hub, "dual-on-proxy-host", "PreferDualStack", []string{"IPv4", "IPv6"}, ""},
	}
	// Create all Services first, so that they are programmed concurrently.
	for _, s := range services {
		s.in.kubectl(dualStackService, s.name, s.policy, strings.Join(s.families, ", "), s.spec)
	}
	for _, e := range []env{hub, tenant} {
		e.kubectl("wait services -l test=dual-stack --for=condition=fairlead.dev/Programmed --timeout=2m")
	}

	for _, s := range services {
		for _, address := range s.in.waitForFamilies(s.name, s.families) {
			route := traffic.Route{Name: s.name + " at " + address.String(), Address: netip.AddrPortFrom(address, 20001), Dial: client.Dial}
			s.in.eventually(route.Name+" answers", func() error { return s.in.request(route) })
		}
	}
}

// waitForFamilies waits until a Service's addresses have these IP families in order, and returns them.
func (e env) waitForFamilies(service string, want []string) (addresses []netip.Addr) {
	e.t.Helper()
	e.eventually(service+" has its addresses", func() error {
		addresses = nil
		var families []string
		for _, text := range strings.Fields(e.kubectl("get service %s -o jsonpath='{.status.loadBalancer.ingress[*].ip}'", service)) {
			address := netip.MustParseAddr(text)
			addresses = append(addresses, address)
			if address.Is4() {
				families = append(families, "IPv4")
			} else {
				families = append(families, "IPv6")
			}
		}

		if !slices.Equal(families, want) {
			return fmt.Errorf("got the addresses %v, want the families %v", addresses, want)
		}
		return nil
	})
	return addresses
}
