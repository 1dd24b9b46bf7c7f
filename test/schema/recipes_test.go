//go:build long

package schema_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const recipesDir = "../../examples/cluster-api/recipes"

// templateVariable matches a clusterctl variable, with or without a default value.
var templateVariable = regexp.MustCompile(`\$\{(\w+)[^}]*\}`)

// TestRecipesMatchProviderCRDs patches the providers' templates, and validates the Cluster and the
// InfraCluster against the real CRDs. It covers the providers whose Go modules can be downloaded.
func TestRecipesMatchProviderCRDs(t *testing.T) {
	server := kubetest.StartCluster(t, testkit.Options{Name: "recipes"})
	server.Create(t, kubetest.ClusterAPICRD(t, "clusters"))

	for _, test := range []struct {
		recipe, module, template, crd string
		// want has the values of dotted paths, by kind. Nil means that the field is absent.
		want map[string]map[string]any
	}{
		{
			recipe:   "vsphere",
			module:   "sigs.k8s.io/cluster-api-provider-vsphere@v1.14.0",
			template: "templates/cluster-template-external-loadbalancer.yaml",
			crd:      "config/default/crd/bases/infrastructure.cluster.x-k8s.io_vsphereclusters.yaml",
			want: map[string]map[string]any{
				"Cluster": {
					"metadata.annotations":      map[string]any{"loadbalancer.cluster.x-k8s.io/class": "control-planes"},
					"spec.controlPlaneEndpoint": nil,
				},
				"VSphereCluster": {"spec.controlPlaneEndpoint": nil},
			},
		},
		{
			recipe:   "aws",
			module:   "sigs.k8s.io/cluster-api-provider-aws/v2@v2.13.0",
			template: "templates/cluster-template.yaml",
			crd:      "config/crd/bases/infrastructure.cluster.x-k8s.io_awsclusters.yaml",
			want: map[string]map[string]any{
				"Cluster": {
					"metadata.annotations":           map[string]any{"loadbalancer.cluster.x-k8s.io/name": "my-cluster-api"},
					"spec.controlPlaneEndpoint.host": "my-cluster.default.corp.example.com",
				},
				"AWSCluster": {
					"spec.controlPlaneLoadBalancer.loadBalancerType": "nlb",
					"spec.controlPlaneLoadBalancer.scheme":           "internal",
				},
			},
		},
	} {
		t.Run(test.recipe, func(t *testing.T) {
			dir, err := testkit.ModuleDir(t.Context(), test.module)
			kubetest.Must(t, err)
			server.Create(t, kubetest.Parse(t, read(t, dir, test.crd)))
			objects := applyRecipe(t, test.recipe, expandVariables(read(t, dir, test.template)))

			for kind, fields := range test.want {
				object := objects[kind]
				if object == nil {
					t.Fatalf("the template has no %s", kind)
				}
				for path, want := range fields {
					got, _, err := unstructured.NestedFieldNoCopy(object.Object, strings.Split(path, ".")...)
					kubetest.Must(t, err)
					equalYAML(t, map[string]any{path: got}, map[string]any{path: want})
				}

				object.SetNamespace(metav1.NamespaceDefault)
				poll.Eventually(t, kubetest.Timeout, "the CRD to accept the "+kind, func(ctx context.Context) error {
					return server.API.Create(ctx, object, client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict))
				})
			}
		})
	}
}

// TestRecipesBuild checks the syntax of all recipes, and that only Metal3's keeps the template's address.
func TestRecipesBuild(t *testing.T) {
	const template = `
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: my-cluster}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: Metal3Cluster
metadata: {name: my-cluster}
spec:
  controlPlaneEndpoint: {host: 192.0.2.1, port: 6443}
`
	recipes, err := os.ReadDir(recipesDir)
	kubetest.Must(t, err)
	for _, recipe := range recipes {
		t.Run(recipe.Name(), func(t *testing.T) {
			cluster := applyRecipe(t, recipe.Name(), template)["Cluster"]
			host, _, err := unstructured.NestedString(cluster.Object, "spec", "controlPlaneEndpoint", "host")
			kubetest.Must(t, err)

			copied := host == "192.0.2.1"
			if copied != (recipe.Name() == "metal3") {
				t.Errorf("the Cluster's host is %q", host)
			}
		})
	}
}

func expandVariables(template string) string {
	values := map[string]string{
		"CONTROL_PLANE_ENDPOINT_PORT": "6443",
		"CONTROL_PLANE_MACHINE_COUNT": "3",
		"WORKER_MACHINE_COUNT":        "1",
	}
	return templateVariable.ReplaceAllStringFunc(template, func(variable string) string {
		return cmp.Or(values[templateVariable.FindStringSubmatch(variable)[1]], "example")
	})
}

// applyRecipe runs Kustomize as docs/guides/cluster-api-recipes.md does, and returns an object of each kind.
func applyRecipe(t *testing.T, recipe, template string) map[string]*unstructured.Unstructured {
	t.Helper()
	dir := t.TempDir()
	kustomization := fmt.Sprintf("resources: [template.yaml]\ncomponents: [recipes/%s]\n", recipe)
	kubetest.Must(t, os.CopyFS(filepath.Join(dir, "recipes"), os.DirFS(recipesDir)))
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "template.yaml"), []byte(template), 0o600))
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(kustomization), 0o600))

	kustomize := exec.CommandContext(t.Context(), "../../bin/tools/kubectl", "kustomize", dir)
	kustomize.Stderr = t.Output()
	output, err := kustomize.Output()
	if err != nil {
		t.Fatalf("running kubectl, which make kubectl installs: %v", err)
	}

	objects := map[string]*unstructured.Unstructured{}
	for _, object := range parseAll(t, string(output)) {
		objects[object.GetKind()] = object
	}
	return objects
}
