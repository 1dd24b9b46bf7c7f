//go:build long

package cluster_test

import (
	"errors"
	"testing"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestLayer2Failover drains, restarts and unplugs the proxy that announces an address.
func TestLayer2Failover(t *testing.T) {
	hub, tenant := setup(t)
	startFailoverPool(hub, tenant)
	route := tenant.expose("failover", failoverClass)
	owner, standby := hub.findOwner(route, tenant.Nodes)

	report := tenant.measure(route, 20, 500, func() {
		if out, err := hub.fairlead("drain proxy " + owner.Name() + " --timeout 5s"); err == nil {
			t.Errorf("the drain finished although connections are open:\n%s", out)
		}
		hub.eventually("the standby announces the address", func() error { return hub.announcedBy(route, standby) })
		if _, err := hub.fairlead("drain proxy " + standby.Name()); err == nil {
			t.Error("draining the last proxy was not rejected")
		}
		hub.on(client, "fairlead drain proxy "+owner.Name()+" --undo --kubeconfig "+hub.Kubeconfig)
		hub.eventually("the owner has the address again", func() error { return hub.announcedBy(route, owner) })
		tenant.restart("fairlead-hosts", "daemonset/fairlead-proxy")
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}
	if out, err := hub.fairlead("drain proxy " + standby.Name() + " --timeout 1m"); err != nil {
		t.Errorf("%v\n%s\n%s", err, out, hub.on(standby, listConnections))
	}
	hub.on(client, "fairlead drain proxy "+standby.Name()+" --undo --kubeconfig "+hub.Kubeconfig)
	owner, standby = hub.findOwner(route, tenant.Nodes)

	held, err := traffic.Hold(t.Context(), traffic.Service{Routes: []traffic.Route{route}, Held: 4})
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	const unplug = "table netdev unplug { chain in { type filter hook ingress device eth0 priority 0; drop; }; chain out { type filter hook egress device eth0 priority 0; drop; }; }"
	hub.on(owner, "nft '"+unplug+"'")
	defer hub.on(owner, "nft delete table netdev unplug")
	hub.eventually("the standby takes over", func() error { return hub.announcedBy(route, standby) })
	hub.eventually("the failed host's connections are reported as lost", func() error {
		if len(held.Lost()) == 0 {
			return errors.New("none is lost")
		}
		return nil
	})
}
