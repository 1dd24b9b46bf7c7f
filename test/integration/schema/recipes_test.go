//go:build long

package schema_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const recipesDir = "../../../examples/cluster-api/recipes"

// TestRecipesBuild checks the syntax of all recipes, and that only Metal3's keeps the template's address.
func TestRecipesBuild(t *testing.T) {
	const template = `
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: my-cluster
  annotations: {loadbalancer.cluster.x-k8s.io/class: control-planes}
spec:
  controlPlaneRef: {kind: KubeadmControlPlane}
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
		if strings.HasSuffix(recipe.Name(), "-clusterclass") {
			continue // These need a provider's ClusterClass, which TestClusterOnVSphere has.
		}
		t.Run(recipe.Name(), func(t *testing.T) {
			cluster := applyRecipe(t, recipe.Name(), template)["Cluster"]
			host, _, err := unstructured.NestedString(cluster.Object, "spec", "controlPlaneEndpoint", "host")
			kubetest.Must(t, err)

			// Kustomize turns null into a string if it is the value of an annotation.
			if class := cluster.GetAnnotations()["loadbalancer.cluster.x-k8s.io/class"]; class == "null" {
				t.Errorf("the Cluster's class is %q", class)
			}
			copied := host == "192.0.2.1"
			if copied != (recipe.Name() == "metal3") {
				t.Errorf("the Cluster's host is %q", host)
			}
		})
	}
}

// applyRecipe runs Kustomize as docs/guides/cluster-api-recipes.md does, and returns an object of each kind.
func applyRecipe(t *testing.T, recipe, template string) map[string]*unstructured.Unstructured {
	t.Helper()
	dir := t.TempDir()
	kustomization := fmt.Sprintf("resources: [template.yaml]\ncomponents: [recipes/%s]\n", recipe)
	kubetest.Must(t, os.CopyFS(filepath.Join(dir, "recipes"), os.DirFS(recipesDir)))
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "template.yaml"), []byte(template), 0o600))
	kubetest.Must(t, os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(kustomization), 0o600))

	kustomize := exec.CommandContext(t.Context(), "../../../bin/tools/kubectl", "kustomize", dir)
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
