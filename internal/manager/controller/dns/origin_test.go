package dns

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNameStaysWithItsNamespaceInTheTenantCluster(t *testing.T) {
	newClaim := func(name, origin string, created int64, addresses ...string) claim {
		route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{
			Namespace:         "tenant",
			Name:              name,
			CreationTimestamp: metav1.Unix(created, 0),
			Annotations:       map[string]string{v1alpha1.AnnotationOrigin: origin},
		}}
		route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{"shop.example.com"}}}
		route.Status.Addresses = addresses
		return claimsOf(route)[0]
	}
	rival := newClaim("take", "HTTPRoute/rival/take", 1, "192.0.2.1")
	holder := newClaim("site", "Ingress/shop/site", 2, "192.0.2.2")
	neighbor := newClaim("api", "Ingress/shop/api", 3, "192.0.2.3")

	for name, c := range map[string]struct {
		claims []claim
		want   string
	}{
		"older rival":               {[]claim{rival, holder}, "192.0.2.2"},
		"holder without an address": {[]claim{rival, newClaim("site", "Ingress/shop/site", 2)}, "192.0.2.2"},
		"holder deleted":            {[]claim{rival, neighbor}, "192.0.2.3"},
		"namespace gave it up":      {[]claim{rival}, "192.0.2.1"},
	} {
		if got := chooseForOwner(c.claims, &holder.DNSRecordSpec); got.Targets[0] != c.want {
			t.Errorf("%s: got %s, want %s", name, got.Targets[0], c.want)
		}
	}
}
