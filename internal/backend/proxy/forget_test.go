package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// If the write that adopts an address for a missing LoadBalancer times out, Forget must check the
// API server and keep the address only if the write took effect.
func TestWhatIsAdoptedForAMissingLoadBalancerIsNotReleased(t *testing.T) {
	const name = "192.0.2.1"
	before, missing := ipam.Ref{Namespace: "t", Name: "before"}, ipam.Ref{Namespace: "t", Name: "missing"}
	what := ipam.What{Address: netip.MustParseAddr(name)}
	claim := func(ref ipam.Ref, port int32) ipam.Claim {
		return ipam.Claim{Proxy: "a", ProxyPool: "edge", What: what, Holder: ipam.Holder{Ref: ref, Ports: []ipam.Port{{Protocol: "TCP", Number: port}}}}
	}
	lost := apierrors.NewTimeoutError("request timed out", 1)
	for why, c := range map[string]struct {
		// written is true if the timed-out write took effect. shared is true if another LoadBalancer
		// already holds the Address.
		written, beside bool
		holders         []string
	}{
		"a new Address is written":        {written: true, holders: []string{"missing"}},
		"a new Address is not written":    {},
		"a shared Address is written":     {written: true, beside: true, holders: []string{"before", "missing"}},
		"a shared Address is not written": {beside: true, holders: []string{"before"}},
	} {
		t.Run(why, func(t *testing.T) {
			scheme := runtime.NewScheme()
			if err := errors.Join(v1alpha1.AddToScheme(scheme), clusterv1.AddToScheme(scheme)); err != nil {
				t.Fatal(err)
			}
			loses := false
			lose := func(write func() error) error {
				if !loses || c.written {
					if err := write(); err != nil || !loses {
						return err
					}
				}
				loses = false
				return lost
			}
			hub := fake.NewClientBuilder().WithScheme(scheme).WithInterceptorFuncs(interceptor.Funcs{
				Create: func(ctx context.Context, h client.WithWatch, o client.Object, opts ...client.CreateOption) error {
					return lose(func() error { return h.Create(ctx, o, opts...) })
				},
				Update: func(ctx context.Context, h client.WithWatch, o client.Object, opts ...client.UpdateOption) error {
					return lose(func() error { return h.Update(ctx, o, opts...) })
				},
			}).Build()
			log := slog.New(slog.DiscardHandler)
			keeper := allocator.New(allocator.Options{
				Logger: log, Client: hub, Reader: hub, Settled: func(string, ack.Version) bool { return true },
				PoolsOf: func(string) []string { return []string{"public"} }, Wake: func(ipam.Ref) {}, Changed: func(_, _ []string) {},
			})
			keeper.SetPools([]ipam.Pool{{
				Name: "public", Share: ipam.ShareNamespace, PerTenant: ipam.Unbounded, Ranges: []ipam.Range{{First: what.Address, Last: what.Address}},
			}})
			claims := []ipam.Claim{claim(missing, 81)}
			if c.beside {
				claims = append(claims, claim(before, 80))
				if _, err := keeper.Adopt(t.Context(), what, claims[1:], nil); err != nil {
					t.Fatal(err)
				}
			}
			loses = true
			if _, err := keeper.Adopt(t.Context(), what, claims, nil); err == nil {
				t.Fatal("Adopt succeeded, want a timeout")
			}

			queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
			defer queue.ShutDown()
			looks := &kube.Queue{}
			if err := looks.Start(t.Context(), queue); err != nil {
				t.Fatal(err)
			}
			r := New(Options{Logger: log, Client: hub, Keeper: keeper, Fleet: proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now}), Addresses: looks, Now: time.Now})
			if err := r.Forget(t.Context(), missing); err != nil {
				t.Fatal(err)
			}
			a := &v1alpha1.Address{}
			err := hub.Get(t.Context(), client.ObjectKey{Name: name}, a)
			if client.IgnoreNotFound(err) != nil || (err == nil) != (len(c.holders) > 0) {
				t.Fatal(err)
			}
			var has []string
			for _, h := range a.Spec.Holders {
				has = append(has, h.Name)
			}
			if slices.Sort(has); !slices.Equal(has, c.holders) || err == nil && a.Spec.Phase != v1alpha1.AddressGranted {
				t.Errorf("unexpected Address phase %s or holders %v", a.Spec.Phase, has)
			}
			stands := slices.Contains(c.holders, "missing")
			if held := len(keeper.HeldBy(missing)) > 0; held != stands {
				t.Errorf("allocated = %v, want %v", held, stands)
			}
			if queue.Len() > 0 != stands {
				t.Errorf("Address enqueued = %v, want %v", queue.Len() > 0, stands)
			}
		})
	}
}
