// Package clitest provides the golden scenarios and the fake hub that the tests of the commands
// share.
package clitest

import (
	"embed"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	jsonpatch "github.com/evanphx/json-patch/v5"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "update the golden files in testdata")

// fixtures holds the objects that the scenarios of all commands share.
//
//go:embed testdata/*.yaml
var fixtures embed.FS

// Now returns the fixed time of all golden tests.
func Now() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) }

// Scenario is a txtar test case: a comment followed by sections that start with "-- name --".
type Scenario struct {
	path    string
	comment string
	names   []string
	// Sections maps the name of each section to its text.
	Sections map[string]string
}

// readScenario parses the txtar file of a golden test. It keeps the leading comment and the order of the
// sections, so that Check can rewrite the file with -update.
func readScenario(t *testing.T, path string) *Scenario {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := &Scenario{path: path, Sections: map[string]string{}}
	name := ""
	for l := range strings.Lines(string(b)) {
		if n, ok := strings.CutPrefix(strings.TrimSpace(l), "-- "); ok && strings.HasSuffix(n, " --") {
			name = strings.TrimSuffix(n, " --")
			s.names, s.Sections[name] = append(s.names, name), ""
		} else if name == "" {
			s.comment += l
		} else {
			s.Sections[name] += l
		}
	}
	return s
}

// Check compares got with the "want" section, or rewrites that section with -update. It also fails if got
// contains a tunnel alias from the fixtures, because the CLI must show a Pod's own address instead.
func (s *Scenario) Check(t *testing.T, got string) {
	t.Helper()
	if strings.Contains(got, "240.1.0.") || strings.Contains(got, "fd1b:7a4c:") {
		t.Errorf("the output shows an alias of tunnel.yaml:\n%s", got)
	}
	if s.Sections["want"] == got {
		return
	}
	if !*update {
		t.Errorf("got\n%s\nwant\n%s", got, s.Sections["want"])
		return
	}
	if _, ok := s.Sections["want"]; !ok {
		s.names = append(s.names, "want")
	}
	s.Sections["want"] = got
	var b strings.Builder
	b.WriteString(s.comment)
	for _, n := range s.names {
		fmt.Fprintf(&b, "-- %s --\n%s", n, s.Sections[n])
	}
	if err := os.WriteFile(s.path, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// documents parses the YAML documents of a test fixture or scenario section, and skips empty ones.
func documents(t *testing.T, text string) []*unstructured.Unstructured {
	t.Helper()
	var out []*unstructured.Unstructured
	for d := range strings.SplitSeq(text, "\n---\n") {
		u := &unstructured.Unstructured{}
		if err := yaml.Unmarshal([]byte(d), &u.Object); err != nil {
			t.Fatalf("%v in\n%s", err, d)
		}
		if len(u.Object) > 0 {
			out = append(out, u)
		}
	}
	return out
}

// Objects loads base.yaml and applies merge patches to it: the file named in the section "include",
// the section "change", then the sections named in the arguments. Objects match by kind, namespace
// and name. "delete: true" removes an object.
func (s *Scenario) Objects(t *testing.T, later ...string) *inspect.Objects {
	t.Helper()
	base, err := fixtures.ReadFile("testdata/base.yaml")
	if err != nil {
		t.Fatal(err)
	}
	all := documents(t, string(base))
	id := func(u *unstructured.Unstructured) string {
		return u.GetKind() + " " + u.GetNamespace() + "/" + u.GetName()
	}
	var changes []*unstructured.Unstructured
	if name := strings.TrimSpace(s.Sections["include"]); name != "" {
		included, err := fixtures.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		changes = documents(t, string(included))
	}
	for _, section := range append([]string{"change"}, later...) {
		changes = append(changes, documents(t, s.Sections[section])...)
	}
	for _, change := range changes {
		found := false
		for i, u := range all {
			if id(u) != id(change) {
				continue
			}
			found = true
			if change.Object["delete"] == true {
				all = append(all[:i:i], all[i+1:]...)
				break
			}
			all[i] = merge(t, u, change)
		}
		if !found {
			all = append(all, change)
		}
	}
	o := &inspect.Objects{Now: Now(), Forbidden: strings.Fields(s.Sections["forbidden"])}
	for _, u := range all {
		switch u.GetKind() {
		case "LoadBalancer":
			appendAs(t, u, &o.LoadBalancers, &clusterv1.LoadBalancer{})
		case "TargetGroup":
			appendAs(t, u, &o.TargetGroups, &v1alpha1.TargetGroup{})
		case "Route":
			appendAs(t, u, &o.Routes, &v1alpha1.Route{})
		case "Ingress":
			appendAs(t, u, &o.Ingresses, &networkingv1.Ingress{})
		case "LoadBalancerClass":
			appendAs(t, u, &o.Classes, &v1alpha1.LoadBalancerClass{})
		case "AddressPool":
			appendAs(t, u, &o.Pools, &v1alpha1.AddressPool{})
		case "Address":
			appendAs(t, u, &o.Addresses, &v1alpha1.Address{})
		case "Tenant":
			appendAs(t, u, &o.Tenants, &v1alpha1.Tenant{})
		case "Proxy":
			appendAs(t, u, &o.Proxies, &v1alpha1.Proxy{})
		case "ProxyReport":
			appendAs(t, u, &o.Reports, &v1alpha1.ProxyReport{})
		case "Lease":
			appendAs(t, u, &o.Leases, &coordinationv1.Lease{})
		case "Service":
			appendAs(t, u, &o.Services, &corev1.Service{})
		case "Node":
			appendAs(t, u, &o.Nodes, &corev1.Node{})
		case "Event":
			appendAs(t, u, &o.Events, &eventsv1.Event{})
		default:
			t.Fatalf("unknown kind %s", u.GetKind())
		}
	}
	return o
}

// BaseObjects returns the objects in base.yaml: a healthy hub that serves the Service default/web.
func BaseObjects(t *testing.T) *inspect.Objects {
	t.Helper()
	return new(Scenario).Objects(t)
}

// merge returns the fixture object u with change applied as a JSON merge patch, so that a scenario lists only
// the fields in which it differs from the shared fixtures.
func merge(t *testing.T, u, change *unstructured.Unstructured) *unstructured.Unstructured {
	t.Helper()
	a, err := json.Marshal(u)
	if err != nil {
		t.Fatal(err)
	}
	b, err := json.Marshal(change)
	if err != nil {
		t.Fatal(err)
	}
	merged, err := jsonpatch.MergePatch(a, b)
	if err != nil {
		t.Fatal(err)
	}
	out := &unstructured.Unstructured{}
	if err := json.Unmarshal(merged, out); err != nil {
		t.Fatal(err)
	}
	return out
}

func appendAs[T any](t *testing.T, u *unstructured.Unstructured, objects *[]*T, obj *T) {
	t.Helper()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(u.Object, obj, true); err != nil {
		t.Fatalf("%s %s: %v", u.GetKind(), u.GetName(), err)
	}
	*objects = append(*objects, obj)
}

// RunScenarios runs a subtest for each txtar file in the calling package's testdata folder.
func RunScenarios(t *testing.T, run func(*testing.T, *Scenario)) {
	t.Helper()
	paths, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no scenarios in testdata: %v", err)
	}
	for _, p := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(p), ".txtar"), func(t *testing.T) { run(t, readScenario(t, p)) })
	}
}
