package schema_test

import (
	"os"
	"path/filepath"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

func read(t *testing.T, elem ...string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(elem...))
	kubetest.Must(t, err)
	return string(b)
}

// testExamples checks that the API server accepts the top-level examples with strict validation.
// The Cluster API examples need more CRDs; see test/simulated/providers and test/integration/manager.
func testExamples(t *testing.T, h *hub) {
	files, err := examples.Manifests.ReadDir(".")
	kubetest.Must(t, err)
	for _, file := range files {
		t.Run(file.Name(), func(t *testing.T) {
			for _, u := range parseAll(t, read(t, "../../../examples", file.Name())) {
				// Remove the dual-stack fields, because this API server is single-stack. test/simulated/faults
				// covers them.
				unstructured.RemoveNestedField(u.Object, "spec", "ipFamilyPolicy")
				unstructured.RemoveNestedField(u.Object, "spec", "ipFamilies")
				namespaced, err := h.API.IsObjectNamespaced(u)
				kubetest.Must(t, err)
				if namespaced {
					u.SetNamespace(metav1.NamespaceDefault)
				}
				kubetest.Must(t, h.API.Create(t.Context(), u, client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict)))
			}
		})
	}
}

// testProposalFields checks that the CRDs support the API versions and fields of the Cluster API
// design proposals that Fairlead implements.
func testProposalFields(t *testing.T, h *hub) {
	for _, want := range parseAll(t, read(t, "testdata/proposal-fields.yaml")) {
		for method, create := range createMethods {
			t.Run(want.GetName()+" by "+method, func(t *testing.T) {
				namespace := h.namespace(t)
				kubetest.Must(t, create(t, h, namespace, want))
				resource := h.resource(t, want, namespace)
				got, err := resource.Get(t.Context(), want.GetName(), metav1.GetOptions{})
				kubetest.Must(t, err)
				equalYAML(t, got.Object["spec"], want.Object["spec"])
				if status, ok := want.Object["status"]; ok {
					got.Object["status"] = status
					got, err = resource.UpdateStatus(t.Context(), got, metav1.UpdateOptions{FieldValidation: metav1.FieldValidationStrict})
					kubetest.Must(t, err)
					equalYAML(t, got.Object["status"], status)
				}
			})
		}
	}
}

var createMethods = map[string]func(*testing.T, *hub, string, *unstructured.Unstructured) error{
	"post":              post,
	"server-side apply": applyWithoutStatus,
}

func post(t *testing.T, h *hub, namespace string, u *unstructured.Unstructured) error {
	_, err := h.resource(t, u, namespace).Create(t.Context(), u, metav1.CreateOptions{FieldValidation: metav1.FieldValidationStrict})
	return err
}

func applyWithoutStatus(t *testing.T, h *hub, namespace string, u *unstructured.Unstructured) error {
	u = u.DeepCopy()
	delete(u.Object, "status")
	_, err := h.resource(t, u, namespace).Apply(t.Context(), u.GetName(), u, metav1.ApplyOptions{FieldManager: "kubectl"})
	return err
}

func equalYAML(t *testing.T, got, want any) {
	t.Helper()
	g, err := yaml.Marshal(got)
	kubetest.Must(t, err)
	w, err := yaml.Marshal(want)
	kubetest.Must(t, err)
	if string(g) != string(w) {
		t.Errorf("got\n%swant\n%s", g, w)
	}
}

// testNulls checks that fields set to null in a manifest are treated as unset.
func testNulls(t *testing.T, h *hub) {
	for _, version := range []string{"v1alpha4", "v1beta1"} {
		for name, spec := range map[string]string{
			"host and port":    `{endpoint: {host: null, port: null}}`,
			"endpoint":         `{endpoint: null}`,
			"selector":         `{selector: null}`,
			"match fields":     `{selector: {matchLabels: null, matchExpressions: null}}`,
			"match expression": `{selector: {matchExpressions: [{key: a, operator: Exists, values: null}]}}`,
		} {
			for how, apply := range createMethods {
				t.Run(version+" "+name+" by "+how, func(t *testing.T) {
					namespace := h.namespace(t)
					u := kubetest.Parse(t, "apiVersion: cluster.x-k8s.io/"+version+"\nkind: LoadBalancer\nmetadata: {name: x}\nspec: "+spec)
					kubetest.Must(t, apply(t, h, namespace, u))
					var lb clusterv1.LoadBalancer
					h.get(t, namespace, "x", &lb)
					if e := lb.Spec.Endpoint; e != nil && *e != (clusterv1.Endpoint{}) {
						t.Errorf("endpoint is %v", *e)
					}
					if s := lb.Spec.Selector; s != nil && (len(s.MatchLabels) > 0 || (len(s.MatchExpressions) > 0 && s.MatchExpressions[0].Values != nil)) {
						t.Errorf("selector is %v", s)
					}
				})
			}
		}
	}
}
