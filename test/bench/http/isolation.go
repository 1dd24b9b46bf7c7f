package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/bench/stats"
	"fairlead.dev/fairlead/test/framework/noisy"
)

const (
	// isolationParts is what -isolation runs.
	isolationParts = "noisy,checks,buffers"

	// envoyMemory is the default of the manifests.
	envoyMemory = 2 << 30
	// The rates are in requests per second, and do not depend on the answers.
	sampleSeconds        = 2
	quietRate, noisyRate = 500, 20
	// The noisy tenant tries to hold these numbers of connections on the shared ports.
	noisyQuota, idleTLS, idlePlain = 100, 300, 2000
)

// attack is what the noisy tenant does during a sample.
type attack struct {
	name     string
	requests []noisy.Request
	// holdsConnections and submitsObjects add to the requests.
	holdsConnections, submitsObjects bool
	// latencies holds the quiet tenant's 99th percentile in each round, in microseconds.
	latencies []float64
	bounds    report.Bounds
}

// noisy measures one tenant's latency while another attacks their shared Envoy.
func (b *bench) noisy() {
	b.start("noisy")
	b.startBackend(1)
	host := hostname("shop")
	must(b.applyIngress("shop", "static-0", ""))
	ingress := value(b.ServeIngress(b.ctx, b.Tenants[1]))
	tenant := &noisy.Tenant{
		Tenant:   b.Tenants[1],
		Hub:      b.Hub,
		Plain:    netip.AddrPortFrom(ingress.Address.Addr(), httpPort),
		TLS:      ingress.Address,
		Hostname: ingress.Hostname,
	}
	url := "http://" + tenant.Plain.String()
	b.await(url, host)
	must(tenant.SetQuota(b.ctx, noisyQuota))

	baseline := &attack{name: "plain requests", requests: []noisy.Request{tenant.PlainRequest()}}
	attacks := []*attack{
		baseline,
		{
			name:             "oversized objects and requests",
			requests:         tenant.RejectedRequests(),
			holdsConnections: true,
			submitsObjects:   true,
			bounds:           oversizedBounds,
		},
	}
	for i, request := range value(tenant.ServeCostliest(b.ctx)) {
		name := "the costliest accepted rule, " + request.Description
		attacks = append(attacks, &attack{name: name, requests: []noisy.Request{request}, holdsConnections: true, bounds: costliestRuleBounds[i]})
	}

	verdicts := func() (all []report.Verdict) {
		for _, a := range attacks {
			all = append(all, a.bounds.EvaluateRatios(a.latencies, baseline.latencies))
		}
		return all
	}

	var sent, failed int
	order := slices.Clone(attacks)
	for report.NeedsRound(len(baseline.latencies), b.rounds, verdicts()...) {
		progress("round %d", len(baseline.latencies)+1)
		for _, a := range order {
			latencies, failures := b.sampleAttack(tenant, a, url, host)
			slices.Sort(latencies)
			a.latencies = append(a.latencies, float64(latencies[len(latencies)*99/100].Microseconds()))
			sent += len(latencies)
			failed += failures
		}
		slices.Reverse(order) // This cancels a drift in the machine's speed.
	}

	b.results.Note("99th percentile beside "+baseline.name, "µs", stats.Median(baseline.latencies), "")
	for _, a := range attacks[1:] {
		b.addRatio("99th percentile beside "+a.name, a.latencies, baseline.latencies, "µs", a.bounds)
	}
	b.results.AddFailures("failed requests beside a noisy tenant", failed, sent, report.None(), "")

	peak := value(noisy.PeakMemory(b.envoy.PID()))
	b.results.Add("Envoy's peak memory with a noisy tenant", "MiB", float64(peak)/(1<<20), envoyNoisyMemoryBounds, "")
}

// sampleAttack returns the latencies of the quiet tenant's requests during an attack, and how many failed.
func (b *bench) sampleAttack(tenant *noisy.Tenant, a *attack, url, host string) (latencies []time.Duration, failures int) {
	var idle noisy.Idle
	defer b.release(tenant, &idle)
	if a.holdsConnections {
		tenant.HoldTLS(b.ctx, &idle, idleTLS)
		tenant.HoldPlain(b.ctx, &idle, idlePlain)
	}

	var attacker sync.WaitGroup
	var submitErr error
	if a.submitsObjects {
		attacker.Go(func() { submitErr = tenant.SubmitOversized(b.ctx) })
	}
	attacker.Go(func() {
		atRate(noisyRate, func(i int) {
			_, _ = tenant.Send(b.ctx, a.requests[i%len(a.requests)]) // Refusals are expected.
		})
	})

	// A client for each of several connections spreads the requests over Envoy's workers.
	const connections = 16
	var clients [connections]*http.Client
	for i := range clients {
		clients[i] = newClient(host, true)
		defer clients[i].CloseIdleConnections()
	}
	var failed atomic.Int64
	latencies = make([]time.Duration, quietRate*sampleSeconds)
	atRate(quietRate, func(i int) {
		start := time.Now()
		_, err := post(b.ctx, clients[i%connections], url, host)
		latencies[i] = time.Since(start)
		if err != nil {
			failed.Add(1)
		}
	})

	attacker.Wait()
	must(submitErr)
	return latencies, int(failed.Load())
}

// release closes idle connections, and waits until the proxy has noticed that.
func (b *bench) release(tenant *noisy.Tenant, idle *noisy.Idle) {
	idle.Close()
	b.until("the noisy tenant's connections to close", func(ctx context.Context) error {
		open, err := b.Proxies[0].TenantConnections(ctx, tenant.Name())
		if open >= noisyQuota {
			return errors.New("it is still at its quota")
		}
		return err
	})
}

// atRate starts calls of f at a fixed rate for one sample, and waits for them. Slow calls delay no others.
func atRate(perSecond int, f func(i int)) {
	tick := time.NewTicker(time.Second / time.Duration(perSecond))
	defer tick.Stop()
	var calls sync.WaitGroup
	for i := range perSecond * sampleSeconds {
		<-tick.C
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}

// restrictedIngress restricts one path of a host, which adds guards in front of the host's other rules.
const restrictedIngress = `{apiVersion: networking.k8s.io/v1, kind: Ingress,
  metadata: {name: admin, annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24}},
  spec: {ingressClassName: fairlead, rules: [{host: %s, http: {paths: [
    {path: /admin, pathType: Prefix, backend: {service: {name: static-0, port: {number: 80}}}},
  ]}}]}}`

// browserHeaders make the requests realistic, because some checks look at every header.
var browserHeaders = []string{
	"User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
	"Accept: text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
	"Accept-Language: en-US,en;q=0.5",
	"Accept-Encoding: gzip, deflate, br",
	"Cookie: session=0123456789abcdef0123456789abcdef",
	"Sec-Fetch-Dest: document",
	"Sec-Fetch-Mode: navigate",
	"Sec-Fetch-Site: none",
	"Sec-Fetch-User: ?1",
	"Upgrade-Insecure-Requests: 1",
	"Referer: https://www.example.com/catalog",
	"Priority: u=0, i",
}

// checks measures what the limits, the removal of forged headers and the path guards cost. The
// handwritten configuration has none of them.
func (b *bench) checks() {
	const path = "catalog/shoes/running?page=2"
	b.start("checks")
	b.startBackend(1)
	url := fmt.Sprintf("http://%s:%d/", b.address(), httpPort)
	open, restricted := hostname("shop"), hostname("restricted")
	must(b.applyIngress("shop", "static-0", ""))
	must(b.applyIngress("restricted", "static-0", ""))
	must(b.apply(b.tenant.Cluster, restrictedIngress, restricted))
	b.await(url, restricted)
	b.until("the restriction", func(ctx context.Context) error {
		if _, err := post(ctx, newClient(restricted, false), url+"admin", restricted); err == nil {
			return errors.New("/admin is open")
		}
		return nil
	})

	baseline := b.startHandwritten("Envoy by hand, without checks", handwritten, 9001, "", open)
	baseline.url += path
	variants := []*variant{
		baseline,
		{name: "a host without restrictions", url: url + path, host: open, process: b.envoy},
		{name: "a host with a restricted path", url: url + path, host: restricted, process: b.envoy},
	}
	for _, v := range variants {
		v.headers = browserHeaders
		if v != baseline {
			v.compareWith(baseline, checksBounds)
		}
	}
	b.sampleInRounds(variants)

	for _, v := range variants {
		b.addRates("cost of the checks: "+v.name, v, baseline)
		b.addCosts("CPU time: "+v.name, v.costs, baseline.costs)
	}
}
