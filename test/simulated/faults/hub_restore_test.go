//go:build long

package faults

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

// hubRestored restores the hub from an etcd snapshot, with and without bumping the etcd revision.
// After the snapshot is taken, one address is newly allocated and another moves to a different
// Service. Both addresses must keep working, and the manager must recover their current owners.
func hubRestored(t *testing.T, w *fixture) {
	for _, bump := range []int{0, 5000} {
		h := w.contendForAddress(t)
		saved, err := w.Hub.SaveSnapshot()
		kubetest.Must(t, err)
		changeToNodePort(t, h.holder, "scarce")
		w.waitForReallocation(t, h, w.allProxies()...)
		createService(t, h.holder, "young", "")
		young := waitForAddress(t, h.holder, "young")
		waitForResponses(t, h.holder, young, w.allProxies()...)
		epoch := w.epoch(t)

		w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
			kubetest.Must(t, w.Hub.Restore(t.Context(), saved, bump))
			serves := func(ctx context.Context) error {
				if err := checkResponds(ctx, h.waiter, h.address, w.allProxies()...); err != nil {
					return err
				}
				return checkResponds(ctx, h.holder, young, w.allProxies()...)
			}
			w.waitForResync(t, epoch, v1alpha1.ReasonHubRestored, serves)
			w.waitForAllocation(t, h.address, h.waiter)
			w.waitForAllocation(t, young, h.holder)
			consistently(t, 3*time.Second, "both addresses respond", serves)
			w.checkNewService(t)
		})
		deleteService(t, h.holder, "young")
		w.releaseAddress(t, h)
	}
}

// epoch returns the highest epoch that any proxy reports. The epoch increases each time the hub is
// restored from a backup.
func (w *fixture) epoch(t *testing.T) int64 {
	t.Helper()
	epoch, err := w.Epoch(t.Context())
	kubetest.Must(t, err)
	return epoch
}

func (w *fixture) waitForResync(t *testing.T, epoch int64, reason string, invariant func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	kubetest.Must(t, w.WaitForResync(ctx, epoch, reason, invariant))
}

func (w *fixture) waitForAllocation(t *testing.T, a netip.Addr, tenant *fleet.Tenant) {
	t.Helper()
	poll.Eventually(t, waitTimeout, fmt.Sprintf("%s to be allocated to %s", a, tenant.Name()), func(ctx context.Context) error { return w.CheckAllocated(ctx, tenant, a) })
}

// checkNewService checks that a new Service responds, then deletes it.
func (w *fixture) checkNewService(t *testing.T) {
	t.Helper()
	tenant := w.Tenants[1]
	createService(t, tenant, "after", "")
	a := waitForAddress(t, tenant, "after")
	waitForResponses(t, tenant, a, w.allProxies()...)
	deleteService(t, tenant, "after")
	waitForRefused(t, a, w.allProxies()...)
}
