package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/test/framework/stats"
)

// handwritten is a static Envoy configuration with one host. Its parameters are the port, the access
// log, the hostname and the endpoints.
const handwritten = `static_resources:
  listeners:
  - address: {socket_address: {address: 127.0.0.1, port_value: %d}}
    filter_chains:
    - filters:
      - name: http
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: http
          use_remote_address: true
          normalize_path: true
          merge_slashes: true
          access_log: [%s]
          route_config:
            virtual_hosts: [{name: web, domains: [%s], routes: [{match: {prefix: /}, route: {cluster: web}}]}]
          http_filters: [{name: router, typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}}]
  clusters:
  - {name: web, load_assignment: {cluster_name: web, endpoints: [{lb_endpoints: [%s]}]}}
`

// defaultAccessLog writes Envoy's default format.
const defaultAccessLog = `{name: stdout, typed_config: {"@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog}}`

var wrkRate = regexp.MustCompile(`Requests/sec:\s+(\S+)`)

// rate returns the requests per second of 32 keep-alive connections during one second.
func (b *bench) rate(url, host string) float64 {
	out := b.output("wrk", "-t1", "-c32", "-d1s", "-H", "Host: "+host, url)
	match := wrkRate.FindStringSubmatch(out)
	if match == nil || strings.Contains(out, "Non-2xx") || strings.Contains(out, "Socket errors") {
		must(fmt.Errorf("requests to %s failed: %s", url, out))
	}
	return value(strconv.ParseFloat(match[1], 64))
}

func (b *bench) throughput() {
	b.start("throughput", "builtin", "nginx")
	b.startBackend(1)
	host, address, endpoints := hostname("shop"), b.address(), ""
	must(b.applyIngress("shop", "static-0", ""))
	for _, n := range b.tenant.Nodes() {
		endpoints += fmt.Sprintf("{endpoint: {address: {socket_address: {address: %s, port_value: %d}}}},", n.Address, firstNodePort)
	}
	byHand := func(port int, accessLog string) string {
		name := fmt.Sprint("envoy-", port)
		b.startEnvoy(name, b.write(name+".yaml", fmt.Sprintf(handwritten, port, accessLog, host, endpoints)))
		return fmt.Sprintf("http://127.0.0.1:%d/", port)
	}
	proxy := func(i int) string { return fmt.Sprintf("http://%s:%d/", b.Proxies[i].BindAddress(address), httpPort) }
	variants := []struct {
		name, url string
		goal      float64
		rates     []float64
	}{
		{name: "Envoy by hand", url: byHand(9001, "")},
		{name: "Envoy by hand, with its default access log", url: byHand(9002, defaultAccessLog)},
		{name: "Fairlead with Envoy", url: proxy(0), goal: 0.95},
		{name: "Fairlead with Envoy, shared TLS listener", url: fmt.Sprintf("https://%s:%d/", host, httpsPort)},
		{name: "Fairlead with builtin", url: proxy(1)},
		{name: "Fairlead with nginx", url: proxy(2)},
	}
	b.resolve(host, address.String())
	for _, v := range variants {
		b.await(v.url, host)
		b.rate(v.url, host)
	}
	for round := range b.rounds {
		for i := range variants {
			if round%2 == 1 { // Alternating the order cancels a drift in the machine's speed.
				i = len(variants) - 1 - i
			}
			variants[i].rates = append(variants[i].rates, b.rate(variants[i].url, host))
		}
	}
	for i, v := range variants {
		r := row{Name: "requests per second: " + v.name, Result: fmt.Sprintf("%.0f", stats.IntervalOf(v.rates).Median)}
		x := stats.IntervalOf(stats.Ratios(v.rates, variants[0].rates))
		if i > 0 {
			r.Result += fmt.Sprintf("; ratio %.2f (%.2f to %.2f)", x.Median, x.Low, x.High)
		}
		if v.goal > 0 {
			r.Goal, r.Missed = fmt.Sprintf("interval reaches %g", v.goal), x.High < v.goal
		}
		b.add(r)
	}
}

// resolve adds host to /etc/hosts in this program's mount namespace. wrk takes the TLS server name
// from the URL, and has no option to override the address.
func (b *bench) resolve(host, address string) {
	b.output("mount", "--bind", b.write("hosts", "127.0.0.1 localhost\n"+address+" "+host+"\n"), "/etc/hosts")
}
