package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/fleet"
	"k8s.io/client-go/util/cert"
)

// meteredEnvoy is an Envoy that this program configures with the proxy's code, without API servers.
type meteredEnvoy struct {
	variant
	server  *envoy.Server
	address netip.Addr
	sockets string
	backend *layer7.Backend
}

const meteredTenant lb.TenantID = "tenant-prod-eu"

// metrics compares an Envoy that counts the requests of each Route with one that does not.
func (b *bench) metrics() {
	defer b.startWithoutClusters()()
	b.startNginx(1)

	without := b.startMetered("127.0.0.2", envoy.Options{DisableCounters: true})
	defer without.server.Close(b.ctx)
	with := b.startMetered("127.0.0.3", envoy.Options{})
	defer with.server.Close(b.ctx)

	b.metricsThroughput(without, with)
	b.metricsMemory(without, with)
}

// startWithoutClusters prepares a part that needs only a directory.
func (b *bench) startWithoutClusters() (cleanUp func()) {
	b.Fleet = &fleet.Fleet{Dir: value(os.MkdirTemp("", "bench"))}
	return func() {
		_ = os.RemoveAll(b.Dir)
		b.Fleet = nil
	}
}

func (b *bench) metricsThroughput(without, with *meteredEnvoy) {
	ctx, cancel := context.WithCancel(b.ctx)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	reading.Go(func() {
		for ctx.Err() == nil {
			_, _ = with.server.ReadCounters(ctx) // metricsMemory checks the results.
			backoff.Sleep(ctx, time.Second)
		}
	})

	with.compareWith(&without.variant, metricsRateBounds)
	b.sampleInRounds([]*variant{&without.variant, &with.variant})
	b.addRates("metrics: throughput relative to none", &with.variant, &without.variant)
	b.addCosts("metrics: CPU time relative to none", with.costs, without.costs)
}

func (b *bench) metricsMemory(without, with *meteredEnvoy) {
	const requestsPerRoute = 6 // Each has its own connection, so that both workers get some.
	routes := b.attached
	for _, e := range []*meteredEnvoy{without, with} {
		b.configureMetered(e, routes)
		client := newClient("", false)
		createAll(0, routes*requestsPerRoute, func(i int) error {
			_, err := post(b.ctx, client, e.url, meteredHost(i/requestsPerRoute))
			return err
		})
	}

	var readTime time.Duration
	b.until("the latencies of all routes", func(ctx context.Context) error {
		before := cpuTime(with.process)
		samples := value(with.server.ReadCounters(ctx))
		readTime = cpuTime(with.process) - before
		if n := countLatencies(samples); n < routes {
			return fmt.Errorf("got %d", n)
		}
		return nil
	})

	kB := (with.heapBytes() - without.heapBytes()) / float64(routes) / 1000
	b.results.Add("metrics: memory per route with a TLS host", "kB", kB, metricsMemoryBounds, "")
	b.results.Note(fmt.Sprintf("metrics: Envoy's CPU time to read %d active routes", routes), "ms", 1000*readTime.Seconds(), "")
}

func countLatencies(samples []telemetry.Sample) (n int) {
	for _, sample := range samples {
		if sample.Counters.LatencyMicroseconds > 0 {
			n++
		}
	}
	return n
}

// meteredHost returns names in ascending order.
func meteredHost(i int) string { return hostname(fmt.Sprintf("web-%05d", i)) }

func (b *bench) startMetered(address string, o envoy.Options) *meteredEnvoy {
	o.SocketDir = filepath.Join(b.Dir, address)
	must(os.Mkdir(o.SocketDir, 0o700))
	e := &meteredEnvoy{
		variant: variant{
			url:     fmt.Sprintf("http://%s:%d/", address, httpPort),
			host:    meteredHost(0),
			process: b.startEnvoy(address, b.write(address+".json", string(envoy.Bootstrap(o.SocketDir)))),
		},
		server:  value(envoy.New(o)),
		address: netip.MustParseAddr(address),
		sockets: o.SocketDir,
		backend: &layer7.Backend{Endpoints: []netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), firstNodePort)}},
	}
	b.configureMetered(e, 1)
	return e
}

// configureMetered gives each Route a host with HTTP and HTTPS. They share a backend, because the memory
// for connections would otherwise hide that of the metrics.
func (b *bench) configureMetered(e *meteredEnvoy, routes int) {
	backend := lb.BackendID{Tenant: meteredTenant, Pool: "static"}
	certificate := lb.CertificateID{Tenant: meteredTenant, Name: "shop"}
	var hosts []*lb.Host
	for i := range routes {
		rule := &lb.Rule{
			Tenant:  meteredTenant,
			Route:   "ingress-default-" + routeName(i) + "-0123456789",
			Match:   lb.Match{PathType: lb.PathPrefix, Path: "/"},
			Backend: backend,
		}
		hosts = append(hosts, &lb.Host{Name: meteredHost(i), Tenant: meteredTenant, Certificate: certificate, Rules: []*lb.Rule{rule}})
	}

	config := &layer7.Config{
		Backends:     map[lb.BackendID]*layer7.Backend{backend: e.backend},
		Certificates: map[lb.CertificateID]*layer7.Certificate{certificate: meteredCertificate()},
	}
	for _, port := range []uint16{httpPort, httpsPort} {
		config.Listeners = append(config.Listeners, &layer7.Listener{
			ID:    lb.FrontendID{Tenant: meteredTenant, Port: port},
			Bind:  netip.AddrPortFrom(e.address, port),
			TLS:   port == httpsPort,
			Hosts: hosts,
		})
	}

	b.until("Envoy's configuration", func(ctx context.Context) error {
		if problems := value(e.server.Apply(ctx, config)); len(problems) > 0 {
			return fmt.Errorf("got %+v", problems[0])
		}
		return nil
	})
}

func meteredCertificate() *layer7.Certificate {
	chain, key, err := cert.GenerateSelfSignedCertKey(hostname("*"), nil, nil)
	must(err)
	return &layer7.Certificate{ChainPEM: chain, KeyPEM: key, Parsed: new(value(tls.X509KeyPair(chain, key)))}
}

func (e *meteredEnvoy) heapBytes() float64 {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(e.sockets, "admin.sock"))
	}
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response := value(client.Get("http://envoy/memory"))
	defer response.Body.Close()

	var memory struct {
		Allocated float64 `json:"allocated,string"`
	}
	must(json.NewDecoder(response.Body).Decode(&memory))
	return memory.Allocated
}
