package watch

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func TestKindsAreConsistentAndPermitted(t *testing.T) {
	manifest, err := os.ReadFile("../../../config/rbac/hub/proxy.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var rules []rbacv1.PolicyRule
	for document := range bytes.SplitSeq(manifest, []byte("\n---\n")) {
		var role rbacv1.ClusterRole
		if err := yaml.Unmarshal(document, &role); err != nil {
			t.Fatal(err)
		}
		if role.Kind == "ClusterRole" {
			rules = append(rules, role.Rules...)
		}
	}
	for r := range NumResources {
		k := kinds[r]
		k.trim(r.New()) // Panics if k.trim was written for another kind.
		name := reflect.TypeOf(k.object).Elem().Name()
		plural, _ := meta.UnsafeGuessKindToResource(k.groupVersion.WithKind(name))
		if plural.Resource != k.name || reflect.TypeOf(k.list).Elem().Name() != name+"List" {
			t.Errorf("row %s has object %T and list %T", r, k.object, k.list)
		}
		for _, verb := range []string{"list", "watch"} {
			if !slices.ContainsFunc(rules, func(rule rbacv1.PolicyRule) bool {
				return slices.Contains(rule.APIGroups, k.groupVersion.Group) && slices.Contains(rule.Resources, k.name) && slices.Contains(rule.Verbs, verb)
			}) {
				t.Errorf("the proxy's ClusterRole does not permit %s on %s", verb, r)
			}
		}
	}
}

// The proxy keeps only the quota fields of a TargetGroup's status, so that frequent health updates
// do not rebuild its configuration.
func TestTrimKeepsOnlyQuotaStatus(t *testing.T) {
	type status = v1alpha1.TargetGroupStatus
	group := func(s status) *v1alpha1.TargetGroup {
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "nodes-0", Generation: 1}, Status: s}
		strip(TargetGroups, g)
		return g
	}
	healthy := []metav1.Condition{{Type: v1alpha1.ConditionHealthy}}
	for name, c := range map[string]struct{ is, kept, later status }{
		"not evaluated":           {status{}, status{}, status{TargetCount: 2, WithinQuota: []string{"a"}}},
		"evaluated":               {status{TargetCount: 2, WithinQuota: []string{"a"}, Conditions: healthy}, status{WithinQuota: []string{"a"}}, status{TargetCount: 2, WithinQuota: []string{"a", "b"}}},
		"all over quota":          {status{TargetCount: 2, OverQuota: 2}, status{OverQuota: 2}, status{TargetCount: 2, OverQuota: 1}},
		"evaluated without quota": {status{TargetCount: 2, Conditions: healthy}, status{TargetCount: 1}, status{TargetCount: 0}},
		"empty group":             {status{}, status{}, status{TargetCount: 2}},
	} {
		g := group(c.is)
		healthy := group(*c.is.DeepCopy())
		healthy.Status.TargetSummary = "2/2"
		strip(TargetGroups, healthy)
		if !isEquivalent(g, healthy) || isEquivalent(g, group(c.later)) {
			t.Errorf("%s: want quota changes detected and health changes ignored", name)
		}
		if !equality.Semantic.DeepEqual(g.Status, c.kept) {
			t.Errorf("%s: trimmed status = %+v, want %+v", name, g.Status, c.kept)
		}
		if !isEquivalent(g, group(c.is)) {
			t.Errorf("%s: identical objects are not equivalent", name)
		}
	}
}

func TestTunnelChangesAreDetected(t *testing.T) {
	for r, o := range map[Resource]Object{
		Tenants: &v1alpha1.Tenant{Status: v1alpha1.TenantStatus{Tunnel: &v1alpha1.TenantTunnel{}}},
		Classes: &v1alpha1.LoadBalancerClass{Status: v1alpha1.LoadBalancerClassStatus{Tunnel: &v1alpha1.ClassTunnel{}}},
	} {
		strip(r, o)
		if isEquivalent(o, r.New()) {
			t.Errorf("%s: status.tunnel is ignored", r)
		}
	}
}
