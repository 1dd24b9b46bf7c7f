package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// requirement lists the RBAC permissions that one identity needs.
type requirement struct {
	permissions Permissions
	user        string
	groups      []string
	attributes  []authorizationv1.ResourceAttributes
}

// requirementsFromBindings derives from Fairlead's embedded RBAC manifests, objects, the permissions that each
// ServiceAccount or group needs. "fairlead check" then asks the cluster whether it really grants them. area is
// the section of the report.
func requirementsFromBindings(area string, objects []*unstructured.Unstructured) []requirement {
	byIdentity := map[string]*requirement{}
	var order []string
	for _, b := range objects {
		if b.GetKind() != "ClusterRoleBinding" && b.GetKind() != "RoleBinding" {
			continue
		}
		kind, _, _ := unstructured.NestedString(b.Object, "roleRef", "kind")
		name, _, _ := unstructured.NestedString(b.Object, "roleRef", "name")
		subjects, _, _ := unstructured.NestedSlice(b.Object, "subjects")
		for _, s := range subjects {
			m, _ := s.(map[string]any)
			text := func(k string) string { t, _ := m[k].(string); return t }
			n := requirement{permissions: Permissions{Area: area, Fix: installCommand(area)}}
			switch text("kind") {
			case "ServiceAccount":
				n.permissions.Identity = "ServiceAccount " + text("namespace") + "/" + text("name")
				n.user, n.groups = serviceAccount(text("namespace"), text("name"))
			case "Group":
				n.permissions.Identity, n.user, n.groups = "group "+text("name"), "fairlead:check", []string{text("name")}
			default:
				continue
			}
			x := byIdentity[n.permissions.Identity]
			if x == nil {
				x = &n
				byIdentity[n.permissions.Identity] = x
				order = append(order, n.permissions.Identity)
			}
			x.attributes = append(x.attributes, expandRole(objects, kind, name, b.GetNamespace())...)
		}
	}
	out := make([]requirement, len(order))
	for i, identity := range order {
		out[i] = *byIdentity[identity]
	}
	return out
}

// agentRequirement returns the permissions that a Tenant's agent needs in the hub.
func agentRequirement(objects []*unstructured.Unstructured, t *v1alpha1.Tenant) requirement {
	namespace := t.NamespaceName()
	n := requirement{permissions: Permissions{Area: areaRoles, Identity: "ServiceAccount " + namespace + "/" + v1alpha1.AgentServiceAccount,
		Fix: "The manager should have created the agent's RoleBinding. Run kubectl describe tenant " + t.Name + " to see why the RoleBinding was not created."}}
	n.user, n.groups = serviceAccount(namespace, v1alpha1.AgentServiceAccount)
	n.attributes = expandRole(objects, "ClusterRole", agentRole, namespace)
	return n
}

// serviceAccount returns the user name and groups that a ServiceAccount authenticates as.
func serviceAccount(namespace, name string) (string, []string) {
	return "system:serviceaccount:" + namespace + ":" + name, []string{"system:serviceaccounts", "system:serviceaccounts:" + namespace, "system:authenticated"}
}

// expandRole expands the rules of the named role into single permissions. namespace is the
// binding's namespace, or empty for a ClusterRoleBinding.
func expandRole(objects []*unstructured.Unstructured, kind, name, namespace string) []authorizationv1.ResourceAttributes {
	var out []authorizationv1.ResourceAttributes
	for _, o := range objects {
		if o.GetKind() != kind || o.GetName() != name || kind == "Role" && o.GetNamespace() != namespace {
			continue
		}
		rules, _, _ := unstructured.NestedSlice(o.Object, "rules")
		for _, r := range rules {
			m, _ := r.(map[string]any)
			names := toStrings(m["resourceNames"])
			if len(names) == 0 {
				names = []string{""}
			}
			for _, group := range toStrings(m["apiGroups"]) {
				for _, resource := range toStrings(m["resources"]) {
					resource, sub, _ := strings.Cut(resource, "/")
					for _, verb := range toStrings(m["verbs"]) {
						for _, n := range names {
							out = append(out, authorizationv1.ResourceAttributes{Namespace: namespace, Verb: verb, Group: group, Resource: resource, Subresource: sub, Name: n})
						}
					}
				}
			}
		}
	}
	return out
}

// toStrings returns the strings in a list of an unstructured object, such as the verbs of an RBAC rule. It
// returns nil if v is not a list.
func toStrings(v any) []string {
	all, _ := v.([]any)
	var out []string
	for _, x := range all {
		if s, ok := x.(string); ok {
			out = append(out, s)
		}
	}
	return out
}

// reviewAccess asks the API server, with SubjectAccessReviews, whether the identities of Fairlead's components
// have the permissions that their roles should grant. It returns the missing ones for each identity. Forbidden
// in a result means that the CLI's user may not create reviews, so the answer is unknown.
func (a *inspector) reviewAccess(ctx context.Context, requirements []requirement) ([]Permissions, error) {
	type review struct{ need, attribute int }
	var reviews []review
	for i, n := range requirements {
		for j := range n.attributes {
			reviews = append(reviews, review{i, j})
		}
	}
	denied := make([]string, len(reviews))
	forbidden := make([]bool, len(reviews))
	err := runParallel(len(reviews), func(i int) error {
		n := &requirements[reviews[i].need]
		attribute := n.attributes[reviews[i].attribute]
		r := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{User: n.user, Groups: n.groups, ResourceAttributes: &attribute}}
		switch err := a.client.Create(ctx, r); {
		case apierrors.IsForbidden(err):
			forbidden[i] = true
		case err != nil:
			return fmt.Errorf("creating a SubjectAccessReview on %s for %s: %w", a.config.Host, n.permissions.Identity, err)
		case !r.Status.Allowed:
			denied[i] = formatPermission(&attribute)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	out := make([]Permissions, len(requirements))
	for i, n := range requirements {
		out[i] = n.permissions
	}
	for i, q := range reviews {
		x := &out[q.need]
		x.Forbidden = x.Forbidden || forbidden[i]
		if denied[i] != "" && !slices.Contains(x.Missing, denied[i]) {
			x.Missing = append(x.Missing, denied[i])
		}
	}
	return out, nil
}

// formatPermission describes a missing RBAC permission for the report, such as "update leases in fairlead".
func formatPermission(a *authorizationv1.ResourceAttributes) string {
	text := a.Verb + " " + a.Resource
	if a.Subresource != "" {
		text += "/" + a.Subresource
	}
	if a.Name != "" {
		text += " " + a.Name
	}
	if a.Namespace != "" {
		text += " in " + a.Namespace
	}
	return text
}
