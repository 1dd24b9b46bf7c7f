package translate

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "rewrite the expected text of testdata/*.txtar")

// TestScenarios runs the sections of each txtar file in order. "set" adds or updates objects,
// "delete" removes them (kind namespace/name), and "names" replaces the DNS results. "want" holds
// the expected configuration and changes for a proxy in pool edge and zone east.
func TestScenarios(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			head, parts := parseScenario(string(text))
			b := New(Options{ProxyPool: "edge", Zone: "east"})
			h := hub{}
			var names map[string][]netip.Addr
			served := b.Config()
			for i, p := range parts {
				switch p.name {
				case "set":
					for _, o := range parseObjects(t, p.text) {
						h[keyOf(o)] = o
						b.Set(o)
					}
				case "delete":
					for _, line := range strings.Split(strings.TrimSpace(p.text), "\n") {
						o := parseName(t, line)
						delete(h, keyOf(o))
						b.Delete(o)
					}
				case "names":
					names = parseNames(t, p.text)
					b.SetNames(names)
				case "want":
					next := b.Config()
					got := formatConfig(next, lb.Diff(served, next)) + formatNames(b.Names())
					if got != p.text && !*update {
						t.Errorf("part %d: got\n%s\nwant\n%s", i, got, p.text)
					}
					parts[i].text = got
					objects := h.objects(slices.Sorted(maps.Keys(h)))
					objects.Names = names
					whole := Build(objects, Options{ProxyPool: "edge", Zone: "east"})
					if c := lb.Diff(next, whole); !c.Empty() {
						t.Errorf("part %d: the full build differs: %+v", i, c)
					}
					served = next
				default:
					t.Fatalf("part %q is unknown", p.name)
				}
			}
			if *update {
				if err := os.WriteFile(file, []byte(formatScenario(head, parts)), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

type part struct{ name, text string }

// parseScenario parses the txtar format. Section names may repeat.
func parseScenario(text string) (head string, parts []part) {
	for _, line := range strings.SplitAfter(text, "\n") {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "-- "); ok && strings.HasSuffix(name, " --") {
			parts = append(parts, part{name: strings.TrimSuffix(name, " --")})
			continue
		}
		if len(parts) == 0 {
			head += line
		} else {
			parts[len(parts)-1].text += line
		}
	}
	return head, parts
}

func formatScenario(head string, parts []part) string {
	var b strings.Builder
	b.WriteString(head)
	for _, p := range parts {
		fmt.Fprintf(&b, "-- %s --\n%s", p.name, p.text)
	}
	return b.String()
}

func newObject(t *testing.T, kind string) metav1.Object {
	switch kind {
	case "LoadBalancer":
		return &clusterv1.LoadBalancer{}
	case "TargetGroup":
		return &v1alpha1.TargetGroup{}
	case "LoadBalancerClass":
		return &v1alpha1.LoadBalancerClass{}
	case "Address":
		return &v1alpha1.Address{}
	case "Tenant":
		return &v1alpha1.Tenant{}
	}
	t.Fatalf("kind %q is unknown", kind)
	return nil
}

func parseObjects(t *testing.T, text string) []metav1.Object {
	var out []metav1.Object
	for _, doc := range strings.Split(text, "\n---\n") {
		var m metav1.TypeMeta
		if err := yaml.Unmarshal([]byte(doc), &m); err != nil {
			t.Fatalf("%v in\n%s", err, doc)
		}
		o := newObject(t, m.Kind)
		if err := yaml.UnmarshalStrict([]byte(doc), o); err != nil {
			t.Fatalf("%v in\n%s", err, doc)
		}
		out = append(out, o)
	}
	return out
}

// parseNames reads a line for each name: the name, then its addresses.
func parseNames(t *testing.T, text string) map[string][]netip.Addr {
	out := map[string][]netip.Addr{}
	for _, line := range strings.Split(strings.TrimSpace(text), "\n") {
		words := strings.Fields(line)
		for _, w := range words[1:] {
			a, err := netip.ParseAddr(w)
			if err != nil {
				t.Fatal(err)
			}
			out[words[0]] = append(out[words[0]], a)
		}
	}
	return out
}

func formatNames(names map[lb.TenantID][]string) string {
	out := ""
	for _, tenant := range slices.Sorted(maps.Keys(names)) {
		out += fmt.Sprintf("DNS names of %s: %s\n", tenant, strings.Join(names[tenant], ", "))
	}
	return out
}

func parseName(t *testing.T, line string) metav1.Object {
	kind, name, _ := strings.Cut(line, " ")
	o := newObject(t, kind)
	if namespace, n, ok := strings.Cut(name, "/"); ok {
		o.SetNamespace(namespace)
		name = n
	}
	o.SetName(name)
	return o
}

func formatConfig(p *lb.Config, c lb.Changes) string {
	var b strings.Builder
	for _, id := range slices.Sorted(maps.Keys(p.Tenants)) {
		s := p.Tenants[id]
		fmt.Fprintf(&b, "tenant %s\n", id)
		for _, f := range s.Frontends {
			fmt.Fprintf(&b, "  frontend %s of %s to %s%s\n", f.ID.Socket(), f.ID.LoadBalancer, cmp.Or(f.Pool, "backends"), formatFrontend(f))
		}
		for _, id := range slices.Sorted(maps.Keys(s.Pools)) {
			p := s.Pools[id]
			fmt.Fprintf(&b, "  pool %s: port %d of %s, hash %s, check %s every %s, fail open %v, drain %s%s\n",
				p.ID, p.Port, p.Group, p.Hash, p.Check, p.Check.Interval, p.FailOpen, p.DrainTimeout, formatPool(p))
		}
		for _, id := range slices.Sorted(maps.Keys(s.Groups)) {
			fmt.Fprintf(&b, "  group %s\n", id)
			for _, m := range s.Groups[id].Targets {
				fmt.Fprintf(&b, "    %s\n", formatTarget(&m))
			}
		}
		for _, a := range s.Unresolved {
			fmt.Fprintf(&b, "  unresolved %s (%s of %s), for %s: %d used, %d disallowed, %d over limit\n", a.Target, a.UID, a.TargetGroup, a.Name, a.Used, a.Disallowed, a.OverLimit)
		}
		for _, p := range s.Problems {
			fmt.Fprintf(&b, "  problem %s\n", formatProblem(p))
		}
		for _, p := range s.Rejected {
			fmt.Fprintf(&b, "  proxy problem %s\n", formatProblem(p))
		}
	}
	if len(p.Tenants) == 0 {
		b.WriteString("nothing is served\n")
	}
	for _, x := range c.Listeners {
		fmt.Fprintf(&b, "changed: %s listener %s\n", verb(x.Old, x.New), x.Socket)
	}
	for _, x := range c.Frontends {
		fmt.Fprintf(&b, "changed: %s frontend %s %s\n", verb(x.Old, x.New), x.ID.LoadBalancer, x.ID.Socket())
	}
	for _, x := range c.Pools {
		fmt.Fprintf(&b, "changed: %s pool %s\n", verb(x.Old, x.New), x.ID)
	}
	for _, x := range c.Groups {
		for _, m := range x.Targets {
			fmt.Fprintf(&b, "changed: %s target %s of %s\n", verb(m.Old, m.New), m.Key.Address, x.ID)
		}
	}
	return b.String()
}

func verb[T any](old, next *T) string {
	switch {
	case old == nil:
		return "added"
	case next == nil:
		return "removed"
	}
	return "updated"
}

func formatNonZero(text string, d time.Duration) string {
	if d == 0 {
		return ""
	}
	return text + d.String()
}

func formatFrontend(f *lb.Frontend) string {
	out := formatNonZero(", idle timeout ", f.IdleTimeout)
	for _, s := range f.Split {
		out += fmt.Sprintf("\n    %s with weight %d, priority %d", s.Backend.Pool, s.Weight, s.Priority)
	}
	if len(f.Sources) > 0 {
		out += fmt.Sprintf(", for %v", f.Sources)
	}
	if f.ProxyProtocol != 0 {
		out += fmt.Sprintf(", PROXY v%d", f.ProxyProtocol)
	}
	if f.AssignAddress {
		out += ", assigned"
	}
	return out
}

func formatPool(p *lb.Pool) string {
	out := ""
	if p.Check.ProxyProtocol != 0 {
		out += fmt.Sprintf(", checked with PROXY v%d", p.Check.ProxyProtocol)
	}
	if p.Zone != "" {
		out += ", zone " + p.Zone
	}
	if p.PreserveSourceIP {
		out += ", source IP preserved"
	}
	return out
}

func formatTarget(m *lb.Target) string {
	out := fmt.Sprintf("%s %s (%s of %s) weight %d", m.Address, m.Name, m.UID, m.TargetGroup, m.Weight)
	if m.Draining {
		out += ", draining"
		if m.DrainTimeout != lb.DrainUnset {
			out += " for " + m.DrainTimeout.String()
		}
	}
	if m.Zone != "" {
		out += ", zone " + m.Zone
	}
	if !m.Ready {
		out += ", not ready"
	}
	return out
}

func formatProblem(p lb.Problem) string {
	port := ""
	if p.Object.Port != 0 {
		port = fmt.Sprintf(" port %s/%d", p.Object.Protocol, p.Object.Port)
	}
	return fmt.Sprintf("%s %s%s %s: %s %s: %s", p.Object.Kind, p.Object.Name, port, p.Effect, p.Reason, p.Field, p.Message)
}
