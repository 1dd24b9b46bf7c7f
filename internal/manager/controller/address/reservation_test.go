package address

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ipam"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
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
