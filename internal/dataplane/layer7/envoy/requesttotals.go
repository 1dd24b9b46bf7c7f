package envoy

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// requestTotals is a prometheus.Collector. It adds up differences, because a plain sum would fall when one
// of two Envoys exits.
type requestTotals struct {
	server *Server
	desc   *prometheus.Desc

	mu sync.Mutex
	// previous holds the last statistics by admin socket.
	previous map[string]map[string]float64
	totals   map[requestLabels]float64
}

type requestLabels struct{ tenant, code string }

func newRequestTotals(s *Server) *requestTotals {
	return &requestTotals{
		server: s,
		desc: prometheus.NewDesc("fairlead_proxy_http_requests_total",
			"HTTP requests for a tenant's backends, by class of status code.", []string{"tenant", "code"}, nil),
		totals: map[requestLabels]float64{},
	}
}

func (r *requestTotals) Describe(out chan<- *prometheus.Desc) { out <- r.desc }

// Collect exports nothing while Envoy is unreachable, so that the other metrics stay available.
func (r *requestTotals) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	r.mu.Lock()
	defer r.mu.Unlock()

	current := map[string]map[string]float64{}
	err := r.server.eachEnvoy(func(a *admin) (err error) {
		current[a.socket], err = a.counters(ctx, `^cluster\.(extra\.\d+\.)?[^.]*\.upstream_rq_[1-5]xx$`)
		return err
	})
	if err != nil {
		return
	}

	r.update(current)
	for labels, total := range r.totals {
		out <- prometheus.MustNewConstMetric(r.desc, prometheus.CounterValue, total, labels.tenant, labels.code)
	}
}

func (r *requestTotals) update(current map[string]map[string]float64) {
	present := map[requestLabels]bool{}
	for socket, stats := range current {
		for name, value := range stats {
			prefix, code, ok := strings.Cut(name, ".upstream_rq_")
			if !ok {
				continue
			}
			if before := r.previous[socket][name]; before <= value {
				value -= before
			}
			labels := requestLabels{tenant: prefix[strings.LastIndex(prefix, ".")+1:], code: code} // See clusterStatName.
			r.totals[labels] += value
			present[labels] = true
		}
	}
	maps.DeleteFunc(r.totals, func(labels requestLabels, _ float64) bool { return !present[labels] })
	r.previous = current
}
