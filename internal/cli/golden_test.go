package cli

import (
	"bytes"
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
	jsonpatch "github.com/evanphx/json-patch/v5"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "update the golden files in testdata")

// now returns the fixed time of all golden tests.
func now() time.Time { return time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) }

// scenario is a txtar test case: a comment followed by sections that start with "-- name --".
type scenario struct {
	path     string
	comment  string
	names    []string
	sections map[string]string
}

func readScenario(t *testing.T, path string) *scenario {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s := &scenario{path: path, sections: map[string]string{}}
	name := ""
	for l := range strings.Lines(string(b)) {
		if n, ok := strings.CutPrefix(strings.TrimSpace(l), "-- "); ok && strings.HasSuffix(n, " --") {
			name = strings.TrimSuffix(n, " --")
			s.names, s.sections[name] = append(s.names, name), ""
		} else if name == "" {
			s.comment += l
		} else {
			s.sections[name] += l
		}
	}
	return s
}

// check compares got with the "want" section, or rewrites that section with -update.
func (s *scenario) check(t *testing.T, got string) {
	t.Helper()
	if s.sections["want"] == got {
		return
	}
	if !*update {
		t.Errorf("got\n%s\nwant\n%s", got, s.sections["want"])
		return
	}
	if _, ok := s.sections["want"]; !ok {
		s.names = append(s.names, "want")
	}
	s.sections["want"] = got
	var b strings.Builder
	b.WriteString(s.comment)
	for _, n := range s.names {
		fmt.Fprintf(&b, "-- %s --\n%s", n, s.sections[n])
	}
	if err := os.WriteFile(s.path, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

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

// objects loads base.yaml and applies merge patches to it: the file named in the section "include",
// the section "change", then the sections named in the arguments. Objects match by kind, namespace
// and name. "delete: true" removes an object.
func (s *scenario) objects(t *testing.T, later ...string) *Objects {
	t.Helper()
	base, err := os.ReadFile("testdata/base.yaml")
	if err != nil {
		t.Fatal(err)
	}
	all := documents(t, string(base))
	id := func(u *unstructured.Unstructured) string {
		return u.GetKind() + " " + u.GetNamespace() + "/" + u.GetName()
	}
	var changes []*unstructured.Unstructured
	if name := strings.TrimSpace(s.sections["include"]); name != "" {
		included, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		changes = documents(t, string(included))
	}
	for _, section := range append([]string{"change"}, later...) {
		changes = append(changes, documents(t, s.sections[section])...)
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
	o := &Objects{Now: now(), Forbidden: strings.Fields(s.sections["forbidden"])}
	for _, u := range all {
		switch u.GetKind() {
		case "LoadBalancer":
			add(t, u, &o.LoadBalancers, &clusterv1.LoadBalancer{})
		case "TargetGroup":
			add(t, u, &o.TargetGroups, &v1alpha1.TargetGroup{})
		case "Route":
			add(t, u, &o.Routes, &v1alpha1.Route{})
		case "Ingress":
			add(t, u, &o.Ingresses, &networkingv1.Ingress{})
		case "LoadBalancerClass":
			add(t, u, &o.Classes, &v1alpha1.LoadBalancerClass{})
		case "AddressPool":
			add(t, u, &o.Pools, &v1alpha1.AddressPool{})
		case "Address":
			add(t, u, &o.Addresses, &v1alpha1.Address{})
		case "Tenant":
			add(t, u, &o.Tenants, &v1alpha1.Tenant{})
		case "Proxy":
			add(t, u, &o.Proxies, &v1alpha1.Proxy{})
		case "ProxyReport":
			add(t, u, &o.Reports, &v1alpha1.ProxyReport{})
		case "Lease":
			add(t, u, &o.Leases, &coordinationv1.Lease{})
		case "Service":
			add(t, u, &o.Services, &corev1.Service{})
		case "Node":
			add(t, u, &o.Nodes, &corev1.Node{})
		case "Event":
			add(t, u, &o.Events, &eventsv1.Event{})
		default:
			t.Fatalf("unknown kind %s", u.GetKind())
		}
	}
	return o
}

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

func add[T any](t *testing.T, u *unstructured.Unstructured, list *[]*T, obj *T) {
	t.Helper()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(u.Object, obj, true); err != nil {
		t.Fatalf("%s %s: %v", u.GetKind(), u.GetName(), err)
	}
	*list = append(*list, obj)
}

func runScenarios(t *testing.T, dir string, run func(*testing.T, *scenario)) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("testdata", dir, "*.txtar"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no scenarios in %s: %v", dir, err)
	}
	for _, p := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(p), ".txtar"), func(t *testing.T) { run(t, readScenario(t, p)) })
	}
}

// The "args" section is the kind in lower case, the namespace if the kind has one, and the name.
// Services, Ingresses and Nodes belong to the Tenant prod-eu.
func TestExplain(t *testing.T) {
	runScenarios(t, "explain", func(t *testing.T, s *scenario) {
		o := s.objects(t)
		query := strings.Fields(s.sections["args"])
		last := query[len(query)-1]
		var e Explanation
		switch query[0] {
		case "service":
			e = ExplainService(o, "prod-eu", types.NamespacedName{Namespace: query[1], Name: last})
		case "loadbalancer":
			e = ExplainLoadBalancer(o, types.NamespacedName{Namespace: query[1], Name: last}, nil)
		case "ingress":
			e = ExplainIngress(o, "prod-eu", types.NamespacedName{Namespace: query[1], Name: last})
		case "route":
			e = ExplainRoute(o, types.NamespacedName{Namespace: query[1], Name: last})
		case "hostname":
			e = ExplainHostname(o, last)
		case "node":
			e = ExplainNode(o, "prod-eu", last)
		case "address":
			a, err := ParseAddress(last)
			if err != nil {
				t.Fatal(err)
			}
			e = ExplainAddress(o, a)
		case "proxy":
			e = ExplainProxy(o, last)
		default:
			t.Fatalf("unknown kind %s", query[0])
		}
		var b bytes.Buffer
		if err := e.WriteText(&b); err != nil {
			t.Fatal(err)
		}
		s.check(t, b.String())
		checkExplanation(t, e)
	})
}

// The "args" section is "node NAME" or "target GROUP [NAME]" in namespace prod-eu. If there is a
// "progress" section, the test applies it after planning and prints the drain's progress instead of
// the plan.
func TestDrain(t *testing.T) {
	runScenarios(t, "drain", func(t *testing.T, s *scenario) {
		o := s.objects(t)
		query := strings.Fields(s.sections["args"])
		targets := Targets{Namespace: "prod-eu", Node: query[1]}
		if query[0] == "target" {
			targets = Targets{Namespace: "prod-eu", Group: query[1], Target: strings.Join(query[2:], " ")}
		}
		var b bytes.Buffer
		d, err := PlanDrain(o, targets)
		if err != nil {
			fmt.Fprintln(&b, err)
		} else {
			if _, ok := s.sections["progress"]; ok {
				d.UpdateProgress(s.objects(t, "progress"))
			} else {
				d.RejectIfUnsafe()
			}
			if err := d.WriteText(&b); err != nil {
				t.Fatal(err)
			}
		}
		s.check(t, b.String())
	})
}

// The "facts" section of each txtar file sets the fields of Facts that are not derived from
// Kubernetes objects.
func TestCheck(t *testing.T) {
	runScenarios(t, "check", func(t *testing.T, s *scenario) {
		f := &Facts{Objects: s.objects(t), Version: "v1", Server: Server{Version: "v1.37.0", Major: 1, Minor: 37}}
		if err := yaml.UnmarshalStrict([]byte(s.sections["facts"]), f); err != nil {
			t.Fatal(err)
		}
		r := Diagnose(f)
		var b bytes.Buffer
		if err := r.WriteText(&b); err != nil {
			t.Fatal(err)
		}
		s.check(t, b.String())
		for _, c := range r.Checks {
			if c.State.isFailing() && c.Fix == "" {
				t.Errorf("%s %s is %s but has no suggested fix", c.Area, c.Object, c.State)
			}
		}
	})
}

func checkExplanation(t *testing.T, e Explanation) {
	t.Helper()
	fixes := 0
	for _, r := range e.Stages {
		if r.Fix != "" {
			fixes++
		}
	}
	switch first := e.FirstFailure(); {
	case (first == nil) != e.Served:
		t.Errorf("Served = %t, but the first failing stage is %v", e.Served, first)
	case first == nil && fixes > 0, first != nil && fixes > 1:
		t.Errorf("got %d fixes, want one only on the first failing stage", fixes)
	case first != nil && first.State == Broken && first.Fix == "":
		t.Errorf("stage %s is broken but has no suggested fix", first.Name)
	}
	for _, form := range []string{"json", "yaml"} {
		var b bytes.Buffer
		if err := WriteAs(&b, form, e); err != nil {
			t.Error(err)
		}
		var back Explanation
		if err := yaml.Unmarshal(b.Bytes(), &back); err != nil || len(back.Stages) != len(e.Stages) || back.Served != e.Served {
			t.Errorf("as %s: %v", form, err)
		}
	}
}

func TestStatus(t *testing.T) {
	runScenarios(t, "status", func(t *testing.T, s *scenario) {
		v := Summarize(s.objects(t))
		var b bytes.Buffer
		if err := v.WriteText(&b, now(), Wide); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "healthy: %t\n", v.Healthy)
		s.check(t, b.String())
	})
}
