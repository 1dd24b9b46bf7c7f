package rbac_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/yaml"
)

// allManifests reads the files, so that it includes a new directory.
func allManifests(t *testing.T) (objects []*unstructured.Unstructured) {
	t.Helper()
	files, _ := filepath.Glob("*/*.yaml")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for document := range strings.SplitSeq(string(text), "\n---\n") {
			o := &unstructured.Unstructured{}
			if err := yaml.Unmarshal([]byte(document), &o.Object); err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			objects = append(objects, o)
		}
	}
	return objects
}

// restrictedWrites returns the writes that the policies with a condition for one user match.
func restrictedWrites(t *testing.T, objects []*unstructured.Unstructured, user string) sets.Set[string] {
	writes := sets.New[string]()
	selectsUser := func(c admissionv1.MatchCondition) bool {
		return c.Expression == "request.userInfo.username == '"+user+"'"
	}
	for _, policy := range objectsOfKind[admissionv1.ValidatingAdmissionPolicy](t, objects, "ValidatingAdmissionPolicy") {
		if !slices.ContainsFunc(policy.Spec.MatchConditions, selectsUser) {
			continue
		}
		for _, rule := range policy.Spec.MatchConstraints.ResourceRules {
			for _, resource := range rule.Resources {
				for _, operation := range rule.Operations {
					writes.Insert(string(operation) + " " + resource)
				}
			}
		}
	}
	return writes
}

func TestPoliciesCoverEveryWriteOfManager(t *testing.T) {
	objects := allManifests(t)
	manager := rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: "fairlead-system", Name: "fairlead-manager"}
	bound := sets.New[string]()
	for _, binding := range objectsOfKind[rbacv1.RoleBinding](t, objects, "RoleBinding", "ClusterRoleBinding") {
		if slices.Contains(binding.Subjects, manager) {
			bound.Insert(binding.RoleRef.Name)
		}
	}
	if !bound.Has("fairlead-auto-join") {
		t.Fatalf("got the roles %q, want the optional ones too", sets.List(bound))
	}

	covered := restrictedWrites(t, objects, "system:serviceaccount:fairlead-system:fairlead-manager")
	// Events and reviews grant nothing, the policy for RoleBindings covers bind, and RBAC names the only Lease that it can update.
	covered.Insert("CREATE events", "UPDATE events", "CREATE tokenreviews", "CREATE subjectaccessreviews", "BIND clusterroles")
	covered.Insert("CREATE leases", "UPDATE leases")
	ownKinds := sets.New("loadbalancers", "clusterendpoints", "externalcontrolplanes", "unmanagedclusters")
	// "A compromised manager" in docs/security.md lists these.
	acceptedRisks := sets.New("ipaddressclaims", "certificates", "dnsendpoints")

	for _, role := range objectsOfKind[rbacv1.Role](t, objects, "Role", "ClusterRole") {
		for _, rule := range role.Rules {
			if !bound.Has(role.Name) || slices.Equal(rule.APIGroups, []string{"fairlead.dev"}) {
				continue
			}
			for _, write := range writesOf(rule) {
				_, resource, _ := strings.Cut(strings.TrimSuffix(write, "/status"), " ")
				if !covered.Has(write) && !ownKinds.Has(resource) && !acceptedRisks.Has(resource) {
					t.Errorf("%s allows %s; restrict that in hub/manager-policy.yaml", role.Name, write)
				}
			}
		}
	}
}
