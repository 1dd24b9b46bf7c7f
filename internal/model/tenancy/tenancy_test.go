package tenancy

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestOldestCandidateWinsInAnyOrder(t *testing.T) {
	for name, tc := range map[string]struct {
		createdA, createdB int64
		want               string
	}{
		"different ages": {2, 1, "b"},
		"same age":       {1, 1, "a"},
	} {
		tenants := []v1alpha1.Tenant{{ObjectMeta: metav1.ObjectMeta{Name: "unrelated"}}}
		classes := []v1alpha1.LoadBalancerClass{{ObjectMeta: metav1.ObjectMeta{Name: "unrelated"}}}
		for candidate, created := range map[string]int64{"a": tc.createdA, "b": tc.createdB} {
			m := metav1.ObjectMeta{Name: candidate, CreationTimestamp: metav1.Unix(created, 0)}
			tenants = append(tenants, v1alpha1.Tenant{ObjectMeta: m, Spec: v1alpha1.TenantSpec{Namespace: "shared"}})
			m.Annotations = map[string]string{v1alpha1.AnnotationDefaultClass: "true"}
			classes = append(classes, v1alpha1.LoadBalancerClass{ObjectMeta: m})
		}
		for range 2 {
			if got := TenantOf("shared", Items(tenants)); got == nil || got.Name != tc.want {
				t.Errorf("%s: TenantOf() = %v, want %q", name, got, tc.want)
			}
			if got := DefaultClass(nil, Items(classes)); got != tc.want {
				t.Errorf("%s: DefaultClass() = %q, want %q", name, got, tc.want)
			}
			slices.Reverse(tenants)
			slices.Reverse(classes)
		}
	}
}

func TestNamespaceBelongsToOldestTenantInEffect(t *testing.T) {
	tenant := func(name, namespace string, created int64) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{
			ObjectMeta: metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.Unix(created, 0)},
			Spec:       v1alpha1.TenantSpec{Namespace: namespace},
		}
	}
	unclaimed := func(x *v1alpha1.Tenant) *v1alpha1.Tenant {
		x.Status.NamespaceState = v1alpha1.NamespaceUnclaimed
		return x
	}
	older := tenant("older", "contested", 2)
	only := tenant("only", "single", 1)
	tenants := slices.Values([]*v1alpha1.Tenant{
		tenant("newer", "contested", 3),
		older,
		unclaimed(tenant("oldest", "contested", 1)),
		only,
		unclaimed(tenant("waiting", "unclaimed", 1)),
	})

	owners := TenantsByNamespace(tenants)
	for namespace, want := range map[string]*v1alpha1.Tenant{
		"contested": older,
		"single":    only,
		"unclaimed": nil,
		"unknown":   nil,
	} {
		if got := TenantOf(namespace, tenants); got != want {
			t.Errorf("TenantOf(%s) = %v, want %v", namespace, got, want)
		}
		if got, listed := owners[namespace]; got != want || listed != (want != nil) {
			t.Errorf("TenantsByNamespace()[%s] = %v, %t, want %v", namespace, got, listed, want)
		}
	}
}

func TestClearingTheDomainChangesTheDelegations(t *testing.T) {
	after := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Hostnames: []string{"*.example.com", "example.com"}}}
	before := after.DeepCopy()
	before.Spec.Domain = "example.com"

	if !DelegationsChanged(before, after) {
		t.Error("the Tenant gains its generated names, but the delegations count as unchanged")
	}
}
