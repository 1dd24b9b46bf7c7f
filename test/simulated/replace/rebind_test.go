//go:build e2e

package replace

import (
	"testing"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// TestRebindNeverMisroutes binds a Tenant to another cluster by hand, while the old one keeps running. Each Service
// has the other's node port in the new cluster.
func TestRebindNeverMisroutes(t *testing.T) {
	f := newFixture(t, fleet.Options{})
	f.serveShopAndAdmin(0)

	f.expectNoFailures(4, func() {
		f.run(f.Command(t.Context(), "token", "revoke", "tenant", f.tenant))
		kubetest.Must(t, f.Bind(t.Context(), f.tenant, f.next.Cluster))
		f.run(f.InstallCommand(t.Context(), "join", f.tenant, "--tenant-kubeconfig="+f.next.Kubeconfig(),
			"--target-cidr="+f.old.nodeRange()+","+f.next.nodeRange()))

		f.waitUntilServedBy(f.next, "shop")
	})

	f.expectNoFailures(4, func() {
		f.waitForStatus("Service default/admin")

		t.Log("The old cluster keeps serving the Service without Pods, even after both agents restart.")
		kubetest.Must(t, f.old.agent.Restart(t.Context()))
		kubetest.Must(t, f.next.agent.Restart(t.Context()))
		f.deploy(f.next, "late", 30103, 1)
		_, err := f.WaitForService(t.Context(), f.next.Tenant, "late")
		kubetest.Must(t, err)
		kubetest.Must(t, f.checkServedBy(t.Context(), f.old, "admin"))

		f.scale(f.next, "admin", 1)
		f.waitUntilServedBy(f.next, "admin")
		f.waitForStatus()
	})
}
