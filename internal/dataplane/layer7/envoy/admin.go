package envoy

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// admin reads Envoy's statistics. It implements prometheus.Collector.
type admin struct {
	client   http.Client
	requests *prometheus.Desc
}

func newAdmin(socket string) *admin {
	return &admin{
		client: http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "unix", socket)
			},
		}},
		requests: prometheus.NewDesc("fairlead_proxy_http_requests_total",
			"HTTP requests for a tenant's backends, by class of status code.", []string{"tenant", "code"}, nil),
	}
}

// stats returns the counters and gauges whose names match the regular expression.
func (a *admin) stats(ctx context.Context, filter string) (map[string]float64, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://envoy/stats?filter="+url.QueryEscape(filter), nil)
	if err != nil {
		return nil, err
	}
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("failed to read Envoy's statistics: %s", response.Status)
	}
	stats := map[string]float64{}
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), ": ")
		if value, err := strconv.ParseFloat(text, 64); err == nil {
			stats[name] = value
		}
	}
	return stats, lines.Err()
}

// listening reports whether all listeners accept connections. Envoy acknowledges them before that.
func (a *admin) listening(ctx context.Context) (bool, error) {
	stats, err := a.stats(ctx, "^listener_manager")
	return stats["listener_manager.workers_started"] == 1 && stats["listener_manager.total_listeners_warming"] == 0, err
}

func (a *admin) Describe(out chan<- *prometheus.Desc) { out <- a.requests }

// Collect exports nothing while Envoy is unreachable, so that the other metrics stay available.
func (a *admin) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	stats, _ := a.stats(ctx, `^cluster\.[^.]*\.upstream_rq_[1-5]xx$`)
	for name, value := range stats {
		if tenant, code, ok := strings.Cut(strings.TrimPrefix(name, "cluster."), ".upstream_rq_"); ok {
			out <- prometheus.MustNewConstMetric(a.requests, prometheus.CounterValue, value, tenant, code)
		}
	}
}
