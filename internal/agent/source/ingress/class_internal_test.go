package ingress

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// usableClasses is a hub in which every class exists.
type usableClasses struct{ syncer.Defaults }

func (usableClasses) Class() string                         { return "public" }
func (usableClasses) CheckClass(string) *diagnostic.Problem { return nil }

func (usableClasses) LoadBalancerClass(string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{}
}

func TestInternalIngressKeepsClassWhenTenantChanges(t *testing.T) {
	annotations := map[string]string{v1alpha1.AnnotationInternal: "true"}
	tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{InternalClass: "old"}}
	first := new(ingressClass).place(annotations, nil, tenant, usableClasses{})
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{ClassName: first.class}}
	route.Annotations = map[string]string{v1alpha1.AnnotationClass: first.requested}

	for _, next := range []string{"new", ""} {
		tenant.Spec.InternalClass = next
		if got := new(ingressClass).place(annotations, route, tenant, usableClasses{}); got.class != "old" || len(got.problems) > 0 {
			t.Errorf("with internalClass %q: got %+v, want the class old", next, got)
		}
	}
}

func TestReplacementClassInheritsOnlyItsOwnAddresses(t *testing.T) {
	shown := []string{"192.0.2.1", "198.51.100.1"}
	class := &v1alpha1.LoadBalancerClass{}
	class.Name = "new"
	class.Status.AddressRanges = []string{"198.51.100.0/24"}

	tenant := &v1alpha1.Tenant{}
	if got := withoutReplacedIPs(shown, class, tenant); len(got) != 2 {
		t.Errorf("without a move, got %v, want %v", got, shown)
	}

	tenant.Spec.ClassReplacements = []v1alpha1.ClassReplacement{{From: "old", To: "new"}}
	if got := withoutReplacedIPs(shown, class, tenant); len(got) != 1 || got[0] != shown[1] {
		t.Errorf("during a move, got %v, want %s", got, shown[1])
	}
}
