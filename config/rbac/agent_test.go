package rbac_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/config/rbac"
	admissionv1 "k8s.io/api/admissionregistration/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
)

func objectsOfKind[T any](t *testing.T, objects []*unstructured.Unstructured, kinds ...string) []T {
	t.Helper()
	var all []T
	for _, o := range objects {
		if !slices.Contains(kinds, o.GetKind()) {
			continue
		}
		var typed T
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &typed); err != nil {
			t.Fatal(err)
		}
		all = append(all, typed)
	}
	return all
}

// writesOf returns entries such as "UPDATE services". It omits the status of custom resources, which
// accepts no metadata.
func writesOf(rule rbacv1.PolicyRule) (writes []string) {
	for _, resource := range rule.Resources {
		isCustom := strings.HasPrefix(rule.APIGroups[0], "gateway.") || rule.APIGroups[0] == "ingress.fairlead.dev"
		if isCustom && strings.HasSuffix(resource, "/status") {
			continue
		}
		for _, verb := range rule.Verbs {
			switch verb {
			case "get", "list", "watch":
			case "patch":
				writes = append(writes, "UPDATE "+resource)
			default:
				writes = append(writes, strings.ToUpper(verb)+" "+resource)
			}
		}
	}
	return writes
}

func TestPoliciesCoverEveryWriteOfAgent(t *testing.T) {
	tenant, tenantErr := rbac.Tenant()
	ingress, ingressErr := rbac.Ingress()
	tunnel, tunnelErr := rbac.Tunnel()
	if err := errors.Join(tenantErr, ingressErr, tunnelErr); err != nil {
		t.Fatal(err)
	}

	// Events and reviews grant nothing, and RBAC names the only Lease that the agent can update.
	covered := sets.New("CREATE events", "CREATE tokenreviews", "CREATE subjectaccessreviews", "UPDATE leases")
	for _, policy := range objectsOfKind[admissionv1.ValidatingAdmissionPolicy](t, tenant, "ValidatingAdmissionPolicy") {
		for _, rule := range policy.Spec.MatchConstraints.ResourceRules {
			for _, resource := range rule.Resources {
				for _, operation := range rule.Operations {
					covered.Insert(string(operation) + " " + resource)
				}
			}
		}
	}

	for _, role := range objectsOfKind[rbacv1.Role](t, slices.Concat(tenant, ingress, tunnel), "Role", "ClusterRole") {
		for _, rule := range role.Rules {
			for _, write := range writesOf(rule) {
				if !covered.Has(write) {
					t.Errorf("%s allows %s; restrict that in tenant/agent-policy.yaml", role.Name, write)
				}
			}
		}
	}
}
