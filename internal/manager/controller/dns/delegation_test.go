package dns

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNamesOfOtherTenantsAreNotPublished(t *testing.T) {
	tenants := tenancy.Items([]v1alpha1.Tenant{
		{ObjectMeta: metav1.ObjectMeta{Name: "a"}},
		{ObjectMeta: metav1.ObjectMeta{Name: "b"}, Spec: v1alpha1.TenantSpec{Hostnames: []string{"*.shop.example.com"}}},
	})
	classes := tenancy.Items([]v1alpha1.LoadBalancerClass{
		{Spec: v1alpha1.LoadBalancerClassSpec{Ingress: &v1alpha1.ClassIngress{Domain: "lb.test"}}},
	})
	delegations := tenancy.Delegate(tenants, classes)

	for _, c := range []struct {
		kind, namespace, host string
		want                  bool
	}{
		{"Route", "a", "www.shop.example.com", true},
		{"Route", "a", "unused.b.lb.test", true},
		{"Route", "a", "*.example.com", true},
		{"LoadBalancer", "a", "api.shop.example.com", true},
		{"Route", "a", "free.example.com", false},
		{"Route", "b", "*.shop.example.com", false},
		{"Route", v1alpha1.SystemNamespace, "www.shop.example.com", false},
		{"LoadBalancer", "clusters", "api.shop.example.com", false},
	} {
		source := v1alpha1.DNSSource{Namespace: c.namespace, Kind: c.kind}
		request := claim{DNSRecordSpec: v1alpha1.DNSRecordSpec{Host: c.host, Source: source}}

		if got := isForeign(request, tenancy.TenantOf(c.namespace, tenants), delegations); got != c.want {
			t.Errorf("%s in %s claims %s: got foreign %t, want %t", c.kind, c.namespace, c.host, got, c.want)
		}
	}
}
