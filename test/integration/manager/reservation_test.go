package manager_test

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
)

// testReservation checks that a recreated LoadBalancer gets its address back from another manager,
// although a new LoadBalancer came first.
func testReservation(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("198.18.78.1-198.18.78.3")
	h.startFakeProxy("1").run()
	waitForReservations := func(want int) {
		h.t.Helper()
		kubetest.Wait(h.t, h.API, h.newPool(), fmt.Sprintf("%d reservations", want), func(p *v1alpha1.AddressPool) error {
			if len(p.Status.Reserved) != want {
				return fmt.Errorf("got %+v", p.Status.Reserved)
			}
			return nil
		})
	}

	web := h.waitFor(h.createLoadBalancer("web", 80), "AddressAllocated=True")
	address := h.address(web)
	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	h.WaitDeleted(h.t, address)
	waitForReservations(1)

	stop()
	other := h.createLoadBalancer("other", 80)
	h.startManager(app.LeaderElection{})
	h.waitFor(other, "AddressAllocated=True")

	web = h.waitFor(h.createLoadBalancer("web", 80), "AddressAllocated=True")
	if addressOf(web) != address.Name {
		h.t.Errorf("the recreated LoadBalancer has address %s, want %s", addressOf(web), address.Name)
	}
	waitForReservations(0)
}
