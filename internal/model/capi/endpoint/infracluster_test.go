package endpoint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"sigs.k8s.io/yaml"
)

// kindsWithoutCRD lists the InfraCluster kinds that have no CRD in testdata, because their
// providers' Go modules are unavailable.
var kindsWithoutCRD = []string{"HetznerCluster", "KubevirtCluster", "Metal3Cluster", "MicrovmCluster", "NutanixCluster", "OpenStackCluster", "ProxmoxCluster", "TinkerbellCluster"}

// Every InfraCluster field that Fairlead reads or writes must have the expected type in all served
// versions of the provider's CRD.
func TestInfraRulesMatchProviderCRDs(t *testing.T) {
	for _, p := range endpoint.InfraRules() {
		if slices.Contains(kindsWithoutCRD, p.Kind) {
			continue
		}
		t.Run(p.Group+"/"+p.Kind, func(t *testing.T) {
			crd := infraCluster(t, p.Group, p.Kind)
			if crd.Spec.Group != p.Group || crd.Spec.Names.Kind != p.Kind || crd.Spec.Scope != apiextensions.NamespaceScoped {
				t.Errorf("CRD has unexpected group, kind or scope: %s %s, %s", crd.Spec.Group, crd.Spec.Names.Kind, crd.Spec.Scope)
			}
			served := 0
			for _, v := range crd.Spec.Versions {
				if !v.Served {
					continue
				}
				served++
				checkFieldType(t, v, "spec.controlPlaneEndpoint.host", "string")
				checkFieldType(t, v, "spec.controlPlaneEndpoint.port", "integer")
				for _, n := range p.Settings {
					checkSetting(t, v, n)
				}
			}
			if served == 0 {
				t.Error("CRD has no served version")
			}
		})
	}
}

// infraCluster loads the excerpt of a provider's CRD that hack/infraclusters generated.
func infraCluster(t *testing.T, group, kind string) *apiextensions.CustomResourceDefinition {
	t.Helper()
	name := fmt.Sprintf("%s_%ss.yaml", group, strings.ToLower(kind))
	b, err := os.ReadFile(filepath.Join("testdata", "infraclusters", name))
	if err != nil {
		t.Fatalf("%v: run go run ./hack/infraclusters", err)
	}
	crd := &apiextensions.CustomResourceDefinition{}
	if err := yaml.UnmarshalStrict(b, crd); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return crd
}

func schemaAt(v apiextensions.CustomResourceDefinitionVersion, field string) (apiextensions.JSONSchemaProps, bool) {
	props := *v.Schema.OpenAPIV3Schema
	for _, name := range strings.Split(field, ".") {
		below, ok := props.Properties[name]
		if !ok {
			return below, false
		}
		props = below
	}
	return props, true
}

func checkFieldType(t *testing.T, v apiextensions.CustomResourceDefinitionVersion, field, kind string) {
	t.Helper()
	if props, ok := schemaAt(v, field); !ok || props.Type != kind {
		t.Errorf("version %s: %s is %q, want %s", v.Name, field, props.Type, kind)
	}
}

// checkSetting checks an InfraCluster field that Fairlead needs set to a specific value: the CRD
// must allow that value and have the expected default.
func checkSetting(t *testing.T, v apiextensions.CustomResourceDefinitionVersion, n endpoint.Setting) {
	t.Helper()
	props, ok := schemaAt(v, n.Field)
	switch {
	case !ok:
		t.Errorf("version %s has no %s", v.Name, n.Field)
	case props.Type == "boolean":
		if n.Required != "true" && n.Required != "false" || n.Default != "true" && n.Default != "false" {
			t.Errorf("version %s: %s is a boolean, but the rule has values %s and %s", v.Name, n.Field, n.Required, n.Default)
		}
	case props.Type != "string":
		t.Errorf("version %s: %s has type %s, want boolean or string", v.Name, n.Field, props.Type)
	case !slices.ContainsFunc(props.Enum, func(x apiextensions.JSON) bool { return string(x.Raw) == `"`+n.Required+`"` }):
		t.Errorf("version %s: %s does not allow %s, only %s", v.Name, n.Field, n.Required, props.Enum)
	}
	if props.Default == nil || strings.Trim(string(props.Default.Raw), `"`) != n.Default {
		t.Errorf("version %s: default of %s = %s, want %s", v.Name, n.Field, props.Default, n.Default)
	}
}
