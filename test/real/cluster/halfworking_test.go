//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"testing"
)

// TestHalfWorkingProxy cuts one proxy off from the targets of one tenant, which is the hub itself.
func TestHalfWorkingProxy(t *testing.T) {
	hub, tenant := setup(t)
	startFailoverPool(hub, tenant)
	route := hub.expose("cut-off", failoverClass)
	unaffected := tenant.expose("unaffected", failoverClass)
	owner, standby := hub.findOwner(route, tenant.Nodes)
	unaffectedOwner, _ := hub.findOwner(unaffected, tenant.Nodes)

	rule := fmt.Sprintf("POSTROUTING -t mangle -d %s -p tcp -m multiport --dports 10256,30000:32767 --syn -j DROP", hub.Nodes[0].IP())
	hub.on(owner, "iptables -I "+rule)
	t.Cleanup(func() { hub.on(owner, "! iptables -C "+rule+" || iptables -D "+rule) })
	hub.eventually("the standby takes over", func() error { return hub.announcedBy(route, standby) })

	report := hub.measure(route, 8, 250, func() {
		hub.eventually("status names the proxy and the cause", func() error {
			status, err := hub.fairlead("status")
			if err == nil {
				return errors.New("status succeeds")
			}
			return errors.Join(
				contains("status", status, "leaves "+route.Address.Addr().String()+" to its peers"),
				contains("status", status, "fails the health check"))
		})
		if err := hub.announcedBy(unaffected, unaffectedOwner); err != nil {
			t.Errorf("the other tenant's address: %v", err)
		}
		hub.kubectl("wait service/cut-off --for=condition=fairlead.dev/Programmed --timeout=0")

		// A new process must not take the address back before the repair.
		tenant.restart("fairlead-hosts", "daemonset/fairlead-proxy")
		hub.waitForBothProxies(tenant.Nodes)
		hub.eventually("the standby still has the address", func() error { return hub.announcedBy(route, standby) })

		hub.on(owner, "iptables -D "+rule)
		hub.eventually("the owner has the address again", func() error { return hub.announcedBy(route, owner) })
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}
}
