package rbac_test

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/config/rbac"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// A cluster can be both hub and tenant, so objects that both install must be identical.
func TestHubAndTenantManifestsAgree(t *testing.T) {
	hub, err := rbac.Hub()
	if err != nil {
		t.Fatal(err)
	}
	tenant, err := rbac.Tenant()
	if err != nil {
		t.Fatal(err)
	}
	type name struct{ kind, namespace, name string }
	named := func(o *unstructured.Unstructured) name { return name{o.GetKind(), o.GetNamespace(), o.GetName()} }
	hubObjects := map[name]*unstructured.Unstructured{}
	for _, o := range hub {
		hubObjects[named(o)] = o
	}
	both := 0
	for _, o := range tenant {
		if h := hubObjects[named(o)]; h != nil {
			both++
			if !reflect.DeepEqual(h.Object, o.Object) {
				t.Errorf("%v differs between the hub and tenant manifests", named(o))
			}
		}
	}
	if both == 0 {
		t.Error("hub and tenant manifests share no objects, want at least the Namespace")
	}
}

// Access to Secrets other than named ones, the hub's Nodes and wildcard resources must be opt-in.
// Nodes can be listed by default, because the manager excludes them from the Tenants' targets.
func TestSensitivePermissionsAreOptIn(t *testing.T) {
	collect := func(name string, read func() ([]*unstructured.Unstructured, error)) (all []string) {
		objects, err := read()
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range objects {
			rules, _, err := unstructured.NestedSlice(o.Object, "rules")
			if err != nil {
				continue // The object has no list of rules.
			}
			for _, r := range rules {
				resources, _, err := unstructured.NestedStringSlice(r.(map[string]any), "resources")
				if err != nil {
					t.Fatalf("%s: %s: %v", name, o.GetName(), err)
				}
				if names, _, _ := unstructured.NestedStringSlice(r.(map[string]any), "resourceNames"); slices.Equal(resources, []string{"secrets"}) && len(names) > 0 {
					continue
				}
				verbs, _, _ := unstructured.NestedStringSlice(r.(map[string]any), "verbs")
				if slices.Equal(resources, []string{"nodes"}) && slices.Equal(verbs, []string{"list"}) {
					continue
				}
				all = append(all, resources...)
			}
		}
		return all
	}
	for name, read := range map[string]func() ([]*unstructured.Unstructured, error){"hub": rbac.Hub, "cluster-api": rbac.ClusterAPI} {
		if slices.Contains(collect(name, read), "nodes") {
			t.Errorf("a role in %s allows access to Nodes", name)
		}
	}
	if all := collect("nodes", rbac.Nodes); !slices.Contains(all, "nodes") || slices.Contains(all, "secrets") {
		t.Errorf("nodes: got resources %v, want nodes and no secrets", all)
	}
	for name, read := range map[string]func() ([]*unstructured.Unstructured, error){"hub": rbac.Hub, "tenant": rbac.Tenant} {
		all := collect(name, read)
		if !slices.Contains(all, "leases") {
			t.Fatalf("%s: got resources %v, want leases included", name, all)
		}
		for _, resource := range []string{"secrets", "*"} {
			if slices.Contains(all, resource) {
				t.Errorf("a role in %s allows access to resource %q", name, resource)
			}
		}
	}
	if all := collect("cluster-api", rbac.ClusterAPI); !slices.Contains(all, "secrets") {
		t.Errorf("cluster-api: got resources %v, want secrets included", all)
	}
}

func TestAgentAndManagerHaveSameClusterPermissions(t *testing.T) {
	collect := func(read func() ([]*unstructured.Unstructured, error), roles ...string) map[string]bool {
		objects, err := read()
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]bool{}
		for _, o := range objects {
			if o.GetKind() != "ClusterRole" || !slices.Contains(roles, o.GetName()) {
				continue
			}
			role := &rbacv1.ClusterRole{}
			if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, role); err != nil {
				t.Fatal(err)
			}
			for _, r := range role.Rules {
				for _, group := range r.APIGroups {
					for _, resource := range r.Resources {
						for _, verb := range r.Verbs {
							out[verb+" "+resource+"."+group] = true
						}
					}
				}
			}
		}
		return out
	}
	want := collect(rbac.Hub, "fairlead-manager-cluster-api", "fairlead-manager-control-planes")
	maps.Copy(want, collect(rbac.ClusterAPI, "fairlead-cluster-api"))
	if got := collect(rbac.Management, "fairlead-management-endpoints"); len(got) == 0 || !maps.Equal(got, want) {
		t.Errorf("got agent permissions %v, want the manager's: %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}
