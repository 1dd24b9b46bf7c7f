//go:build long

package announce_test

import (
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// TestLayer2Problems uses the builtin data plane, so that it also covers addresses on lo.
func TestLayer2Problems(t *testing.T) {
	e := start(t, "builtin")
	routes := e.expose(e.Router, "web", "className: layer2, "+lan.DualStack)
	owner := e.owner(routes[0], nil)

	e.step("drain", func(e env) {
		e.keepsConnections(routes, func() {
			e.must(e.Drain(e.ctx, owner, true))
			e.owner(routes[0], isNot(owner))
		})
		e.must(e.Drain(e.ctx, owner, false))
	})
	e.step("foreign host", func(e env) {
		e.Remote.Link("lan0", e.Switch, "foreign")
		e.Switch.AddToBridge("lan0", "foreign")
		e.Remote.Address("lan0", "10.1.2.2/20")
		e.must(e.Apply(e.ctx, lan.LoadBalancer("taken", "className: layer2, addresses: [10.1.2.2]")))
		e.waitForReason(e.Proxies[0], clusterv1.ReasonDuplicateAddress, "10.1.2.2")
		e.waitForDegraded("taken", clusterv1.ReasonDuplicateAddress)
		taken, err := e.Routes(e.ctx, e.Router, "taken")
		e.must(err)
		if all, err := e.Answering(taken[0].Address.Addr()); err != nil || len(all) > 0 {
			e.t.Errorf("%d proxies answer for another host's address: %v", len(all), err)
		}
		e.Remote.Down("lan0")
		e.must(lan.WaitForResponses(e.ctx, taken))
		e.waitForDegraded("taken", clusterv1.ReasonAsExpected)

		e.Remote.Up("lan0")
		e.waitForDegraded("taken", clusterv1.ReasonDuplicateAddress)
		e.Remote.Down("lan0")
		e.waitForDegraded("taken", clusterv1.ReasonAsExpected)
	})
	e.step("pool on no local subnet", func(e env) {
		e.must(e.Apply(e.ctx, `{kind: LoadBalancerClass, metadata: {name: far}, spec: {proxy: {pool: edge}, addressPools: [bgp]}}`))
		e.must(e.Apply(e.ctx, lan.LoadBalancer("far", "className: far")))
		e.waitForDegraded("far", clusterv1.ReasonNotAnnounced)
		e.waitForOutput("spec.interfaces", "explain", "proxy", "edge-1")
		e.must(e.Apply(e.ctx, `{kind: ProxyPool, metadata: {name: edge}, spec: {interfaces: [lan0]}}`))
		e.shell(e.Router, "ip route add 10.9.0.0/24 dev lan0")
		e.expose(e.Router, "far", "className: far")
		e.waitForDegraded("far", clusterv1.ReasonAsExpected)
	})
	e.step("blocked heartbeats", func(e env) {
		e.shell(owner.Host, `nft 'table inet block { chain in { type filter hook input priority 0; udp dport 7980 drop; }; }'`)
		e.waitForReason(owner, v1alpha1.ReasonHeartbeatsMissing, "allow UDP port 7980")
		e.shell(owner.Host, "nft delete table inet block")
		e.waitForReason(owner, clusterv1.ReasonAsExpected, "")
		e.owner(routes[0], is(owner))
	})
}

// TestVirtualIPTakeover moves the virtual IP of a running control plane node, as kube-vip holds it,
// to the proxies. The node remains the target.
func TestVirtualIPTakeover(t *testing.T) {
	e := start(t, "nftables")
	node := e.Remote
	e.Switch.Link("node", node, "lan0")
	e.Switch.AddToBridge("lan0", "node")
	node.Address("lan0", "10.1.0.60/20", "10.1.2.2/32")
	server, err := testkit.Build(e.ctx, "test/real/cluster/testpod")
	e.must(err)
	_, err = e.Run(node, "node", "/usr/bin/env", "HOSTNAME=node", server, "serve")
	e.must(err)
	e.must(e.Apply(e.ctx, `{kind: TargetGroup, metadata: {name: api, namespace: default, labels: {app: api}}, spec: {targets: [{name: node, uid: node, addresses: [10.1.0.60]}]}}
{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer, metadata: {name: api, namespace: default}, spec: {className: layer2, addresses: [10.1.2.2], selector: {matchLabels: {app: api}}, ports: [{port: 8080}]}}`))
	e.waitForDegraded("api", clusterv1.ReasonDuplicateAddress)
	routes, err := e.Routes(e.ctx, e.Router, "api")
	e.must(err)
	routes[0].Address = netip.AddrPortFrom(routes[0].Address.Addr(), 8080)
	e.must(lan.WaitForResponses(e.ctx, routes))
	if all, err := e.Answering(routes[0].Address.Addr()); err != nil || len(all) > 0 {
		t.Errorf("%d proxies answer while the node has the address: %v", len(all), err)
	}

	e.shell(node, "ip address delete 10.1.2.2/32 dev lan0")
	removed := time.Now()
	e.must(lan.WaitForResponses(e.ctx, routes))
	t.Logf("the address answered again after %s", time.Since(removed).Round(100*time.Millisecond))
	e.waitForDegraded("api", clusterv1.ReasonAsExpected)

	e.step("pool with other hosts", testPoolWithOtherHosts)
}
