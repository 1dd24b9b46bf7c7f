package schema_test

import (
	"path/filepath"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kstatus "sigs.k8s.io/cli-utils/pkg/kstatus/status"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func expectHealth(t *testing.T, what string, u *unstructured.Unstructured, want kstatus.Status) {
	t.Helper()
	got, err := kstatus.Compute(u)
	kubetest.Must(t, err)
	if got.Status != want {
		t.Errorf("%s: got %s (%s), want %s", what, got.Status, got.Message, want)
	}
}

// Without a default status, kstatus reports an object as Current before its controller has seen it.
func TestNewObjectsOfEveryCRDAreInProgress(t *testing.T) {
	for _, directory := range []string{"config/crd", "config/crd/tenant", "providers/*/config"} {
		files, err := filepath.Glob("../../../" + directory + "/*.*_*.yaml")
		kubetest.Must(t, err)
		if len(files) == 0 {
			t.Errorf("%s has no CRDs", directory)
		}

		for _, file := range files {
			versions, _, err := unstructured.NestedSlice(kubetest.Parse(t, read(t, file)).Object, "spec", "versions")
			kubetest.Must(t, err)
			for _, version := range versions {
				schema, hasStatus, err := unstructured.NestedMap(version.(map[string]any), "schema", "openAPIV3Schema", "properties", "status")
				kubetest.Must(t, err)
				if hasStatus {
					expectHealth(t, file, objectWithStatus(t, schema["default"]), kstatus.InProgressStatus)
				}
			}
		}
	}
}

// objectWithStatus returns a new object, with the numeric types that a client would decode.
func objectWithStatus(t *testing.T, status any) *unstructured.Unstructured {
	t.Helper()
	u := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "example.com/v1", "kind": "Example", "status": status}}
	u.SetGeneration(1)
	encoded, err := u.MarshalJSON()
	kubetest.Must(t, err)
	kubetest.Must(t, u.UnmarshalJSON(encoded))
	return u
}

// testHealth writes the status of each hub kind as the manager does, and checks the result of kstatus.
func testHealth(t *testing.T, h *hub) {
	primaryConditions := map[string]string{
		"AddressPool":          "Ready",
		"ClusterEndpoint":      "Surfaced",
		"DNSRecord":            "Published",
		"DNSZone":              "Ready",
		"ExternalControlPlane": "Available",
		"LoadBalancer":         "Ready",
		"LoadBalancerClass":    "Accepted",
		"MultiClusterService":  "Ready",
		"ProxyPool":            "Ready",
		"Route":                "Programmed",
		"TargetGroup":          "Accepted",
		"Tenant":               "Ready",
		"UnmanagedCluster":     "Ready",
	}
	namespace := h.namespace(t)

	for _, manifest := range fullObjects(t) {
		// Proxies write their own status.
		if manifest.Object["status"] == nil || manifest.GetKind() == "Proxy" {
			continue
		}
		t.Run(manifest.GetKind()+" "+manifest.GetName(), func(t *testing.T) {
			delete(manifest.Object, "status")
			u := h.createWithStatus(t, namespace, manifest)
			expectHealth(t, "new", u, kstatus.InProgressStatus)

			for _, step := range []struct {
				status metav1.ConditionStatus
				reason string
				want   kstatus.Status
			}{
				{metav1.ConditionFalse, clusterv1.ReasonPending, kstatus.InProgressStatus},
				{metav1.ConditionFalse, clusterv1.ReasonInvalid, kstatus.FailedStatus},
				{metav1.ConditionTrue, clusterv1.ReasonReady, kstatus.CurrentStatus},
			} {
				h.setFirstCondition(t, u, primaryConditions[u.GetKind()], step.status, step.reason)
				expectHealth(t, step.reason, u, step.want)
			}

			u.SetGeneration(u.GetGeneration() + 1)
			expectHealth(t, "edited", u, kstatus.InProgressStatus)
		})
	}
}

// setFirstCondition replaces the first condition of u, keeps the others, and rereads u.
func (h *hub) setFirstCondition(t *testing.T, u *unstructured.Unstructured, conditionType string, status metav1.ConditionStatus, reason string) {
	t.Helper()
	conditions := []any{map[string]any{
		"type":               conditionType,
		"status":             string(status),
		"reason":             reason,
		"observedGeneration": u.GetGeneration(),
		"lastTransitionTime": "2026-01-02T03:04:05Z",
	}}
	old, found, err := unstructured.NestedSlice(u.Object, "status", "conditions")
	kubetest.Must(t, err)
	if found {
		conditions = append(conditions, old[1:]...)
	}

	next := u.DeepCopy()
	kubetest.Must(t, unstructured.SetNestedSlice(next.Object, conditions, "status", "conditions"))
	_, err = kube.PatchStatus(t.Context(), h.API, typed(t, u).(client.Object), typed(t, next).(client.Object))
	kubetest.Must(t, err)
	h.Get(t, u)
}
