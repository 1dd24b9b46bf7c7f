package proxy

import (
	"bytes"
	"os"
	"reflect"
	"slices"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/yaml"
)

func TestKindsAreConsistentAndPermitted(t *testing.T) {
	manifest, err := os.ReadFile("../../config/rbac/hub/proxy.yaml")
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
	for r := range resources {
		k := kinds[r]
		k.trim(r.New()) // Panics if the row names another kind's function.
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
