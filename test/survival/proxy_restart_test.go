//go:build e2e || long

package survival

import (
	"context"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const excluded = "node.kubernetes.io/exclude-from-external-load-balancers"

// staleCheckpoint kills a proxy, removes a target and releases an address. The proxy restarts
// without access to the hub and serves its stale checkpoint, so the address must not be
// reallocated. Once the proxy reconnects, it must drop both, which completes the release.
func returnedProxy(t *testing.T, w *world) {
	x := w.newExtra(t, "edge-4", 85)
	w.awaitProxy(t, x.name, "Serving")
	w.awaitWeb(t, x)
	h, node := w.waiting(t), w.Tenants[0].Nodes()[1].Name
	awaitAnswers(t, h.holder, h.address, x)
	x.awaitFiled(t, h.address)
	kubetest.Must(t, x.process.Kill())
	labelNode(t, h.holder, node, excluded, "")
	giveUp(t, h.holder, "scarce")
	w.awaitNoTarget(t, h.holder, node)
	poll.Eventually(t, soon, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.IsReleasing(ctx, h.holder, h.address) })
	awaitRefusal(t, h.address, w.all()...)

	x.Cut()
	kubetest.Must(t, x.process.Start())
	w.awaitWeb(t, x)
	w.window(t, w.all(x), [2]int{0, held}, func() {
		throughout(t, 5*time.Second, "the proxy serves its checkpoint and the address stays reserved", func(ctx context.Context) error {
			if err := answers(ctx, h.holder, h.address, x); err != nil {
				return err
			}
			return w.keeps(ctx, h)
		})
		if n := w.connects(t, x, h.holder, node); n == 0 {
			t.Errorf("the proxy made no connections to %s, which is in its checkpoint", node)
		}
		x.Mend()
		w.passedOn(t, h, w.all(x)...)
		before := w.connects(t, x, h.holder, node)
		pause(t, 3*time.Second)
		if n := w.connects(t, x, h.holder, node) - before; n != 0 {
			t.Errorf("the proxy made %.0f connections to the removed target %s", n, node)
		}
	})
	labelNode(t, h.holder, node, excluded, nil)
	w.awaitFree(t, h)
	w.awaitState(t, h.holder, node, "", "")
}

// connectAttempts returns how many connections a proxy has attempted to a node.
func (w *world) connects(t *testing.T, x *extra, tenant *fleet.Tenant, node string) float64 {
	t.Helper()
	n, err := x.metrics.Connects(t.Context(), tenant.Name(), node)
	kubetest.Must(t, err)
	return n
}

// fencedProxy fences a dead proxy so that an address can move to another tenant. When the proxy
// restarts with its stale checkpoint, no request may reach the previous tenant, even after the
// fence is removed. Removing the fence must fail until the proxy has acknowledged it.
func fencedProxy(t *testing.T, w *world) {
	x := w.newExtra(t, "edge-5", 86)
	w.awaitProxy(t, x.name, "Serving")
	w.awaitWeb(t, x)
	h := w.waiting(t)
	awaitAnswers(t, h.holder, h.address, x)
	x.awaitFiled(t, h.address)
	w.window(t, w.all(), [2]int{held, held}, func() {
		kubetest.Must(t, x.process.Kill())
		giveUp(t, h.holder, "scarce")
		poll.Eventually(t, soon, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.IsReleasing(ctx, h.holder, h.address) })
		throughout(t, 3*time.Second, "the address stays reserved", func(ctx context.Context) error { return w.keeps(ctx, h) })
		w.fence(t, x.name, "its host is gone")
		w.passedOn(t, h, w.all()...)
	})
	if err := w.tryFence(t, x.name, ""); !apierrors.IsInvalid(err) {
		t.Errorf("removing an unacknowledged fence: got %v, want Invalid", err)
	}
	kubetest.Must(t, x.process.Start())
	way, served := x.Way(h.address, webPort), 0
	poll.Eventually(t, soon, "the proxy to report that it is fenced", func(ctx context.Context) error {
		if answer, err := way.Ask(ctx, "/"); err == nil {
			t.Fatalf("the fenced proxy forwarded a request to %s", answer.Cluster)
		}
		p := &v1alpha1.Proxy{}
		if err := w.Hub.API.Get(ctx, client.ObjectKey{Name: x.name}, p); err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady); c == nil || c.Reason != "Fenced" {
			return fmt.Errorf("unexpected condition %+v", c)
		}
		return nil
	})
	w.fence(t, x.name, "")
	for until := time.Now().Add(10 * time.Second); time.Now().Before(until); {
		answer, err := way.Ask(t.Context(), "/")
		switch {
		case err == nil && answer.Cluster != h.waiter.Name():
			t.Fatalf("a request to %s reached the previous holder %s", h.address, answer.Cluster)
		case err == nil:
			served++
		case traffic.KindOf(err) != traffic.FailureRefused:
			t.Fatal(err)
		default:
			pause(t, time.Millisecond)
		}
	}
	if served == 0 {
		t.Error("no request succeeded after the fence was removed")
	}
	w.awaitFree(t, h)
}

// duplicateName runs two proxies with the same name and separate state directories. Both must serve
// traffic, and the Proxy must report the conflict.
func sameName(t *testing.T, w *world) {
	x := w.newExtra(t, "edge-6", 87)
	w.awaitProxy(t, x.name, "Serving")
	w.awaitWeb(t, x)
	w.window(t, w.all(x), [2]int{held, held}, func() {
		y := w.newExtra(t, "edge-6", 88)
		w.awaitWeb(t, y)
		w.awaitProxy(t, x.name, "DuplicateName")
		kubetest.Must(t, y.process.Kill())
	})
}
