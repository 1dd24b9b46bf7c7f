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
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// The manager tries to reserve an address for a missing LoadBalancer that a proxy still serves, and
// the write times out. Cleaning up after the LoadBalancer (Forget) must keep the reservation only
// if the write reached the API server.
func TestForgetKeepsAdoptedAddress(t *testing.T) {
	const name = "192.0.2.1"
	before, missing := ipam.Ref{Namespace: "t", Name: "before"}, ipam.Ref{Namespace: "t", Name: "missing"}
	key := ipam.Key{Address: netip.MustParseAddr(name)}
	claim := func(ref ipam.Ref, port int32) ipam.Claim {
		return ipam.Claim{Proxy: "a", ProxyPool: "edge", Key: key, Holder: ipam.Holder{Ref: ref, Ports: []ipam.Port{{Protocol: "TCP", Number: port}}}}
	}
	lost := apierrors.NewTimeoutError("request timed out", 1)
	for why, c := range map[string]struct {
		// written is true if the timed-out write took effect. shared is true if another LoadBalancer
		// already holds the Address.
		written, shared bool
		holders         []string
	}{
		"a new Address is written":        {written: true, holders: []string{"missing"}},
		"a new Address is not written":    {},
		"a shared Address is written":     {written: true, shared: true, holders: []string{"before", "missing"}},
		"a shared Address is not written": {shared: true, holders: []string{"before"}},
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
			alloc := allocator.New(allocator.Options{
				Logger: log, Client: hub, Reader: hub, Applied: func(string, proxystate.Version) bool { return true },
				PoolsOf: func(string) []string { return []string{"public"} }, Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {},
			})
			alloc.SetPools([]ipam.Pool{{
				Name: "public", SharingPolicy: ipam.SharingNamespace, MaxPerTenant: ipam.Unlimited, Ranges: []ipam.Range{{First: key.Address, Last: key.Address}},
			}})
			claims := []ipam.Claim{claim(missing, 81)}
			if c.shared {
				claims = append(claims, claim(before, 80))
				if _, err := alloc.Adopt(t.Context(), key, claims[1:], nil); err != nil {
					t.Fatal(err)
				}
			}
			loses = true
			if _, err := alloc.Adopt(t.Context(), key, claims, nil); err == nil {
				t.Fatal("Adopt succeeded, want a timeout")
			}

			queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
			defer queue.ShutDown()
			addresses := &kube.Queue{}
			if err := addresses.Start(t.Context(), queue); err != nil {
				t.Fatal(err)
			}
			r := New(Options{Logger: log, Client: hub, Allocator: alloc, Tracker: proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now}), Addresses: addresses, Now: time.Now})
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
			if slices.Sort(has); !slices.Equal(has, c.holders) || err == nil && a.Spec.Phase != v1alpha1.AddressAllocated {
				t.Errorf("unexpected Address phase %s or holders %v", a.Spec.Phase, has)
			}
			wantHeld := slices.Contains(c.holders, "missing")
			if held := len(alloc.HeldBy(missing)) > 0; held != wantHeld {
				t.Errorf("allocated = %v, want %v", held, wantHeld)
			}
			if queue.Len() > 0 != wantHeld {
				t.Errorf("Address enqueued = %v, want %v", queue.Len() > 0, wantHeld)
			}
		})
	}
}
