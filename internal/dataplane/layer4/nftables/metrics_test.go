//go:build e2e

package nftables_test

import (
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestMetricsAreReadFromTheKernel(t *testing.T) {
	w := newTestEnv(t)
	w.dp.Close(w.ctx)
	r := prometheus.NewPedanticRegistry()
	w.options.Registerer = r
	w.start()
	w.serve(8080, 11)
	w.apply(dualStack(lb.UDP, defaultPool, 11)) // This leaves a timeout object, which is not a counter.
	w.apply(dualStack(lb.TCP, defaultPool, 11))
	w.distribution("", vip, 3)
	w.distribution("", vip6, 2)
	w.dial(w.client, "", "198.18.0.1:99")
	expect := func(text string, names ...string) {
		t.Helper()
		if err := testutil.GatherAndCompare(r, strings.NewReader(text), names...); err != nil {
			t.Error(err)
		}
	}
	expect(`
# HELP fairlead_proxy_accepted_connections_total Total number of client connections accepted.
# TYPE fairlead_proxy_accepted_connections_total counter
fairlead_proxy_accepted_connections_total{loadbalancer="web",tenant="acme"} 5
# HELP fairlead_nftables_frontend_connections_total Total number of new connections per frontend, including those rejected because no target was available.
# TYPE fairlead_nftables_frontend_connections_total counter
fairlead_nftables_frontend_connections_total{address="198.18.0.1",loadbalancer="web",port="80",protocol="TCP",tenant="acme"} 3
fairlead_nftables_frontend_connections_total{address="2001:db8::1",loadbalancer="web",port="80",protocol="TCP",tenant="acme"} 2
`, "fairlead_proxy_accepted_connections_total", "fairlead_nftables_frontend_connections_total")
	expect(`
# HELP fairlead_nftables_rejected_packets_total Total number of rejected packets, by reason: no_target (unknown port or no available target), denied (client outside the source ranges), unknown_connection (no conntrack entry).
# TYPE fairlead_nftables_rejected_packets_total counter
fairlead_nftables_rejected_packets_total{reason="unknown_connection"} 0
fairlead_nftables_rejected_packets_total{reason="denied"} 0
fairlead_nftables_rejected_packets_total{reason="no_target"} 1
`, "fairlead_nftables_rejected_packets_total")
	// Changing the hash algorithm replaces the frontend's nftables map element, which resets its
	// counter.
	w.apply(dualStack(lb.TCP, byClient, 11))
	w.distribution("", vip, 1)
	expect(`
# HELP fairlead_proxy_accepted_connections_total Total number of client connections accepted.
# TYPE fairlead_proxy_accepted_connections_total counter
fairlead_proxy_accepted_connections_total{loadbalancer="web",tenant="acme"} 6
`, "fairlead_proxy_accepted_connections_total")
	limited := dualStack(lb.TCP, byClient, 11)
	for _, f := range limited.Tenants["acme"].Frontends {
		f.Sources = []netip.Prefix{netip.MustParsePrefix("10.1.0.3/32"), netip.MustParsePrefix("fd01::/64")}
	}
	w.apply(limited)
	w.distribution("10.1.0.3", vip, 2)
	w.dial(w.client, "10.1.0.2", vip)
	expect(`
# HELP fairlead_proxy_accepted_connections_total Total number of client connections accepted.
# TYPE fairlead_proxy_accepted_connections_total counter
fairlead_proxy_accepted_connections_total{loadbalancer="web",tenant="acme"} 8
`, "fairlead_proxy_accepted_connections_total")
	if problems, err := testutil.GatherAndLint(r); err != nil || len(problems) > 0 {
		t.Error(problems, err)
	}
	w.dp.Close(w.ctx)
	if n, err := testutil.GatherAndCount(r); err != nil || n > 0 {
		t.Errorf("after Close: got %d series and error %v, want none", n, err)
	}
}
