package policy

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
