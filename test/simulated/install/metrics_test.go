//go:build long

package install_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/announce"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	httpbuiltin "fairlead.dev/fairlead/internal/dataplane/layer7/builtin"
	"fairlead.dev/fairlead/internal/manager/controller/loadbalancer"
	"fairlead.dev/fairlead/internal/manager/controller/proxyhealth"
	"fairlead.dev/fairlead/internal/manager/controller/tunnel"
	"fairlead.dev/fairlead/internal/proxy"
	"fairlead.dev/fairlead/internal/proxy/certificates"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"fairlead.dev/fairlead/internal/proxy/resolve"
	"fairlead.dev/fairlead/internal/tunnel/connector"
	tunnelserver "fairlead.dev/fairlead/internal/tunnel/server"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// exposition holds scraped metric families by name.
type exposition map[string]*dto.MetricFamily

// add merges one scrape into e and returns the names of its metric families.
func (e exposition) add(t *testing.T, text []byte) (names []string) {
	t.Helper()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	for name, f := range families {
		names = append(names, name)
		if known := e[name]; known != nil {
			known.Metric = append(known.Metric, f.Metric...)
		} else {
			e[name] = f
		}
	}
	return names
}

// value sums the series that match name and labels. For a histogram, it sums the sample counts.
func (e exposition) value(name string, labels map[string]string) (sum float64) {
	family, _ := e.family(name)
	if family == nil {
		return 0
	}
next:
	for _, m := range family.Metric {
		has := map[string]string{}
		for _, l := range m.Label {
			has[l.GetName()] = l.GetValue()
		}
		for k, v := range labels {
			if has[k] != v {
				continue next
			}
		}
		sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
	}
	return sum
}

// family returns the family of a series name and whether the series is a histogram bucket.
func (e exposition) family(sample string) (f *dto.MetricFamily, bucket bool) {
	f = e[sample]
	if f != nil && f.GetType() != dto.MetricType_HISTOGRAM {
		return f, false
	}
	for _, end := range []string{"_bucket", "_sum", "_count"} {
		if name, ok := strings.CutSuffix(sample, end); ok && e[name].GetType() == dto.MetricType_HISTOGRAM {
			return e[name], end == "_bucket"
		}
	}
	return nil, false
}

// labels returns the label names of a series and whether the series was scraped.
func (e exposition) labels(sample string) (map[string]bool, bool) {
	f, bucket := e.family(sample)
	labels := map[string]bool{}
	if bucket {
		labels["le"] = true
	}
	for _, m := range f.GetMetric() {
		for _, l := range m.Label {
			labels[l.GetName()] = true
		}
	}
	return labels, f != nil
}

type metric struct {
	labels    []string
	help      string
	component string
}

// registeredMetrics returns the metrics that components register. A scrape misses some of them,
// because vectors appear only after first use and a proxy runs only one data plane.
func registeredMetrics(t *testing.T) map[string]metric {
	t.Helper()
	log, all := slog.New(slog.DiscardHandler), map[string]metric{}
	loadbalancer.NewMetrics(registrar{"manager", all})
	registrar{"manager", all}.MustRegister(proxyhealth.NewCollector(nil), tunnel.NewMetric())
	proxy.NewMetrics(registrar{"proxy", all})
	monitor.New(monitor.Options{Registry: registrar{"proxy", all}})
	announce.NewMetrics(registrar{"proxy", all})
	certificates.NewExpiryMetrics(registrar{"proxy", all})
	if _, err := httpbuiltin.New(httpbuiltin.Options{Registerer: registrar{"proxy, builtin or Envoy", all}}); err != nil {
		t.Fatal(err)
	}
	registrar{"proxy", all}.MustRegister(dataplane.NewUsageCollector(nil), dataplane.NewBufferCollector(nil))
	tunnelserver.New(tunnelserver.Options{Logger: log, Registerer: registrar{"proxy", all}})
	tenantEnd, err := connector.New(connector.Options{Logger: log, Registerer: registrar{"connector", all}})
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = tenantEnd.Run(t.Context()) }()
	checker := health.New(health.Options{Logger: log, Registerer: registrar{"proxy", all}})
	checker.Close()
	names := resolve.New(resolve.Options{Logger: log, Registerer: registrar{"proxy", all}})
	names.Close()
	builtin.New(builtin.Options{Logger: log, Registerer: registrar{"proxy, builtin", all}})
	if _, err := nftables.New(nftables.Options{Logger: log, Registerer: registrar{"proxy, nftables", all}}); err != nil {
		t.Fatal(err)
	}
	return all
}

// registrar is a prometheus.Registerer that records a component's metric descriptors.
type registrar struct {
	component string
	all       map[string]metric
}

var descriptor = regexp.MustCompile(`fqName: "([^"]+)", help: ("(?:[^"\\]|\\.)*"), .*constLabels: \{.*\}, variableLabels: \{(.*)\}\}$`)

// Register records the collector's descriptors.
func (r registrar) Register(c prometheus.Collector) error {
	described := make(chan *prometheus.Desc)
	go func() {
		c.Describe(described)
		close(described)
	}()
	for d := range described {
		m := descriptor.FindStringSubmatch(d.String())
		if m == nil {
			return fmt.Errorf("cannot parse metric descriptor %s", d)
		}
		help, err := strconv.Unquote(m[2])
		if err != nil {
			return fmt.Errorf("parsing the help text of %s: %w", m[1], err)
		}
		known := metric{help: help, component: r.component}
		if m[3] != "" {
			known.labels = strings.Split(m[3], ",")
		}
		if both, ok := r.all[m[1]]; ok {
			known.component, known.help = "proxy", both.help // Both data planes export this metric.
		}
		r.all[m[1]] = known
	}
	return nil
}

// MustRegister registers each collector and panics on error.
func (r registrar) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// Unregister does nothing.
func (r registrar) Unregister(prometheus.Collector) bool { return false }
