package app_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestProxyServesReportsAndReleases(t *testing.T) {
	h := startHub(t)
	stop := h.startProxy(t, "edge-1", app.ProxyOptions{StateDir: t.TempDir()})
	defer stop()
	poll.Eventually(t, waitTimeout, "the proxy to register and serve", func(ctx context.Context) error {
		px, err := h.proxy(ctx, "edge-1")
		if err == nil && px.Status.Phase != v1alpha1.ProxyServing {
			err = fmt.Errorf("phase %q", px.Status.Phase)
		}
		return err
	})

	// The proxy serves a new LoadBalancer and acknowledges it.
	one := netip.AddrPortFrom(h.Address(101), loopback.Port(8080))
	start := time.Now()
	h.createLoadBalancer(t, "web", one)
	poll.Every(t, 50*time.Millisecond, waitTimeout, "an answer through the listener", func(context.Context) error { return checkEcho(one) })
	t.Logf("answered %s after the creates began", time.Since(start).Round(time.Millisecond))
	address := &v1alpha1.Address{}
	if err := h.API.Get(t.Context(), client.ObjectKey{Name: one.Addr().String()}, address); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "the proxy to acknowledge the Address", func(ctx context.Context) error {
		px, err := h.proxy(ctx, "edge-1")
		if err != nil {
			return err
		}
		if px.Status.Frontends != 1 {
			return fmt.Errorf("%d frontends", px.Status.Frontends)
		}
		return checkApplied(px.Status.AppliedResourceVersions[proxystate.Addresses], address.ResourceVersion)
	})
	lease := &coordinationv1.Lease{}
	if err := h.API.Get(t.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}, lease); err != nil {
		t.Fatal(err)
	}
	if px, err := h.proxy(t.Context(), "edge-1"); err != nil || lease.Annotations[v1alpha1.AnnotationInstanceID] != px.Status.InstanceID {
		t.Errorf("got instance ID %q in the Lease and %q in the status, error %v", lease.Annotations[v1alpha1.AnnotationInstanceID], px.Status.InstanceID, err)
	}

	// The proxy reports a port that is in use, and binds it once it is free.
	two := netip.AddrPortFrom(h.Address(102), loopback.Port(8081))
	conflicting, err := net.Listen("tcp", two.String())
	if err != nil {
		t.Fatal(err)
	}
	h.createLoadBalancer(t, "stolen", two)
	poll.Eventually(t, waitTimeout, "the rejected port to be reported", func(ctx context.Context) error {
		r, err := h.report(ctx, "edge-1")
		if err == nil && !slices.ContainsFunc(r.Rejected, func(f v1alpha1.FrontendProblem) bool {
			return f.LoadBalancer == "stolen" && f.Port == int32(two.Port()) && f.Problem.Reason == clusterv1.ReasonPortInUse
		}) {
			err = fmt.Errorf("rejected: %+v", r.Rejected)
		}
		return err
	})
	conflicting.Close()
	poll.Eventually(t, waitTimeout, "the port to be served once it is free", func(context.Context) error { return checkEcho(two) })
	poll.Eventually(t, waitTimeout, "the report to be gone", func(ctx context.Context) error {
		if _, err := h.report(ctx, "edge-1"); !apierrors.IsNotFound(err) {
			return fmt.Errorf("still there (%w)", err)
		}
		return nil
	})

	// A draining target is reported as Draining until its last connection closes, and then as Gone.
	held, err := net.Dial("tcp", one.String())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if err := sendEcho(held); err != nil {
		t.Fatal(err)
	}
	tg := &v1alpha1.TargetGroup{}
	if err := h.API.Get(t.Context(), client.ObjectKey{Namespace: namespace, Name: "nodes-0"}, tg); err != nil {
		t.Fatal(err)
	}
	tg.Spec.Targets[0].State = v1alpha1.TargetDraining
	if err := h.API.Update(t.Context(), tg); err != nil {
		t.Fatal(err)
	}
	targetReported := func(want v1alpha1.ReportedState, open int64) func(context.Context) error {
		return func(ctx context.Context) error {
			r, err := h.report(ctx, "edge-1")
			if err != nil {
				return err
			}
			if len(r.Targets) != 1 || r.Targets[0].State != want || r.Targets[0].OpenConnections != open || r.Targets[0].GroupUID != string(tg.UID) || r.Targets[0].TargetUID != "uid-1" {
				return fmt.Errorf("targets: %+v", r.Targets)
			}
			px, err := h.proxy(ctx, "edge-1")
			if err != nil {
				return err
			}
			return errors.Join(checkApplied(px.Status.AppliedResourceVersions[proxystate.TargetGroups], tg.ResourceVersion), checkApplied(px.Status.ReportResourceVersion, r.ResourceVersion))
		}
	}
	poll.Eventually(t, waitTimeout, "the target to be reported as draining", targetReported(v1alpha1.ReportedDraining, 1))
	if err := sendEcho(held); err != nil {
		t.Errorf("existing connection failed during the drain: %v", err)
	}
	held.Close()
	poll.Eventually(t, waitTimeout, "the target to be reported as gone", targetReported(v1alpha1.ReportedGone, 0))

	// The proxy restores its ProxyReport and Proxy objects if they are edited or deleted.
	r, err := h.report(t.Context(), "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.API.Delete(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "the deleted report to be back", targetReported(v1alpha1.ReportedGone, 0))
	poll.Eventually(t, waitTimeout, "emptying the report", func(ctx context.Context) error {
		if r, err = h.report(ctx, "edge-1"); err != nil {
			return err
		}
		r.Targets = nil
		return h.API.Update(ctx, r)
	})
	poll.Eventually(t, waitTimeout, "the emptied report to be restored", targetReported(v1alpha1.ReportedGone, 0))
	px, err := h.proxy(t.Context(), "edge-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.API.Delete(t.Context(), px); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "the deleted Proxy to be back", targetReported(v1alpha1.ReportedGone, 0))
	tg.Spec.Targets[0].State = v1alpha1.TargetServing
	if err := h.API.Update(t.Context(), tg); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "an answer after the drain", func(context.Context) error { return checkEcho(one) })

	// Releasing an address closes the listener immediately. The address is reported as Gone after its
	// last connection closes.
	held, err = net.Dial("tcp", one.String())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if err := sendEcho(held); err != nil {
		t.Fatal(err)
	}
	if err := h.API.Delete(t.Context(), &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "web"}}); err != nil {
		t.Fatal(err)
	}
	address.Spec.Phase = v1alpha1.AddressReleasing
	if err := h.API.Update(t.Context(), address); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, waitTimeout, "the listener to be closed", func(context.Context) error { return checkRefused(one) })
	released := func(want v1alpha1.ReportedState) func(context.Context) error {
		return func(ctx context.Context) error {
			r, err := h.report(ctx, "edge-1")
			if err == nil && (len(r.Addresses) != 1 || r.Addresses[0].Name != address.Name || r.Addresses[0].UID != string(address.UID) || r.Addresses[0].State != want) {
				err = fmt.Errorf("addresses: %+v", r.Addresses)
			}
			return err
		}
	}
	poll.Eventually(t, waitTimeout, "the address to be reported as draining", released(v1alpha1.ReportedDraining))
	held.Close()
	poll.Eventually(t, waitTimeout, "the address to be reported as gone", released(v1alpha1.ReportedGone))

	// A proxy stops serving while it is marked as out of service (spec.fenced).
	fence := func(f *v1alpha1.Fence) {
		poll.Eventually(t, waitTimeout, "the fence to be written", func(ctx context.Context) error {
			px, err := h.proxy(ctx, "edge-1")
			if err != nil {
				return err
			}
			px.Spec.Fenced = f
			return h.API.Update(ctx, px)
		})
	}
	fence(&v1alpha1.Fence{By: "test", Reason: "to see it stop"})
	poll.Eventually(t, waitTimeout, "the fenced proxy to stop", func(context.Context) error { return checkRefused(two) })
	fence(nil)
	poll.Eventually(t, waitTimeout, "the proxy to serve again", func(context.Context) error { return checkEcho(two) })
}
