//go:build long

package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// nextField is a Boolean API field that the next version adds.
type nextField struct {
	// file and goType locate the struct, and tag is its struct tag for older readers.
	file, goType, tag string
	// crd is the name of the CRD, and path that of the field. "[]" stands for the entries of a list.
	crd, path string
}

const (
	routeTypes = "api/fairlead/v1alpha1/route_types.go"
	routeCRD   = "routes.fairlead.dev"
)

var nextFields = []nextField{
	// The agent sets these on every object.
	{routeTypes, "RouteRule", `oldProxy:"ignore=true"`, routeCRD, "spec.virtualHosts.[].rules.[].nextDefault"},
	{
		"api/cluster/v1beta1/loadbalancer_types.go", "LoadBalancerSpec", `oldProxy:"ignore=true"`,
		"loadbalancers.cluster.x-k8s.io", "spec.nextDefault",
	},
	{
		"api/fairlead/v1alpha1/targetgroup_types.go", "TargetGroupSpec", `oldProxy:"ignore=true"`,
		"targetgroups.fairlead.dev", "spec.nextDefault",
	},

	// If a Tenant has this restriction, its agent copies it to the rules of Ingresses, which then answer with status 403.
	{"api/fairlead/v1alpha1/tenant_types.go", "TenantSpec", `oldProxy:"ignore"`, "tenants.fairlead.dev", "spec.nextRestriction"},
	{routeTypes, "RouteRule", "", routeCRD, "spec.virtualHosts.[].rules.[].nextRestriction"},

	// An administrator can set this, and it has no effect.
	{
		"api/fairlead/v1alpha1/loadbalancerclass_types.go", "LoadBalancerClassSpec", `oldProxy:"ignore"`,
		"loadbalancerclasses.fairlead.dev", "spec.nextSetting",
	},

	// The manager sets this on every Route.
	{routeTypes, "RouteStatus", "", routeCRD, "status.nextStatus"},
}

// insertion adds code after the first line of a file that starts with a prefix.
type insertion struct{ file, after, code string }

// nextBehavior implements nextFields.
var nextBehavior = []insertion{
	{"internal/agent/syncer/writer.go", "func LoadBalancer(", "spec.NextDefault = true"},
	{"internal/agent/syncer/writer.go", "func TargetGroup(", "spec.NextDefault = true"},
	{"internal/agent/source/ingress/desired.go", "func (b *builder) writeRoute(", `
		for _, host := range desired.Spec.VirtualHosts {
			for i := range host.Rules {
				host.Rules[i].NextDefault = true
				host.Rules[i].NextRestriction = b.Defaults.Tenant().Spec.NextRestriction
			}
		}`},
	{"internal/model/translate/route.go", "func Route(", `
		r = r.DeepCopy()
		for _, host := range r.Spec.VirtualHosts {
			for i, rule := range host.Rules {
				if rule.NextRestriction {
					host.Rules[i].DeniedSourceRanges = []string{"0.0.0.0/0", "::/0"}
				}
			}
		}`},
	{"internal/manager/controller/route/reconciler.go", "func (in *inputs) describe(", "s.NextStatus = true"},
}

func (f nextField) declaration() insertion {
	name := f.path[strings.LastIndex(f.path, ".")+1:]
	goName := strings.ToUpper(name[:1]) + name[1:]
	return insertion{
		file:  f.file,
		after: "type " + f.goType + " struct {",
		code:  fmt.Sprintf("%s bool `json:\"%s,omitempty\" %s`", goName, name, f.tag),
	}
}

// buildNextVersion builds the working tree with nextFields and nextBehavior, and returns the program's path.
func buildNextVersion(t *testing.T) string {
	t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	var insertions []insertion
	for _, field := range nextFields {
		insertions = append(insertions, field.declaration())
	}

	dir := t.TempDir()
	replacements := map[string]string{}
	for number, i := range append(insertions, nextBehavior...) {
		original := filepath.Join(root, i.file)
		source, isChanged := replacements[original]
		if !isChanged {
			source = original
		}
		replacements[original] = filepath.Join(dir, fmt.Sprint(number, ".go"))
		kubetest.Must(t, i.apply(source, replacements[original]))
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	kubetest.Must(t, err)
	overlayFile, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "fairlead-next")
	kubetest.Must(t, os.WriteFile(overlayFile, overlay, 0o644))
	kubetest.Must(t, goBuild(root, "-overlay", overlayFile, "-o", program, "./cmd/fairlead"))
	return program
}

func (i insertion) apply(from, to string) error {
	source, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	before, rest, found := strings.Cut(string(source), "\n"+i.after)
	if !found {
		return fmt.Errorf("%s has no line that starts with %q; update the synthetic next version", i.file, i.after)
	}
	rest = strings.Replace(rest, "\n", "\n"+i.code+"\n", 1)
	return os.WriteFile(to, []byte(before+"\n"+i.after+rest), 0o644)
}

// installNextCRDs adds nextFields to the hub's CRDs.
func (s *fixture) installNextCRDs(ctx context.Context) error {
	definitions, err := crd.All()
	if err != nil {
		return err
	}

	for _, definition := range definitions {
		isChanged := false
		for _, field := range nextFields {
			if field.crd == definition.GetName() {
				field.addTo(definition)
				isChanged = true
			}
		}
		if !isChanged {
			continue
		}
		configuration := client.ApplyConfigurationFromUnstructured(definition)
		if err := s.Hub.API.Apply(ctx, configuration, client.FieldOwner(crd.FieldManager), client.ForceOwnership); err != nil {
			return err
		}
	}
	return nil
}

func (f nextField) addTo(definition *unstructured.Unstructured) {
	child := func(node any, keys ...string) any {
		for _, key := range keys {
			node = node.(map[string]any)[key]
		}
		return node
	}

	steps := strings.Split(f.path, ".")
	for _, version := range child(definition.Object, "spec", "versions").([]any) {
		schema := child(version, "schema", "openAPIV3Schema")
		for _, step := range steps[:len(steps)-1] {
			if step == "[]" {
				schema = child(schema, "items")
			} else {
				schema = child(schema, "properties", step)
			}
		}
		child(schema, "properties").(map[string]any)[steps[len(steps)-1]] = map[string]any{"type": "boolean"}
	}
}
