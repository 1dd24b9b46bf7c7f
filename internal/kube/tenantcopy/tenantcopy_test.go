package tenantcopy

import (
	"maps"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func encodeAfter(t *testing.T, change func(*v1alpha1.Tenant)) *corev1.ConfigMap {
	t.Helper()
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionTrue}}
	change(tenant)

	m, err := Encode(tenant, "hub")
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestCopyIgnoresFrequentChanges(t *testing.T) {
	before := encodeAfter(t, func(*v1alpha1.Tenant) {})
	after := encodeAfter(t, func(tenant *v1alpha1.Tenant) {
		tenant.ResourceVersion = "2"
		tenant.Status.Usage = &v1alpha1.TenantUsage{LoadBalancers: 1}
		tenant.Status.ExcludedTargetCIDRs = []string{"10.1.0.0/16"}
		tenant.Status.Conditions[0].Message = "3 proxies are connected."
	})
	if !maps.Equal(before.Data, after.Data) {
		t.Errorf("got %v, want %v", after.Data, before.Data)
	}
}

func TestCopyIdentifiesTenantClusterAndHub(t *testing.T) {
	m := encodeAfter(t, func(tenant *v1alpha1.Tenant) {
		tenant.Status.ClusterUID = "old"
		tenant.Annotations = map[string]string{v1alpha1.AnnotationClusterUID: "new"}
	})
	if got, err := Decode(m, "shop"); err != nil || got.HubUID != "hub" || got.Tenant.BoundClusterUID() != "new" {
		t.Errorf("got %+v and %v, want the hub's UID and the annotated cluster", got, err)
	}
	if _, err := Decode(m, "other"); err == nil {
		t.Error("got no error for the copy of another Tenant")
	}
}
