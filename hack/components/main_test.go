package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// The generated files must contain every object of config/default and config/rbac/cluster-api.
// test/simulated/install checks that those directories are themselves complete.
func TestComponentsIncludeAllManifests(t *testing.T) {
	t.Chdir("../..")
	addon, proxies, err := loadObjects()
	if err != nil {
		t.Fatal(err)
	}
	generated := map[string]bool{}
	for _, o := range slices.Concat(addon, proxies) {
		name := o.GetKind() + " " + o.GetNamespace() + "/" + o.GetName()
		if generated[name] {
			t.Errorf("duplicate object %s", name)
		}
		generated[name] = true
	}
	found := 0
	for _, folder := range []string{"config/crd", "config/rbac/hub", "config/rbac/cluster-api", "config/manager"} {
		files, err := filepath.Glob(folder + "/*.yaml")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if filepath.Base(file) == "kustomization.yaml" {
				continue
			}
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, text := range strings.Split("\n"+string(b), "\n---\n") {
				o := &unstructured.Unstructured{}
				if err := yaml.Unmarshal([]byte(text), &o.Object); err != nil {
					t.Fatalf("%s: %v", file, err)
				}
				found++
				if name := o.GetKind() + " " + o.GetNamespace() + "/" + o.GetName(); !generated[name] {
					t.Errorf("%s from %s is missing from the generated files", name, file)
				}
			}
		}
	}
	if found != len(generated) {
		t.Errorf("config/ has %d objects, but the generated files have %d", found, len(generated))
	}
}

func TestAddonIsCompatibleWithClusterctl(t *testing.T) {
	t.Chdir("../..")
	addon, proxies, err := loadObjects()
	if err != nil {
		t.Fatal(err)
	}
	// clusterctl assumes that unknown kinds are namespaced, and deletes them during an upgrade.
	known := []string{"Namespace", "CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "ServiceAccount", "Service", "Deployment", "PodDisruptionBudget"}
	var namespaces []string
	for _, o := range addon {
		if !slices.Contains(known, o.GetKind()) {
			t.Errorf("%s %s has an untested kind; verify that clusterctl can install, upgrade and delete it, then add the kind to this test", o.GetKind(), o.GetName())
		}
		if ns := o.GetNamespace(); ns != "" && ns != "fairlead-system" {
			t.Errorf("%s %s is in namespace %s, want fairlead-system", o.GetKind(), o.GetName(), ns)
		}
		if o.GetKind() == "Namespace" {
			namespaces = append(namespaces, o.GetName())
		}
	}
	if !slices.Equal(namespaces, []string{"fairlead-system"}) {
		t.Errorf("got namespaces %v, want only fairlead-system", namespaces)
	}
	var policies int
	for _, o := range proxies {
		if o.GetKind() == "ValidatingAdmissionPolicy" {
			policies++
		}
		if o.GetKind() == "CustomResourceDefinition" || o.GetKind() == "Deployment" || o.GetName() == "fairlead-manager" {
			t.Errorf("%s %s is in proxies.yaml, want it in addon-components.yaml", o.GetKind(), o.GetName())
		}
	}
	if policies == 0 {
		t.Error("proxies.yaml has no ValidatingAdmissionPolicy")
	}
}

func TestVersionRequiresReleaseSeries(t *testing.T) {
	t.Chdir("../..")
	for version, want := range map[string]string{
		"v0.1.0":        "",
		"v0.1.7-beta.1": "",
		"v7.8.0":        "no series 7.8",
		"0.1.0":         "such as v0.1.0",
		"v0.1":          "such as v0.1.0",
		"":              "such as v0.1.0",
	} {
		_, err := metadataFor(version)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("version %q: %v, want %q", version, err, want)
		}
	}
}

func TestImageIsOnlyVariable(t *testing.T) {
	out := t.TempDir()
	t.Chdir("../..")
	if err := run("v0.1.0", out); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(out, "addon-fairlead", "v0.1.0", "addon-components.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(b), "${"); n != 1 || !strings.Contains(string(b), "image: ${FAIRLEAD_IMAGE}\n") {
		t.Errorf("got %d variables, want only ${FAIRLEAD_IMAGE}", n)
	}
	for _, bad := range []string{"${HOME}", "^a$$"} {
		o := &unstructured.Unstructured{Object: map[string]any{"kind": "ConfigMap", "data": bad}}
		if _, err := marshalYAML([]*unstructured.Unstructured{o}); err == nil || !strings.Contains(err.Error(), "clusterctl would replace") {
			t.Errorf("data %q: got error %v, want a variable substitution error", bad, err)
		}
	}
}
