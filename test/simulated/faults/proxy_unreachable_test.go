//go:build long

package faults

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
func (w *fixture) contendForAddress(t *testing.T) (h contention) {
	t.Helper()
	h.holder, h.waiter = w.Tenants[0], w.Tenants[1]
	createService(t, h.holder, "scarce", "scarce")
	h.address = waitForAddress(t, h.holder, "scarce")
	createService(t, h.waiter, "scarce", "scarce")
	return h
}

// checkReserved returns an error unless the contended Address is still in phase Releasing and the
// Service of h.waiter has no address yet.
func (w *fixture) checkReserved(ctx context.Context, h contention) error {
	if got, err := h.waiter.ServiceAddress(ctx, "scarce"); err == nil {
		return fmt.Errorf("%s got %s", h.waiter.Name(), got)
	}
	return w.CheckReleasing(ctx, h.holder, h.address)
}

// waitForReallocation waits until the contended address is allocated to the Service of h.waiter,
// and checks that the Service responds there.
func (w *fixture) waitForReallocation(t *testing.T, h contention, proxies ...entryPoint) {
	t.Helper()
	if got := waitForAddress(t, h.waiter, "scarce"); got != h.address {
		t.Fatalf("%s got address %s, want %s", h.waiter.Name(), got, h.address)
	}
	kubetest.Must(t, checkResponds(t.Context(), h.waiter, h.address, proxies...))
}

// checkWhileUnreachable checks that no drain finishes and no address is freed while a proxy is
// unreachable, but that new Services still work.
func (w *fixture) checkWhileUnreachable(t *testing.T, h contention, node, proxy string, others ...entryPoint) {
	t.Helper()
	annotateNode(t, h.holder, node, clusterv1.DisabledAnnotation, "")
	changeToNodePort(t, h.holder, "scarce")
	waits := func(ctx context.Context) error { return w.CheckDrainWaits(ctx, h.holder, node, proxy) }
	poll.Eventually(t, waitTimeout, "the drain to wait for "+proxy, waits)
	poll.Eventually(t, waitTimeout, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.CheckReleasing(ctx, h.holder, h.address) })
	consistently(t, unreachableAfter, "the drain and the release wait for "+proxy, func(ctx context.Context) error {
		if err := waits(ctx); err != nil {
			return err
		}
		return w.checkReserved(ctx, h)
	})
	poll.Eventually(t, waitTimeout, "the AddressPool to report a release blocked by "+proxy, func(ctx context.Context) error { return w.CheckReleaseBlocked(ctx, "scarce", proxy) })
	createService(t, h.waiter, "meanwhile", "")
	waitForResponses(t, h.waiter, waitForAddress(t, h.waiter, "meanwhile"), others...)
	kubetest.Must(t, w.checkReserved(t.Context(), h))
}

func (w *fixture) cleanUpContention(t *testing.T, h contention, node string) {
	t.Helper()
	deleteService(t, h.waiter, "meanwhile")
	annotateNode(t, h.holder, node, clusterv1.DisabledAnnotation, nil)
	w.waitForTargetState(t, h.holder, node, "", "")
	w.releaseAddress(t, h)
}

func (w *fixture) releaseAddress(t *testing.T, h contention) {
	t.Helper()
	deleteService(t, h.holder, "scarce")
	deleteService(t, h.waiter, "scarce")
	poll.Eventually(t, waitTimeout, h.address.String()+" to be free", func(ctx context.Context) error { return checkNotFound(w.GetAddress(ctx, h.address)) })
}

// stoppedProxy pauses a proxy with SIGSTOP while its nftables rules keep forwarding. Once it is
// marked as out of service (spec.fenced), drains and address releases must stop waiting for it.
// After it resumes, it must serve nothing until spec.fenced is cleared.
func stoppedProxy(t *testing.T, w *fixture) {
	stopped, running := w.Proxies[1], entryPoint(w.Proxies[0])
	h, node := w.contendForAddress(t), w.Tenants[0].Nodes()[1].Name
	// Keep no connections open to the first tenant, because the test drains one of its nodes.
	w.expectNoDisruption(t, w.allProxies(), [2]int{0, heldConns}, func() {
		kubetest.Must(t, stopped.Process.Pause())
		w.checkWhileUnreachable(t, h, node, stopped.Name, running)
	})
	w.fence(t, stopped.Name, "its host is gone")
	w.waitForTargetState(t, h.holder, node, "drained", "")
	w.waitForReallocation(t, h, running)
	kubetest.Must(t, stopped.Process.Resume())
	w.waitForProxyReason(t, stopped.Name, "Fenced")
	for i := range w.Tenants {
		waitForRefused(t, w.web[i], stopped)
	}
	waitForRefused(t, h.address, stopped)
	w.fence(t, stopped.Name, "")
	w.waitForWeb(t, stopped)
	waitForResponses(t, h.waiter, h.address, stopped)
	w.cleanUpContention(t, h, node)
}

// contention describes an address that one tenant holds and another is waiting for.
type contention struct {
	holder, waiter *fleet.Tenant
	address        netip.Addr
}
