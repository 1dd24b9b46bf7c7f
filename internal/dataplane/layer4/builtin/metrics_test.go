package builtin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

func TestSeriesAreDeletedAfterLastConnection(t *testing.T) {
	web, _, _ := tcpService(t)
	registry := prometheus.NewRegistry()
	p := start(t, Options{Registerer: registry})
	p.apply(web)
	c := mustConnect(t, web.address)
	want := func(when string, lines ...string) {
		t.Helper()
		got := series(t, registry)
		if strings.Join(got, "\n") != strings.Join(lines, "\n") {
			t.Errorf("%s:\n%s\nwant\n%s", when, strings.Join(got, "\n"), strings.Join(lines, "\n"))
		}
	}
	open := `open_connections tenant=tenant`
	connects := fmt.Sprintf("connect_attempts_total result=ok target=%s tenant=tenant 1", c.name)
	want("with one connection", `accepted_connections_total loadbalancer=web tenant=tenant 1`, connects, "listeners 1", open+" 1")

	p.apply() // The frontend's metrics must still be exported while the connection is open.
	poll.True(t, testTimeout, "the listener is closed", func() bool { return counter(t, p.metrics.listeners) == 0 })
	want("without the frontend", `accepted_connections_total loadbalancer=web tenant=tenant 1`, connects, open+" 1")

	c.Close()
	poll.True(t, testTimeout, "the connection ends", func() bool { return len(p.Observe().Closing) == 0 })
	p.apply()
	want("after its last connection")
}

// series returns the nonzero series in registry, without the fairlead_proxy_ prefix.
func series(t *testing.T, registry *prometheus.Registry) []string {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, f := range families {
		for _, m := range f.Metric {
			line := strings.TrimPrefix(f.GetName(), "fairlead_proxy_")
			for _, l := range m.Label {
				line += fmt.Sprintf(" %s=%s", l.GetName(), l.GetValue())
			}
			if v := m.GetCounter().GetValue() + m.GetGauge().GetValue(); v != 0 {
				out = append(out, fmt.Sprintf("%s %v", line, v))
			}
		}
	}
	slices.Sort(out)
	return out
}

func TestTenantSeriesAreDeletedWithLastLoadBalancer(t *testing.T) {
	registry := prometheus.NewRegistry()
	p := start(t, Options{Registerer: registry})
	addr, port := addrPort("127.0.0.1", freePort(t, "127.0.0.1")), freePort(t, "127.0.1.1")
	web := service{name: "web", address: addr, port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1"), targetAt("m2", "127.0.1.2")}}
	p.apply(web)
	for range 2 { // No target is listening yet.
		if c, err := connect(addr); err == nil {
			c.Close()
			t.Fatal("connect succeeded with no running target")
		}
	}
	listen(t, "m1", addrPort("127.0.1.1", port))
	mustConnect(t, addr).Close()
	if got := strings.Join(series(t, registry), "\n"); !strings.Contains(got, "rejected_connections_total") || !strings.Contains(got, "connect_retries_total") {
		t.Fatalf("want series for rejected connections and retries, got:\n%s", got)
	}
	p.apply()
	poll.True(t, testTimeout, "all series of the tenant are deleted", func() bool {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		p.apply() // Apply prunes targets that have finished draining.
		return !slices.ContainsFunc(families, func(f *dto.MetricFamily) bool {
			return slices.ContainsFunc(f.Metric, func(m *dto.Metric) bool {
				return slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == "tenant" })
			})
		})
	})
}
