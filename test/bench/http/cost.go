package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"fairlead.dev/fairlead/test/bench/report"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type protocol string

const (
	http1 protocol = "HTTP/1.1"
	http2 protocol = "HTTP/2"
)

var protocols = []protocol{http1, http2}

// overHTTPS returns a copy of v that gets a browser's requests, and counts them per CPU second.
func (v variant) overHTTPS(p protocol) *variant {
	v.headers = slices.Concat(browserHeaders, v.headers)
	v.http2 = p == http2
	v.ratePerCPU = true
	return &v
}

// routeKind is an Ingress whose requests the part "cost" measures.
type routeKind struct {
	name string
	// annotations holds pairs of name and value.
	annotations []string
	bounds      report.Bounds
}

var routeKinds = []routeKind{
	{name: "plain", bounds: plainRateBounds},
	{name: "password", annotations: []string{"auth-type", "basic", "auth-secret", "users"}, bounds: authenticationRateBounds},
	{name: "limit", annotations: []string{"limit-rps", "100000"}, bounds: limitedRateBounds},
	{name: "authenticator", annotations: []string{"auth-url", "http://static-1.default.svc/check"}, bounds: authenticationRateBounds},
}

// cost compares the CPU time that Envoy and the proxy together need for a request with that of an older build.
func (b *bench) cost() {
	previous := b.newPrevious("baseline-cost")
	defer previous.stop()
	// A cluster avoids the node ports that are in use, so both start before the backend.
	previous.start("cost-previous")
	b.start("cost")
	previous.applyServices(2)
	b.startBackend(2)
	for _, build := range []*bench{previous, b} {
		build.applyWildcardCertificate()
		build.applyUsers()
	}

	var variants []*variant
	for _, kind := range routeKinds {
		for _, p := range protocols {
			before, now := previous.serveKind(kind).overHTTPS(p), b.serveKind(kind).overHTTPS(p)
			now.name = fmt.Sprintf("%s over %s", kind.name, p)
			now.compareWith(before, kind.bounds)
			variants = append(variants, before, now)
		}
	}
	b.sampleInRounds(variants)

	for _, v := range variants {
		if v.baseline != nil {
			b.addRatio("requests per CPU second relative to the previous build: "+v.name, v.rates, v.baseline.rates, "requests", v.bounds)
		}
	}
	if b.dir != "" {
		for _, kind := range routeKinds[1:] {
			b.profileKind(kind)
		}
	}
}

// applyWildcardCertificate creates the Secret "shop". With ECDSA, a sample's handshakes take little of its time.
func (b *bench) applyWildcardCertificate() {
	meta := metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "shop"}
	must(b.tenant.API.Create(b.ctx, &v1.Secret{ObjectMeta: meta, Type: v1.SecretTypeTLS, Data: value(newKeyPair(hostname("*")))}))
}

func (b *bench) serveKind(kind routeKind) variant {
	return variant{
		url:     httpsURL(b.address().String(), httpsPort),
		host:    b.applyProtected(kind.name, kind.annotations...),
		headers: []string{credentials},
		process: b.envoy,
		proxy:   b.Proxies[0].Process,
	}
}

func (b *bench) profileKind(kind routeKind) {
	const seconds = 4
	v := b.serveKind(kind).overHTTPS(http1)
	envoy, proxy := cpuTime(v.process), cpuTime(v.proxy)

	var profiling sync.WaitGroup
	profiling.Go(func() { b.saveProfile(kind.name, fmt.Sprint("profile?seconds=", seconds)) })
	var total float64
	for range seconds {
		requests, _ := b.sendLoad(v)
		total += requests
	}
	profiling.Wait()

	b.results.Note(kind.name+": Envoy's CPU time", "µs", float64((cpuTime(v.process)-envoy).Microseconds())/total, "")
	b.results.Note(kind.name+": the proxy's CPU time", "µs", float64((cpuTime(v.proxy)-proxy).Microseconds())/total, "while it is profiled")
}

var callgrindTotal = regexp.MustCompile(`(?m)^totals: (\d+)`)

// instructions counts what Envoy's worker executes for a plain HTTPS request. Unlike a time, the count hardly
// varies, so it reveals the small losses that would otherwise add up unnoticed. It omits the kernel's work.
func (b *bench) instructions() {
	const rounds, requests = 5, 500

	b.start("instructions")
	b.startBackend(1)
	b.applyWildcardCertificate()
	v := b.serveKind(routeKinds[0])

	must(b.envoy.Kill())
	prefix := filepath.Join(b.Dir, "callgrind")
	b.envoy = b.background("valgrind", value(exec.LookPath("valgrind")),
		"--tool=callgrind", "--separate-threads=yes", "--instr-atstart=no", "--callgrind-out-file="+prefix,
		binary("envoy"), "--config-path", b.ownBootstrap(), "--disable-hot-restart", "--concurrency", "1", "--log-level", "warn")
	b.await(v.url, v.host)

	command := func(words ...string) {
		b.output("vgdb", append([]string{fmt.Sprint("--pid=", b.envoy.PID())}, words...)...)
	}
	command("instrumentation", "on")
	client := newClient(v.host, true)
	client.Timeout = 0
	defer client.CloseIdleConnections()

	// The first round opens the connections, and fills Envoy's caches.
	var counts []float64
	for round := range 1 + rounds {
		for range requests {
			value(send(b.ctx, client, "GET", v.url, v.host, browserHeaders...))
		}
		command("dump")
		if round > 0 {
			counts = append(counts, busiestWorker(prefix, round+1)/requests/1000)
		}
	}
	// The worker's periodic tasks can only add to a round.
	details := fmt.Sprintf("the lowest of %d rounds; the highest had %.1f", rounds, slices.Max(counts))
	b.results.Add("Envoy's instructions for a plain request", "thousand", slices.Min(counts), instructionBounds, details)
}

// busiestWorker returns the highest count of instructions among the threads in one of Callgrind's dumps. It skips
// the main thread, whose work depends on the elapsed time.
func busiestWorker(prefix string, dump int) (instructions float64) {
	for _, file := range value(filepath.Glob(fmt.Sprintf("%s.%d-*", prefix, dump))) {
		if file == fmt.Sprintf("%s.%d-01", prefix, dump) {
			continue
		}
		if match := callgrindTotal.FindSubmatch(value(os.ReadFile(file))); match != nil {
			instructions = max(instructions, value(strconv.ParseFloat(string(match[1]), 64)))
		}
	}
	return instructions
}
