//go:build long

package faults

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

// staleCheckpoint removes a target and an address while a proxy is down, then restarts the proxy
// without access to the hub. The proxy's saved configuration still has the target and the address,
// so the address must not be reused until the proxy reconnects and catches up.
func staleCheckpoint(t *testing.T, w *fixture) {
	x := w.startExtraProxy(t, "edge-4", 85)
	w.waitForProxyReason(t, x.name, "Serving")
	w.waitForWeb(t, x)
	h, node := w.contendForAddress(t), w.Tenants[0].Nodes()[1].Name
	waitForResponses(t, h.holder, h.address, x)
	x.waitForCheckpoint(t, h.address)
	kubetest.Must(t, x.process.Kill())
	labelNode(t, h.holder, node, excluded, "")
	changeToNodePort(t, h.holder, "scarce")
	w.waitForTargetRemoval(t, h.holder, node)
	poll.Eventually(t, waitTimeout, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.CheckReleasing(ctx, h.holder, h.address) })
	waitForRefused(t, h.address, w.allProxies()...)

	x.PauseTraffic()
	kubetest.Must(t, x.process.Start())
	w.waitForWeb(t, x)
	w.expectNoDisruption(t, w.allProxies(x), [2]int{0, heldConns}, func() {
		consistently(t, 5*time.Second, "the proxy serves its checkpoint and the address stays reserved", func(ctx context.Context) error {
			if err := checkResponds(ctx, h.holder, h.address, x); err != nil {
				return err
			}
			return w.checkReserved(ctx, h)
		})
		if n := w.connectAttempts(t, x, h.holder, node); n == 0 {
			t.Errorf("the proxy made no connections to %s, which is in its checkpoint", node)
		}
		x.ResumeTraffic()
		w.waitForReallocation(t, h, w.allProxies(x)...)
		before := w.connectAttempts(t, x, h.holder, node)
		pause(t, 3*time.Second)
		if n := w.connectAttempts(t, x, h.holder, node) - before; n != 0 {
			t.Errorf("the proxy made %.0f connections to the removed target %s", n, node)
		}
	})
	labelNode(t, h.holder, node, excluded, nil)
	w.releaseAddress(t, h)
	w.waitForTargetState(t, h.holder, node, "", "")
}

// connectAttempts returns how many connections a proxy has attempted to a node.
func (w *fixture) connectAttempts(t *testing.T, x *extraProxy, tenant *fleet.Tenant, node string) float64 {
	t.Helper()
	n, err := x.metrics.ConnectAttempts(t.Context(), tenant.Name(), node)
	kubetest.Must(t, err)
	return n
}

// fencedProxy marks a dead proxy as out of service (spec.fenced), so that an address it served can
// go to another tenant. When the proxy restarts with its old configuration, no request may reach
// the previous tenant. The API server must refuse to clear spec.fenced until the proxy has reported
// that it is out of service.
func fencedProxy(t *testing.T, w *fixture) {
	x := w.startExtraProxy(t, "edge-5", 86)
	w.waitForProxyReason(t, x.name, "Serving")
	w.waitForWeb(t, x)
	h := w.contendForAddress(t)
	waitForResponses(t, h.holder, h.address, x)
	x.waitForCheckpoint(t, h.address)
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, x.process.Kill())
		changeToNodePort(t, h.holder, "scarce")
		poll.Eventually(t, waitTimeout, "phase Releasing on Address "+h.address.String(), func(ctx context.Context) error { return w.CheckReleasing(ctx, h.holder, h.address) })
		consistently(t, 3*time.Second, "the address stays reserved", func(ctx context.Context) error { return w.checkReserved(ctx, h) })
		w.fence(t, x.name, "its host is gone")
		w.waitForReallocation(t, h, w.allProxies()...)
	})
	if err := w.tryFence(t, x.name, ""); !apierrors.IsInvalid(err) {
		t.Errorf("removing an unacknowledged fence: got %v, want Invalid", err)
	}
	kubetest.Must(t, x.process.Start())
	route, served := x.Route(h.address, webPort), 0
	poll.Eventually(t, waitTimeout, "the proxy to report that it is fenced", func(ctx context.Context) error {
		if response, err := route.Request(ctx, "/"); err == nil {
			t.Fatalf("the fenced proxy forwarded a request to %s", response.Cluster)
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
		response, err := route.Request(t.Context(), "/")
		switch {
		case err == nil && response.Cluster != h.waiter.Name():
			t.Fatalf("a request to %s reached the previous holder %s", h.address, response.Cluster)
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
	w.releaseAddress(t, h)
}

// duplicateName runs two proxies with the same name and separate state directories. Both must serve
// traffic, and the Proxy must report the conflict.
func duplicateName(t *testing.T, w *fixture) {
	x := w.startExtraProxy(t, "edge-6", 87)
	w.waitForProxyReason(t, x.name, "Serving")
	w.waitForWeb(t, x)
	w.expectNoDisruption(t, w.allProxies(x), [2]int{heldConns, heldConns}, func() {
		y := w.startExtraProxy(t, "edge-6", 88)
		w.waitForWeb(t, y)
		w.waitForProxyReason(t, x.name, "DuplicateName")
		kubetest.Must(t, y.process.Kill())
	})
}
