package main

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// handwritten is a static Envoy configuration with one host, which sends backends the same headers as
// Fairlead. Its parameters are the port, the access log, the hostname and the endpoints.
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
          skip_xff_append: true
          route_config:
            request_headers_to_add:
            - header: {key: x-original-forwarded-for, value: "%%REQ(X-FORWARDED-FOR)%%"}
            - header: {key: x-forwarded-for, value: "%%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%%"}
            - header: {key: x-real-ip, value: "%%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%%"}
            - header: {key: x-forwarded-host, value: "%%REQ(:AUTHORITY)%%"}
            - header: {key: x-forwarded-port, value: "80"}
            - header: {key: x-forwarded-scheme, value: http}
            - header: {key: x-scheme, value: http}
            virtual_hosts: [{name: web, domains: [%s], routes: [{match: {prefix: /}, route: {cluster: web}}]}]
          http_filters: [{name: router, typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}}]
  clusters:
  - {name: web, load_assignment: {cluster_name: web, endpoints: [{lb_endpoints: [%s]}]}}
`

// requestChecks holds the settings of a connection manager that limit slow clients and remove forged headers.
const requestChecks = `
          request_headers_timeout: 10s
          early_header_mutation_extensions:
          - name: forged
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
              mutations:
              - remove_on_match: {key_matcher: {safe_regex: {regex: "forwarded|proxy|ssl.client.*|x.(envoy|original|real|rewrite).*"}}}`

// withFeatures adds retries, statistics for each route, requestChecks and buffer limits to a handwritten
// configuration, with Envoy's usual settings for them. Unlike Fairlead, the result also retries a POST after a
// reset, counts no bytes for each route, and does not limit the length of the path.
func withFeatures(config string) string {
	const bufferLimit = "per_connection_buffer_limit_bytes: 65536"
	const route = `stat_prefix: web, route: {cluster: web, retry_policy: {
              retry_on: "connect-failure,refused-stream,reset", num_retries: 2, retry_host_predicate: [{name: previous,
              typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}}]}}`
	return strings.NewReplacer(
		"route: {cluster: web}", route,
		"stat_prefix: http", "stat_prefix: http"+requestChecks,
		"filter_chains:", bufferLimit+"\n    filter_chains:",
		"load_assignment:", bufferLimit+", load_assignment:",
	).Replace(config)
}

// defaultAccessLog writes Envoy's default format.
const defaultAccessLog = `{name: stdout, typed_config: {"@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog}}`

var (
	wrkResult    = regexp.MustCompile(`(?s)(\d+) requests in.*Requests/sec:\s+(\S+)`)
	h2loadResult = regexp.MustCompile(`(?s)finished in \S+, (\S+) req/s.* (\d+) succeeded, 0 failed, 0 errored.* 0 3xx, 0 4xx, 0 5xx`)
)

type variant struct {
	name, url, host string
	// headers holds lines to send besides Host.
	headers []string
	// http2 requires an HTTPS URL.
	http2 bool
	// process serves the requests. It is nil if its CPU time is not measured.
	process *testkit.Process
	// If proxy is set, its CPU time counts too.
	proxy *testkit.Process
	// ratePerCPU makes rates hold requests per CPU second instead.
	ratePerCPU bool
	// rates holds requests per second. costs holds the CPU time per request in microseconds, which
	// other load on the machine affects less.
	rates, costs []float64
	// If baseline is set, bounds applies to the ratio of the rates.
	baseline *variant
	bounds   report.Bounds
}

func (v *variant) compareWith(baseline *variant, bounds report.Bounds) {
	v.baseline = baseline
	v.bounds = bounds
}

func verdictsOf(variants []*variant) (verdicts []report.Verdict) {
	for _, v := range variants {
		if v.baseline != nil {
			verdicts = append(verdicts, v.bounds.EvaluateRatios(v.rates, v.baseline.rates))
		}
	}
	return verdicts
}

// undecided returns the variants whose results need more rounds, and their baselines. A baseline's other variants stay
// too, so that their rounds remain aligned with it.
func undecided(variants []*variant) []*variant {
	needed := map[*variant]bool{}
	for _, v := range variants {
		if v.baseline != nil && v.bounds.EvaluateRatios(v.rates, v.baseline.rates).IsOpen() {
			needed[v.baseline] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(variants), func(v *variant) bool { return !needed[v] && !needed[v.baseline] })
}

// addRates reports the requests per second of v, with its bounds if it has any.
func (b *bench) addRates(name string, v, baseline *variant) {
	b.addRatio(name, v.rates, baseline.rates, "requests/s", v.bounds)
}

// addCosts reports Envoy's CPU time per request.
func (b *bench) addCosts(name string, costs, baseline []float64) {
	b.addRatio(name, costs, baseline, "µs per request", report.Bounds{})
}

// sample measures v for one second.
func (b *bench) sample(v *variant) {
	before := v.cpuTime()
	requests, rate := b.sendLoad(v)
	used := v.cpuTime() - before

	if v.ratePerCPU {
		rate = requests / used.Seconds()
	}
	v.rates = append(v.rates, rate)
	if v.process != nil {
		v.costs = append(v.costs, float64(used.Microseconds())/requests)
	}
}

func (v *variant) cpuTime() (total time.Duration) {
	for _, p := range []*testkit.Process{v.process, v.proxy} {
		if p != nil {
			total += cpuTime(p)
		}
	}
	return total
}

// sendLoad keeps 32 requests in progress for one second. It returns their number and their rate.
func (b *bench) sendLoad(v *variant) (requests, rate float64) {
	var args []string
	for _, header := range v.headers {
		args = append(args, "-H", header)
	}
	number := func(text string) float64 { return value(strconv.ParseFloat(text, 64)) }

	// wrk needs less CPU time than h2load, but it lacks HTTP/2 and cannot choose a TLS server name.
	target := value(url.Parse(v.url))
	if target.Scheme == "http" {
		out := b.output("wrk", append(args, "-t1", "-c32", "-d1s", "-H", "Host: "+v.host, v.url)...)
		match := wrkResult.FindStringSubmatch(out)
		if match == nil || strings.Contains(out, "Non-2xx") || strings.Contains(out, "Socket errors") {
			must(fmt.Errorf("requests to %s failed: %s", v.url, out))
		}
		return number(match[1]), number(match[2])
	}

	if v.http2 {
		args = append(args, "--clients=4", "--max-concurrent-streams=8")
	} else {
		args = append(args, "--clients=32", "--h1")
	}
	out := b.output("h2load", append(args, "--duration=1", "--connect-to="+target.Host, "https://"+v.host+target.RequestURI())...)
	match := h2loadResult.FindStringSubmatch(out)
	if match == nil || v.http2 != strings.Contains(out, "Application protocol: h2") {
		must(fmt.Errorf("requests to %s failed: %s", v.url, out))
	}
	return number(match[2]), number(match[1])
}

// sampleInRounds warms up the variants, and then samples them in turns.
func (b *bench) sampleInRounds(variants []*variant) {
	for _, v := range variants {
		b.await(v.url, v.host, v.headers...)
		b.sendLoad(v)
	}
	order := slices.Clone(variants)
	for round := 0; report.NeedsRound(round, b.rounds, verdictsOf(variants)...); round++ {
		progress("round %d", round+1)
		if round >= b.rounds {
			order = undecided(order)
		}
		for _, v := range order {
			b.sample(v)
		}
		slices.Reverse(order) // This cancels a drift in the machine's speed.
	}
}

// startHandwritten starts an Envoy that forwards the requests for host to the first node port.
func (b *bench) startHandwritten(name, config string, port int, accessLog, host string) *variant {
	endpoints := b.formatEndpoints("{endpoint: {address: {socket_address: {address: %s, port_value: %d}}}},")
	file := fmt.Sprint("envoy-", port)
	p := b.startEnvoy(file, b.write(file+".yaml", fmt.Sprintf(config, port, accessLog, host, endpoints)))
	return &variant{name: name, url: fmt.Sprintf("http://127.0.0.1:%d/", port), host: host, process: p}
}

func (b *bench) throughput() {
	b.start("throughput", "builtin", "nginx")
	b.startBackend(1)
	host, address := hostname("shop"), b.address()
	must(b.applyIngress("shop", "static-0", ""))
	proxy := func(i int) string { return fmt.Sprintf("http://%s:%d/", b.Proxies[i].BindAddress(address), httpPort) }
	baseline := b.startHandwritten("Envoy by hand", handwritten, 9001, "", host)
	own := &variant{name: "Fairlead with Envoy", url: proxy(0), process: b.envoy}
	equipped := b.startHandwritten("Envoy by hand, with the same features", withFeatures(handwritten), 9003, "", host)
	logging := b.startHandwritten("Envoy by hand, with its default access log", handwritten, 9002, defaultAccessLog, host)
	builtin := &variant{name: "Fairlead with builtin", url: proxy(1)}
	nginx := &variant{name: "Fairlead with nginx", url: proxy(2)}
	variants := []*variant{equipped, logging, baseline, own, builtin, nginx}
	for _, v := range variants {
		v.host = host
	}
	own.compareWith(equipped, sameFeaturesBounds)
	b.sampleInRounds(variants)
	b.addRates("throughput: Fairlead relative to "+equipped.name, own, equipped)
	b.addCosts("CPU time: Fairlead relative to "+equipped.name, own.costs, equipped.costs)

	bounds := map[*variant]report.Bounds{
		own:     envoyRateBounds,
		builtin: builtinRateBounds,
		nginx:   nginxRateBounds,
	}
	slices.SortFunc(variants, func(a, b *variant) int { return cmp.Compare(a.name, b.name) })
	for _, v := range variants {
		b.addRatio("throughput: "+v.name, v.rates[:b.rounds], baseline.rates, "requests/s", bounds[v])
		if v.process != nil {
			b.addCosts("CPU time: "+v.name, v.costs[:b.rounds], baseline.costs)
		}
	}
}

// addRatio reports the ratios of values to a baseline from the same rounds.
func (b *bench) addRatio(name string, values, baseline []float64, unit string, bounds report.Bounds) {
	details := fmt.Sprintf("%.0f against %.0f %s", stats.IntervalOf(values).Median, stats.IntervalOf(baseline).Median, unit)
	b.results.AddRatio(name, stats.IntervalOf(stats.Ratios(values, baseline)), bounds, details)
}
