//go:build long

package install_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"sigs.k8s.io/yaml"
)

// alerts is the schema of config/prometheus/rules.yaml.
type alerts struct {
	Groups []struct {
		Name  string
		Rules []struct {
			Alert, Expr string
			For         string
			Annotations map[string]string
		}
	}
}

// dashboard holds the fields of a Grafana dashboard that the test reads.
type dashboard struct {
	Title      string
	Templating struct {
		List []struct{ Name, Type, Query string }
	}
	Panels []panel
}

type panel struct {
	Title, Type string
	Targets     []struct{ Expr string }
	Panels      []panel
}

// testQueries checks that dashboard and alert queries use only existing metrics and labels.
func testQueries(t *testing.T, exported exposition) {
	of := labelsOf(t, exported)
	for where, expression := range queries(t) {
		q, err := parseQuery(expression)
		if err == nil {
			err = q.check(of)
		}
		if err != nil {
			t.Errorf("%s: %s: %v", where, expression, err)
		}
	}
}

// labelsOf returns a function that looks up the label names of a scraped or registered metric.
func labelsOf(t *testing.T, exported exposition) func(sample string) (map[string]bool, bool) {
	t.Helper()
	known := registeredMetrics(t)
	return func(sample string) (map[string]bool, bool) {
		if sample == "up" { // Prometheus generates this metric itself.
			return map[string]bool{}, true
		}
		labels, ok := exported.labels(sample)
		if m, too := known[sample]; too && exported[sample].GetType() != dto.MetricType_HISTOGRAM {
			ok = true
			for _, l := range m.labels {
				labels[l] = true
			}
		}
		if names, isTraffic := trafficLabels()[sample]; isTraffic {
			ok = true
			for _, name := range names {
				labels[name] = true
			}
		}
		return labels, ok
	}
}

// trafficLabels returns the labels of the series in docs/reference/traffic.md. An agent exports most of
// them only in a real cluster, where TestTenantTraffic queries them.
func trafficLabels() map[string][]string {
	return map[string][]string{
		"fairlead_http_requests_total":                  {"kind", "namespace", "name", "code"},
		"fairlead_http_request_duration_seconds_bucket": {"kind", "namespace", "name", "le"},
		"fairlead_http_backend_errors_total":            {"kind", "namespace", "name"},
		"fairlead_http_bytes_total":                     {"kind", "namespace", "name", "direction"},
		"fairlead_connections_total":                    {"kind", "namespace", "name"},
		"fairlead_connections_rejected_total":           {"kind", "namespace", "name"},
		"fairlead_network_bytes_total":                  {"kind", "namespace", "name", "direction"},
		"fairlead_network_packets_total":                {"kind", "namespace", "name", "direction"},
		"fairlead_traffic_up":                           nil,
		"fairlead_traffic_missing_proxies":              nil,
		"fairlead_traffic_overflow_objects":             nil,
	}
}

// queries returns all PromQL expressions, keyed by the alert, panel or variable that uses them.
func queries(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	a := alerts{}
	if err := yaml.UnmarshalStrict(readFile(t, "config/prometheus/rules.yaml"), &a); err != nil {
		t.Fatal(err)
	}
	for _, g := range a.Groups {
		for _, r := range g.Rules {
			all["alert "+r.Alert] = r.Expr
			if r.Annotations["summary"] == "" || r.Annotations["description"] == "" {
				t.Errorf("alert %s lacks a summary or description", r.Alert)
			}
		}
	}
	maps.Copy(all, dashboardQueries(t, "config/dashboard/fairlead.json"))
	maps.Copy(all, dashboardQueries(t, "config/dashboard/traffic.json"))
	if len(all) < 20 {
		t.Fatalf("found %d queries, want at least 20", len(all))
	}
	return all
}

func dashboardQueries(t *testing.T, file string) map[string]string {
	t.Helper()
	all := map[string]string{}
	d := dashboard{}
	if err := json.Unmarshal(readFile(t, file), &d); err != nil {
		t.Fatal(err)
	}
	var each func([]panel)
	each = func(panels []panel) {
		for _, p := range panels {
			if p.Type != "row" && len(p.Targets) == 0 {
				t.Errorf("panel %q has no queries", p.Title)
			}
			for _, target := range p.Targets {
				all["panel "+p.Title+": "+target.Expr] = variables.ReplaceAllString(target.Expr, "x")
			}
			each(p.Panels)
		}
	}
	each(d.Panels)
	for _, v := range d.Templating.List {
		if v.Type == "query" {
			// Rewrite label_values(SELECTOR, LABEL) as a query that groups by LABEL.
			m := labelValues.FindStringSubmatch(v.Query)
			if m == nil {
				t.Errorf("variable %s: unsupported query %s", v.Name, v.Query)
				continue
			}
			series := eitherMetric.ReplaceAllString(m[1], "${1}{${3}} or ${2}{${3}}")
			all["variable "+v.Name] = "sum by (" + m[2] + ") (" + series + ")"
		}
	}
	return all
}

var (
	variables   = regexp.MustCompile(`\$\{?\w+\}?`)
	labelValues = regexp.MustCompile(`^label_values\((.+),\s*(\w+)\)$`)
	// eitherMetric matches a selector for two metrics, which parseQuery does not understand.
	eitherMetric = regexp.MustCompile(`^\{__name__=~"(\w+)\|(\w+)",? ?(.*)\}$`)
)

// testDocumented compares the table in the metrics reference with the exported metrics. With
// -update, it rewrites the table.
func testDocumented(t *testing.T, exported exposition, of map[string]string) {
	all := registeredMetrics(t)
	for name, family := range exported {
		if _, known := all[name]; known || !strings.HasPrefix(name, "fairlead_") {
			continue
		}
		if _, isTraffic := trafficLabels()[name]; isTraffic {
			continue
		}
		m := metric{help: family.GetHelp(), component: of[name]}
		for _, l := range family.GetMetric()[0].Label {
			m.labels = append(m.labels, l.GetName())
		}
		all[name] = m
	}
	table := "| Metric | Labels | Component | Description |\n| --- | --- | --- | --- |\n"
	for _, name := range slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(strings.Compare(all[a].component, all[b].component), strings.Compare(a, b))
	}) {
		m := all[name]
		slices.Sort(m.labels)
		table += fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, strings.Join(m.labels, ", "), m.component, m.help)
	}
	const page, begin, end = "docs/reference/metrics.md", "<!-- begin of the table -->\n", "<!-- end of the table -->\n"
	head, rest, ok := strings.Cut(string(readFile(t, page)), begin)
	old, tail, both := strings.Cut(rest, end)
	if !ok || !both {
		t.Fatalf("%s lacks the table markers", page)
	}
	if *update {
		if err := os.WriteFile(filepath.Join(root, page), []byte(head+begin+table+end+tail), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if old != table {
		t.Errorf("%s is out of date; run go test -tags long ./test/simulated/install -update. Want:\n%s", page, table)
	}
}

var update = flag.Bool("update", false, "regenerate the table in docs/reference/metrics.md")

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}
