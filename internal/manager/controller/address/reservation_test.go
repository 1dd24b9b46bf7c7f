package address

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func TestOnlyAddressesOfTheHubAreKeptFromTenants(t *testing.T) {
	for namespace, want := range map[string]int{v1alpha1.SystemNamespace: 1, "clusters": 1, "t": 0} {
		t.Run(namespace, func(t *testing.T) {
			s := newFixture(t, &v1alpha1.Tenant{}, &v1alpha1.Address{})
			s.Reservation = DefaultReservation
			s.Allocator.SetPools([]ipam.Pool{{Name: "public"}})
			pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "public"}}
			for _, o := range []client.Object{pool, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: namespace}}} {
				if err := s.hub.Create(t.Context(), o); err != nil {
					t.Fatal(err)
				}
			}
			a := s.address()
			a.Spec.Holders[0].Namespace = namespace

			if err := s.reserve(t.Context(), a); err != nil {
				t.Fatal(err)
			}

			if err := s.hub.Get(t.Context(), client.ObjectKeyFromObject(pool), pool); err != nil {
				t.Fatal(err)
			}
			if got := pool.Status.Reserved; len(got) != want {
				t.Errorf("got the reservations %+v, want %d", got, want)
			}
		})
	}
}

func TestAddressStaysUntilItsReservationIsSaved(t *testing.T) {
	for name, unblock := range map[string]func(*fixture, *v1alpha1.AddressPool) error{
		"saved": func(s *fixture, pool *v1alpha1.AddressPool) error {
			pool.Status.Reserved = s.Allocator.ReservationsOf(pool.Name)
			return s.hub.Status().Update(s.Context(), pool)
		},
		"pool deleted": func(s *fixture, pool *v1alpha1.AddressPool) error { return s.hub.Delete(s.Context(), pool) },
		"reservation ended": func(s *fixture, pool *v1alpha1.AddressPool) error {
			s.Allocator.ExpireReservations(pool.Name, time.Now().Add(s.Allocator.Reservation))
			return nil
		},
		"status stuck": func(s *fixture, _ *v1alpha1.AddressPool) error {
			s.Now = func() time.Time { return time.Now().Add(s.SaveTimeout) }
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newFixture(t, &v1alpha1.Tenant{}, &v1alpha1.Address{})
			s.SaveTimeout, s.Allocator.Reservation = time.Hour, 2*time.Hour
			ip := netip.MustParseAddr(testAddress)
			s.Allocator.SetPools([]ipam.Pool{{Name: "public", Ranges: []ipam.Range{{First: ip, Last: ip}}}})
			pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "public"}}
			if err := s.hub.Create(t.Context(), pool); err != nil {
				t.Fatal(err)
			}
			if err := s.Allocator.Release(t.Context(), s.Allocator.HoldersOf(ip)[0].Ref); err != nil {
				t.Fatal(err)
			}
			kept := s.reconcileOnce()

			if err := unblock(s, pool); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Reconcile(t.Context(), reconcile.Request{NamespacedName: client.ObjectKeyFromObject(kept)}); err != nil {
				t.Fatal(err)
			}
			if _, exists := s.Allocator.Get(testAddress); exists {
				t.Error("the Address was not freed")
			}
		})
	}
}
