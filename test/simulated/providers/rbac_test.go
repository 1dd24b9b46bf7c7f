//go:build long

package providers_test

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// allowedWrites lists the only write permissions that each provider's ServiceAccount may have.
var allowedWrites = map[string][]string{
	"foo-provider": {
		"create events.k8s.io/events", "patch events.k8s.io/events",
		"patch infrastructure.cluster.x-k8s.io/fooloadbalancers", "patch infrastructure.cluster.x-k8s.io/fooloadbalancers/status",
	},
	"fks-provider": {
		"create /secrets", "patch /secrets",
		"create cluster.x-k8s.io/clusterendpoints", "patch cluster.x-k8s.io/clusterendpoints",
		"patch controlplane.cluster.x-k8s.io/fkscontrolplanes", "patch controlplane.cluster.x-k8s.io/fkscontrolplanes/status",
		"patch infrastructure.cluster.x-k8s.io/fksclusters", "patch infrastructure.cluster.x-k8s.io/fksclusters/status",
	},
}

// optionalWrites are permissions that the tests may leave unused. Providers need them only for
// repeated events, or after `clusterctl move` or a restore from backup.
var optionalWrites = map[string]bool{"patch events.k8s.io/events": true, "patch /secrets": true, "patch cluster.x-k8s.io/clusterendpoints": true}

// testRBAC compares each provider's write permissions on all resources with allowedWrites, and
// attempts some forbidden writes.
func testRBAC(t *testing.T, h *hub) {
	h.Create(t, kubetest.Namespace("rbac"))
	existing := map[string]*unstructured.Unstructured{}
	for kind, spec := range map[string]map[string]any{
		"cluster.x-k8s.io/v1beta1 LoadBalancer": {}, "fairlead.dev/v1alpha1 TargetGroup": {},
		"cluster.x-k8s.io/v1beta2 Cluster": {"controlPlaneRef": map[string]any{"apiGroup": "controlplane.cluster.x-k8s.io", "kind": "X", "name": "x"}},
	} {
		u := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
		version, name, _ := strings.Cut(kind, " ")
		u.SetAPIVersion(version)
		u.SetKind(name)
		u.SetNamespace("rbac")
		u.SetName("x")
		h.Create(t, u)
		existing[kind] = u
	}
	for name, file := range map[string]string{"foo-provider": h.foo, "fks-provider": h.fks} {
		cfg, err := clientcmd.BuildConfigFromFlags("", file)
		kubetest.Must(t, err)
		cfg.QPS, cfg.Burst = -1, -1
		c, err := kubernetes.NewForConfig(cfg)
		kubetest.Must(t, err)
		_, lists, err := c.Discovery().ServerGroupsAndResources()
		if err != nil && !discovery.IsGroupDiscoveryFailedError(err) {
			t.Fatal(err)
		}
		allowed := map[string]bool{}
		for _, l := range lists {
			group, _, found := strings.Cut(l.GroupVersion, "/")
			if !found {
				group = ""
			}
			if group == "authorization.k8s.io" || group == "authentication.k8s.io" {
				continue // Every user may create self-subject reviews.
			}
			for _, r := range l.APIResources {
				for _, verb := range []string{"create", "update", "patch", "delete", "deletecollection"} {
					if isAllowed(t, c, verb, group, r.Name) {
						allowed[fmt.Sprintf("%s %s/%s", verb, group, r.Name)] = true
					}
				}
			}
		}
		if got := slices.Sorted(maps.Keys(allowed)); !slices.Equal(got, slices.Sorted(slices.Values(allowedWrites[name]))) {
			t.Errorf("%s has permissions:\n%s\nwant:\n%s", name, strings.Join(got, "\n"), strings.Join(allowedWrites[name], "\n"))
		}
		providerClient, err := client.New(cfg, client.Options{})
		kubetest.Must(t, err)
		for kind, u := range existing {
			for how, write := range map[string]func(*unstructured.Unstructured) error{
				"update": func(u *unstructured.Unstructured) error { return providerClient.Update(t.Context(), u) },
				"patch": func(u *unstructured.Unstructured) error {
					return providerClient.Patch(t.Context(), u, client.RawPatch("application/merge-patch+json", []byte(`{"metadata":{"labels":{"a":"b"}}}`)))
				},
				"write the status of": func(u *unstructured.Unstructured) error { return providerClient.Status().Update(t.Context(), u) },
				"delete":              func(u *unstructured.Unstructured) error { return providerClient.Delete(t.Context(), u) },
			} {
				if err := write(u.DeepCopy()); !apierrors.IsForbidden(err) {
					t.Errorf("%s tried to %s a %s: got %v, want Forbidden", name, how, kind, err)
				}
			}
		}
	}
}

func isAllowed(t *testing.T, c kubernetes.Interface, verb, group, resource string) bool {
	t.Helper()
	resource, subresource, _ := strings.Cut(resource, "/")
	review, err := c.AuthorizationV1().SelfSubjectAccessReviews().Create(t.Context(), &authorizationv1.SelfSubjectAccessReview{
		Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &authorizationv1.ResourceAttributes{
			Namespace: "rbac", Verb: verb, Group: group, Resource: resource, Subresource: subresource,
		}},
	}, metav1.CreateOptions{})
	kubetest.Must(t, err)
	return review.Status.Allowed
}

// checkAuditLog checks that no provider write was denied or unexpected, and that the providers used
// all their required permissions.
func checkAuditLog(t *testing.T, h *hub) {
	t.Helper()
	all, _, err := h.Writes(0)
	kubetest.Must(t, err)
	used := map[string]map[string]bool{"foo-provider": {}, "fks-provider": {}}
	for _, w := range all {
		name := w.User[strings.LastIndex(w.User, ":")+1:]
		if used[name] == nil || w.Namespace == "rbac" || w.Group == "authorization.k8s.io" {
			continue // Skip other users and the deliberate attempts in testRBAC.
		}
		if w.StatusCode == http.StatusForbidden {
			t.Errorf("%s was forbidden to %s %s %s", name, w.Verb, w.Resource, w.Name)
		}
		used[name][fmt.Sprintf("%s %s/%s", w.Verb, w.Group, w.Resource)] = true
	}
	for name, what := range used {
		for w := range what {
			if !slices.Contains(allowedWrites[name], w) {
				t.Errorf("%s made an unexpected write: %s", name, w)
			}
		}
		for _, w := range allowedWrites[name] {
			if !optionalWrites[w] && !what[w] {
				t.Errorf("%s never used its permission to %s", name, w)
			}
		}
	}
}
