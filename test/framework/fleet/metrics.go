package fleet

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/test/framework/loopback"
)

// sample is one line of a Prometheus text exposition.
type sample struct {
	labels map[string]string
	value  float64
}

var label = regexp.MustCompile(`([a-zA-Z_][a-zA-Z0-9_]*)="((?:[^"\\]|\\.)*)"`)

// client returns an HTTP client that dials from the proxy's network namespace.
func (p *Proxy) client() *http.Client {
	if p.host == nil {
		return http.DefaultClient
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return p.host.Dial(ctx, net.Dialer{}, network, address)
	}
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

// metric scrapes the proxy and returns the samples of one metric.
func (p *Proxy) metric(ctx context.Context, name string) ([]sample, error) {
	return p.scrape(ctx, p.client(), p.Metrics, name)
}

// SumMetric scrapes the agent and returns the sum of all series of one metric.
func (t *Tenant) SumMetric(ctx context.Context, name string) (float64, error) {
	address := netip.AddrPortFrom(t.Agent.Debug.Addr(), loopback.Port(metricsPort))
	samples, err := t.Agent.scrape(ctx, http.DefaultClient, address, name)
	sum := 0.0
	for _, s := range samples {
		sum += s.value
	}
	return sum, err
}

func (p *Component) scrape(ctx context.Context, client *http.Client, address netip.AddrPort, name string) ([]sample, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address.String()+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("reading the metrics of %s: %w", p.Name, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("reading the metrics of %s: %s", p.Name, resp.Status)
	}
	samples := []sample{}
	for lines := bufio.NewScanner(resp.Body); ; {
		if !lines.Scan() {
			return samples, lines.Err()
		}
		rest, ours := strings.CutPrefix(lines.Text(), name)
		if !ours || rest == "" || rest[0] != '{' && rest[0] != ' ' {
			continue
		}
		value, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64)
		if err != nil {
			return nil, fmt.Errorf("reading the metrics of %s: %w", p.Name, err)
		}
		s := sample{map[string]string{}, value}
		for _, l := range label.FindAllStringSubmatch(rest, -1) {
			s.labels[l[1]] = l[2]
		}
		samples = append(samples, s)
	}
}

// ConnectAttempts returns how often the proxy has tried to connect to a tenant's target, excluding
// health checks.
func (p *Proxy) ConnectAttempts(ctx context.Context, tenant, target string) (float64, error) {
	samples, err := p.metric(ctx, "fairlead_proxy_connect_attempts_total")
	if err != nil {
		return 0, err
	}
	sum := 0.0
	for _, s := range samples {
		if s.labels["tenant"] == tenant && s.labels["target"] == target {
			sum += s.value
		}
	}
	return sum, nil
}

// TenantConnections returns how many connections count toward a tenant's limit on the proxy.
func (p *Proxy) TenantConnections(ctx context.Context, tenant string) (int, error) {
	samples, err := p.metric(ctx, "fairlead_proxy_tenant_connections")
	for _, s := range samples {
		if s.labels["tenant"] == tenant {
			return int(s.value), nil
		}
	}
	return 0, err
}
