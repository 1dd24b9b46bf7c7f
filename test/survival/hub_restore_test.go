//go:build e2e || long

package survival

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

// hubRestored restores the hub from an etcd snapshot, with and without a revision bump. The
// snapshot lacks one Service and assigns another address to its previous holder. The proxies must
// keep serving both addresses, and the manager must recover the current allocations.
func hubRestored(t *testing.T, w *world) {
	for _, bump := range []int{0, 5000} {
		h := w.waiting(t)
		saved, err := w.Hub.SaveCopy()
		kubetest.Must(t, err)
		giveUp(t, h.holder, "scarce")
		w.passedOn(t, h, w.all()...)
		makeService(t, h.holder, "young", "")
		young := awaitAddress(t, h.holder, "young")
		awaitAnswers(t, h.holder, young, w.all()...)
		epoch := w.epoch(t)

		w.window(t, w.all(), [2]int{held, held}, func() {
			kubetest.Must(t, w.Hub.Restore(t.Context(), saved, bump))
			serves := func(ctx context.Context) error {
				if err := answers(ctx, h.waiter, h.address, w.all()...); err != nil {
					return err
				}
				return answers(ctx, h.holder, young, w.all()...)
			}
			w.untilFollowed(t, epoch, v1alpha1.ReasonHubRestored, serves)
			w.grantedTo(t, h.address, h.waiter)
			w.grantedTo(t, young, h.holder)
			throughout(t, 3*time.Second, "both addresses respond", serves)
			w.grantsAgain(t)
		})
		deleteService(t, h.holder, "young")
		w.awaitFree(t, h)
	}
}

// epoch returns the highest hub recovery epoch that any proxy has adopted.
func (w *world) epoch(t *testing.T) int64 {
	t.Helper()
	epoch, err := w.Epoch(t.Context())
	kubetest.Must(t, err)
	return epoch
}

// waitForResync calls Fleet.WaitForResync with a timeout.
func (w *world) untilFollowed(t *testing.T, epoch int64, reason string, meanwhile func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*soon)
	defer cancel()
	kubetest.Must(t, w.AwaitFollowed(ctx, epoch, reason, meanwhile))
}

func (w *world) grantedTo(t *testing.T, a netip.Addr, tenant *fleet.Tenant) {
	t.Helper()
	poll.Eventually(t, soon, fmt.Sprintf("%s to be allocated to %s", a, tenant.Name()), func(ctx context.Context) error { return w.IsGranted(ctx, tenant, a) })
}

// checkNewService checks that a new Service responds, then deletes it.
func (w *world) grantsAgain(t *testing.T) {
	t.Helper()
	tenant := w.Tenants[1]
	makeService(t, tenant, "after", "")
	a := awaitAddress(t, tenant, "after")
	awaitAnswers(t, tenant, a, w.all()...)
	deleteService(t, tenant, "after")
	awaitRefusal(t, a, w.all()...)
}
