//go:build e2e || long

package survival

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
)

// contendForAddress allocates the only address of pool "scarce" to the first tenant and creates a
// pending Service in the second.
func (w *world) waiting(t *testing.T) (h hoard) {
	t.Helper()
	h.holder, h.waiter = w.Tenants[0], w.Tenants[1]
	makeService(t, h.holder, "scarce", "scarce")
	h.address = awaitAddress(t, h.holder, "scarce")
	makeService(t, h.waiter, "scarce", "scarce")
	return h
}

// checkReserved returns an error unless the address is still Releasing and the waiting Service is
// pending.
func (w *world) keeps(ctx context.Context, h hoard) error {
	if got, err := h.waiter.ServiceAddress(ctx, "scarce"); err == nil {
		return fmt.Errorf("%s got %s", h.waiter.Name(), got)
	}
	return w.IsReleasing(ctx, h.holder, h.address)
}

// waitForReallocation waits until the waiting Service gets the address, and checks that it
// responds.
func (w *world) passedOn(t *testing.T, h hoard, fronts ...front) {
	t.Helper()
	if got := awaitAddress(t, h.waiter, "scarce"); got != h.address {
		t.Fatalf("%s got address %s, want %s", h.waiter.Name(), got, h.address)
	}
	kubetest.Must(t, answers(t.Context(), h.waiter, h.address, fronts...))
}

// checkWhileUnreachable checks that an unreachable proxy blocks target drains and address releases,
// but not new Services.
func (w *world) whileSilent(t *testing.T, h hoard, node, proxy string, others ...front) {
	t.Helper()
	annotateNode(t, h.holder, node, clusterv1.DisabledAnnotation, "")
	giveUp(t, h.holder, "scarce")
	waits := fleet.WaitsFor(proxy)
	w.awaitState(t, h.holder, node, "draining", waits)
	poll.Eventually(t, soon, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.IsReleasing(ctx, h.holder, h.address) })
	throughout(t, silence, "the drain and the release wait for "+proxy, func(ctx context.Context) error {
		if err := w.IsMember(ctx, h.holder, node, "draining", waits); err != nil {
			return err
		}
		return w.keeps(ctx, h)
	})
	poll.Eventually(t, soon, "the AddressPool to report a release blocked by "+proxy, func(ctx context.Context) error { return w.IsBlocked(ctx, "scarce", proxy) })
	makeService(t, h.waiter, "meanwhile", "")
	awaitAnswers(t, h.waiter, awaitAddress(t, h.waiter, "meanwhile"), others...)
	kubetest.Must(t, w.keeps(t.Context(), h))
}

// cleanUpContention undoes the changes of contendForAddress and checkWhileUnreachable.
func (w *world) tidy(t *testing.T, h hoard, node string) {
	t.Helper()
	deleteService(t, h.waiter, "meanwhile")
	annotateNode(t, h.holder, node, clusterv1.DisabledAnnotation, nil)
	w.awaitState(t, h.holder, node, "", "")
	w.awaitFree(t, h)
}

// releaseAddress deletes both Services and waits until the Address is deleted.
func (w *world) awaitFree(t *testing.T, h hoard) {
	t.Helper()
	deleteService(t, h.holder, "scarce")
	deleteService(t, h.waiter, "scarce")
	poll.Eventually(t, soon, h.address.String()+" to be free", func(ctx context.Context) error { return gone(w.Ledger(ctx, h.address)) })
}

// stoppedProxy pauses a proxy with SIGSTOP while its kernel keeps forwarding. Fencing the proxy
// must unblock drains and releases. After it resumes, it must serve nothing until the fence is
// removed.
func stoppedProxy(t *testing.T, w *world) {
	stopped, running := w.Proxies[1], front(w.Proxies[0])
	h, node := w.waiting(t), w.Tenants[0].Nodes()[1].Name
	// Keep no connections open to the first tenant, because they would block the drain.
	w.window(t, w.all(), [2]int{0, held}, func() {
		kubetest.Must(t, stopped.Process.Pause())
		w.whileSilent(t, h, node, stopped.Name, running)
	})
	w.fence(t, stopped.Name, "its host is gone")
	w.awaitState(t, h.holder, node, "drained", "")
	w.passedOn(t, h, running)
	kubetest.Must(t, stopped.Process.Resume())
	w.awaitProxy(t, stopped.Name, "Fenced")
	for i := range w.Tenants {
		awaitRefusal(t, w.web[i], stopped)
	}
	awaitRefusal(t, h.address, stopped)
	w.fence(t, stopped.Name, "")
	w.awaitWeb(t, stopped)
	awaitAnswers(t, h.waiter, h.address, stopped)
	w.tidy(t, h, node)
}

// contention describes an address that one tenant holds and another is waiting for.
type hoard struct {
	holder, waiter *fleet.Tenant
	address        netip.Addr
}
