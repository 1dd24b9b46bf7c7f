package tenant

import (
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestHostnameConflictIsReportedOnBothTenants(t *testing.T) {
	classes := []v1alpha1.LoadBalancerClass{{Spec: v1alpha1.LoadBalancerClassSpec{Ingress: &v1alpha1.ClassIngress{Domain: "lb.test"}}}}
	for name, c := range map[string]struct {
		owned, added, exception string
		wantHeld, wantConflict  bool
	}{
		"same name":               {owned: "shop.example.com", added: "shop.example.com", wantConflict: true},
		"name under a wildcard":   {owned: "*.example.com", added: "shop.example.com", wantConflict: true},
		"nested wildcards":        {owned: "*.example.com", added: "*.eu.example.com", wantConflict: true},
		"generated name":          {owned: "example.com", added: "shop.owner.lb.test", wantConflict: true},
		"wildcard above the name": {owned: "shop.example.com", added: "*.example.com", wantHeld: true, wantConflict: true},
		"exception":               {owned: "*.example.com", added: "a.eu.example.com", exception: "*.eu.example.com", wantHeld: true},
		"no overlap":              {owned: "*.example.com", added: "example.com", wantHeld: true},
	} {
		t.Run(name, func(t *testing.T) {
			older := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "older"}}
			owner := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "owner"}}
			tenants := []*v1alpha1.Tenant{older, owner}
			reconcileAll := func() {
				for _, tenant := range tenants {
					hostnames := tenancy.HostnameStatuses(slices.Values(tenants), tenancy.Items(classes))[tenant.Name]
					tenant.Status = buildStatus(statusInputs{tenant: tenant, owned: true, hostnames: hostnames})
				}
			}

			owner.Spec.Hostnames = []string{c.owned}
			owner.Spec.HostnameExceptions = []string{c.exception}
			reconcileAll()
			older.Spec.Hostnames = []string{c.added}
			reconcileAll()

			if !slices.Equal(owner.Status.Hostnames, owner.Spec.Hostnames) || slices.Contains(older.Status.Hostnames, c.added) != c.wantHeld {
				t.Errorf("the owner holds %q, and the older Tenant %q", owner.Status.Hostnames, older.Status.Hostnames)
			}
			for _, tenant := range tenants {
				if got := meta.IsStatusConditionTrue(tenant.Status.Conditions, clusterv1.ConditionDegraded); got != c.wantConflict {
					t.Errorf("Tenant %s: got Degraded %t, want %t", tenant.Name, got, c.wantConflict)
				}
			}
		})
	}
}
