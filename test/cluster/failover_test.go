//go:build e2e

package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"fairlead.dev/fairlead/test/cluster"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// listConnections prints a node's conntrack entries for open connections to the load balancer.
const listConnections = "grep dport=20001 /proc/net/nf_conntrack | grep -v TIME_WAIT || true"

// TestLayer2Failover runs a proxy pool on the tenant's two nodes. The client is on their subnet and
// has no route to the address.
func TestLayer2Failover(t *testing.T) {
	hub, tenant := setup(t)
	script := fmt.Sprintf("export KUBECONFIG=%s:%s; bash test/cluster/testdata/failover.sh", hub.Kubeconfig, tenant.Kubeconfig)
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
	route := tenant.expose("failover", "loadBalancerClass: fairlead.dev/failover")

	// announcedBy checks that the client and the hub agree on the announcing node.
	announcedBy := func(node cluster.Host) error {
		_, err := route.Request(t.Context(), "/")
		return errors.Join(err,
			contains("the client's ARP entry", hub.on(client, "ip neighbor show "+route.Address.Addr().String()), hub.on(node, "cat /sys/class/net/eth0/address")),
			contains("the load balancers", hub.kubectl("-n tenant get loadbalancers -o wide"), node.Name()))
	}
	nodes := slices.Clone(tenant.Nodes)
	hub.eventually("a node announces the address", func() error {
		slices.Reverse(nodes)
		return announcedBy(nodes[0])
	})
	owner, standby := nodes[0], nodes[1]

	report := tenant.measure(route, 20, 500, func() {
		if out, err := hub.fairlead("drain proxy " + owner.Name() + " --timeout 5s"); err == nil {
			t.Errorf("the drain finished although connections are open:\n%s", out)
		}
		hub.eventually("the standby announces the address", func() error { return announcedBy(standby) })
		if _, err := hub.fairlead("drain proxy " + standby.Name()); err == nil {
			t.Error("draining the last proxy was not rejected")
		}
		hub.on(client, "fairlead drain proxy "+owner.Name()+" --undo --kubeconfig "+hub.Kubeconfig)
		hub.eventually("the owner has the address again", func() error { return announcedBy(owner) })
		tenant.restart("fairlead-hosts", "daemonset/fairlead-proxy")
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}
	if out, err := hub.fairlead("drain proxy " + standby.Name() + " --timeout 1m"); err != nil {
		t.Errorf("%v\n%s\n%s", err, out, hub.on(standby, listConnections))
	}
	hub.on(client, "fairlead drain proxy "+standby.Name()+" --undo --kubeconfig "+hub.Kubeconfig)
	hub.eventually("both proxies announce", func() error {
		return contains("the announcers", hub.kubectl("get proxy %s -o jsonpath='{..announcers}'", owner.Name()), `["tenant-1","tenant-2"]`)
	})

	held, err := traffic.Hold(t.Context(), traffic.Service{Routes: []traffic.Route{route}, Held: 4})
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	const unplug = "table netdev unplug { chain in { type filter hook ingress device eth0 priority 0; drop; }; chain out { type filter hook egress device eth0 priority 0; drop; }; }"
	hub.on(owner, "nft '"+unplug+"'")
	defer hub.on(owner, "nft delete table netdev unplug")
	hub.eventually("the standby takes over", func() error { return announcedBy(standby) })
	hub.eventually("the failed host's connections are reported as lost", func() error {
		if len(held.Lost()) == 0 {
			return errors.New("none is lost")
		}
		return nil
	})
}
