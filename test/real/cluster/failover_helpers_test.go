//go:build e2e || long

package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
)

// failoverClass selects the pool of startFailoverPool in the spec of a Service.
const failoverClass = "loadBalancerClass: fairlead.dev/failover"

// listConnections prints a node's conntrack entries for open connections to the load balancer.
const listConnections = "grep dport=20001 /proc/net/nf_conntrack | grep -v TIME_WAIT || true"

// startFailoverPool runs a proxy pool on the tenant's two nodes until the test ends. The client is on their
// subnet and has no route to the pool's addresses.
func startFailoverPool(hub, tenant env) {
	t := hub.t
	script := fmt.Sprintf("export KUBECONFIG=%s:%s; bash test/real/cluster/testdata/failover.sh", hub.Kubeconfig, tenant.Kubeconfig)
	for _, node := range tenant.Nodes {
		token := hub.on(client, "fairlead token create proxy "+node.Name()+" --pool failover --kubeconfig "+hub.Kubeconfig)
		if _, err := cluster.Run(t.Context(), node, token, "fairlead", "proxy", "join"); err != nil {
			t.Fatal(err)
		}
	}
	hub.on(client, script+" install")
	t.Cleanup(func() {
		if out, err := shell(client, script+" uninstall"); err != nil {
			t.Errorf("%v\n%s", err, out)
			for _, node := range tenant.Nodes {
				t.Logf("connections on %s:\n%s", node.Name(), hub.on(node, listConnections))
			}
			return
		}
		for _, node := range tenant.Nodes {
			hub.on(node, "fairlead proxy decommission --kubeconfig /etc/fairlead/hub.kubeconfig --state-dir /var/lib/fairlead --timeout 1s")
			hub.kubectl("delete proxy %s", node.Name())
		}
	})
}

// announcedBy checks that a route works, and that the client and the hub agree on the announcing node.
func (e env) announcedBy(route traffic.Route, node cluster.Host) error {
	address := route.Address.Addr().String()
	_, err := route.Request(e.t.Context(), "/")
	arpEntry := e.on(client, "ip neighbor show "+address)
	loadBalancer := e.kubectl("get loadbalancers -A -o wide | grep -wF %s", address)
	return errors.Join(err,
		contains("the client's ARP entry", arpEntry, e.on(node, "cat /sys/class/net/eth0/address")),
		contains("the load balancer", loadBalancer, node.Name()))
}

// waitForBothProxies waits until both nodes announce addresses.
func (e env) waitForBothProxies(nodes []cluster.Host) {
	for _, node := range nodes {
		e.eventually("both proxies announce", func() error {
			announcers := e.kubectl("get proxy %s -o jsonpath='{..announcers}'", node.Name())
			return contains("the announcers", announcers, `["tenant-1","tenant-2"]`)
		})
	}
}

// findOwner returns the node that has the route while both proxies work, and then the other one.
func (e env) findOwner(route traffic.Route, nodes []cluster.Host) (owner, standby cluster.Host) {
	e.waitForBothProxies(nodes)

	// A proxy that joins before a node port is open leaves the address to its peer for some seconds.
	e.eventually("no proxy yields the address", func() error {
		yielded := e.kubectl("get proxies -o jsonpath='{.items[*].status.announcement.yieldedAddresses[*]}'")
		if slices.Contains(strings.Fields(yielded), route.Address.Addr().String()) {
			return fmt.Errorf("the proxies yield %s", yielded)
		}
		return nil
	})

	nodes = slices.Clone(nodes)
	e.eventually("a node announces the address", func() error {
		slices.Reverse(nodes)
		return e.announcedBy(route, nodes[0])
	})
	return nodes[0], nodes[1]
}
