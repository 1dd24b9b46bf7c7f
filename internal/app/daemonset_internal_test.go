package app

import (
	"context"
	"log/slog"
	"net"
	"net/url"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// podDuringOutage returns a proxy without connections whose Node is deleted, and whose hub fails for a time.
func podDuringOutage(t *testing.T, outage time.Duration) *proxyPod {
	t.Helper()
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	proxy := &v1alpha1.Proxy{}
	proxy.Name = "hub-1"

	start := time.Now()
	get := func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, _ ...client.GetOption) error {
		if time.Since(start) < outage {
			return apierrors.NewServiceUnavailable("outage")
		}
		return c.Get(ctx, key, o)
	}
	return &proxyPod{
		ProxyOptions: ProxyOptions{Name: proxy.Name, Logger: slog.New(slog.DiscardHandler)},
		hub:          fake.NewClientBuilder().WithScheme(scheme).WithObjects(proxy).WithInterceptorFuncs(interceptor.Funcs{Get: get}).Build(),
	}
}

func TestRemovalIsDetectedAfterOutage(t *testing.T) {
	for outage, want := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			if got := podDuringOutage(t, outage).isRemoved(t.Context()); got != want {
				t.Errorf("outage of %s: got removed %t, want %t", outage, got, want)
			}
		})
	}
}

func TestFailedRequestDoesNotEndDrain(t *testing.T) {
	for _, outage := range []time.Duration{10 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()

			podDuringOutage(t, outage).drain(t.Context(), drainForRemoval)

			want := min(outage, removalDrainTimeout)
			if got := time.Since(start); got < want || got > want+2*time.Second {
				t.Errorf("outage of %s: the drain took %s, want about %s", outage, got, want)
			}
		})
	}
}

func TestShutdownDoesNotWaitForStoppedHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, client.WithWatch, client.ObjectKey, client.Object, ...client.GetOption) error {
			return &url.Error{Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}
		}
		p := podDuringOutage(t, 0)
		p.hub = interceptor.NewClient(nil, interceptor.Funcs{Get: refuse})
		start := time.Now()

		if removed := p.isRemoved(t.Context()); removed || time.Since(start) != 0 {
			t.Errorf("got removed %t after %s, want false at once", removed, time.Since(start))
		}
	})
}

func setExternalTraffic(t *testing.T, p *proxyPod, state v1alpha1.ExternalTraffic) {
	t.Helper()
	before := &v1alpha1.Proxy{}
	before.Name = p.Name
	after := before.DeepCopy()
	after.Annotations = map[string]string{v1alpha1.AnnotationExternalTraffic: string(state)}
	if err := p.hub.Patch(t.Context(), after, client.MergeFrom(before)); err != nil {
		t.Error(err)
	}
}

func TestStoppingProxyDrainsOnlyIfItsHostStopsServing(t *testing.T) {
	for name, c := range map[string]struct {
		layer4, http string
		state        v1alpha1.ExternalTraffic
		nodeReady    corev1.ConditionStatus
		want         bool
	}{
		"restart":              {"nftables", "envoy", v1alpha1.ExternalReceiving, corev1.ConditionTrue, false},
		"restart with builtin": {"builtin", "envoy", v1alpha1.ExternalReceiving, corev1.ConditionTrue, true},
		"restart with nginx":   {"nftables", "nginx", v1alpha1.ExternalReceiving, corev1.ConditionTrue, true},
		"shutdown":             {"nftables", "envoy", v1alpha1.ExternalReceiving, corev1.ConditionFalse, true},
		"last proxy":           {"nftables", "envoy", v1alpha1.ExternalRequired, corev1.ConditionFalse, false},
		"no external traffic":  {"nftables", "envoy", v1alpha1.ExternalNone, corev1.ConditionFalse, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := podDuringOutage(t, 0)
			p.Dataplane, p.HTTP.Dataplane = c.layer4, c.http
			setExternalTraffic(t, p, c.state)
			node := &corev1.Node{}
			node.Name = p.Name
			node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: c.nodeReady}}
			if err := p.hub.Create(t.Context(), node); err != nil {
				t.Fatal(err)
			}

			if got := p.mustDrainToStop(t.Context()); got != c.want {
				t.Errorf("%s: got %t, want %t", name, got, c.want)
			}
		})
	}
}

func TestDrainTimeoutExcludesDeregistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const deregistration = 2 * removalDrainTimeout
		p := podDuringOutage(t, 0)
		setExternalTraffic(t, p, v1alpha1.ExternalLeaving)
		time.AfterFunc(deregistration, func() { setExternalTraffic(t, p, v1alpha1.ExternalNone) })
		start := time.Now()

		p.drain(t.Context(), drainForStop)

		if got := time.Since(start); got < deregistration || got > deregistration+time.Second {
			t.Errorf("the drain took %s, want about %s", got, deregistration)
		}
	})
}
