//go:build e2e

package layer7test

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestSharedRedirectCountsForEachRoute(t *testing.T) {
	e := newEnvoyEnv(t, 231)
	// Hosts share their redirect only without an access log.
	check(t, e.Close(t.Context()))
	server, err := envoy.New(envoy.Options{Logger: logger(t), SocketDir: e.runtimeFile("")})
	check(t, err)
	e.Server = server

	host := func(name string, sources ...string) *lb.Host {
		h := e.host(name+".test", e.all(name))
		h.PrimaryRoute = name
		h.Rules[0].RedirectToHTTPS = true
		h.Rules[0].Sources = prefixes(sources...)
		return h
	}
	e.apply(host("a"), host("b"), host("denied", "192.0.2.0/24"), host("allowed", "127.0.0.0/8"))

	for _, authority := range []string{"a.test", "a.test.", "a.test:80", "a.test:8080"} {
		r := e.expect("308", "http://a.test/x%20y?z=%25", "Host", authority)
		e.equal("location for "+authority, r.Header.Get("Location"), "https://a.test/x%20y?z=%25")
	}
	e.expect("308", "http://b.test/")
	e.expect("308", "http://allowed.test/")
	e.expect("403", "http://denied.test/")
	e.awaitRequests("a", [5]uint64{0, 0, 4})
	e.awaitRequests("b", [5]uint64{0, 0, 1})
	e.awaitRequests("allowed", [5]uint64{0, 0, 1})

	e.expect("308", "http://a.test/", "Host", "A.test")
	e.expect("400", "http://a.test/", "Host", "a.test:evil.test")
	e.expect("414", "http://a.test/"+strings.Repeat("x", lb.MaxPathBytes))
	e.expect("404", "http://unknown.test/")
}

func TestForgedHeadersDoNotGrowFilterChains(t *testing.T) {
	const hostCount, allowedBytesPerHost = 100, 15 << 10
	var forged []string
	for _, h := range lb.ProxyHeaders() {
		forged = append(forged, h.Name, "a", strings.ReplaceAll(h.Name, "-", "_"), "a")
	}

	for _, strict := range []bool{true, false} {
		t.Run(fmt.Sprint("strict=", strict), func(t *testing.T) {
			e := newEnvoyEnv(t, 232)
			e.secure.StrictHeaderNames = strict
			var hosts []*lb.Host
			for i := range hostCount {
				h := e.host(fmt.Sprintf("h%d.test", i), e.all("web"))
				h.SharesConnections = true
				hosts = append(hosts, h)
			}
			e.apply(hosts...)
			visitAll := func(headers ...string) {
				for _, h := range hosts {
					e.expect("web", "https://"+h.Name, headers...)
				}
			}

			visitAll()
			limit := e.envoyHeap() + hostCount*allowedBytesPerHost
			visitAll(forged...)

			e.eventually("the heap to return to its size", func() bool { return e.envoyHeap() < limit })
		})
	}
}

func TestOnlyRealUpgradesSkipTheBodyLimit(t *testing.T) {
	e := newEnvoyEnv(t, 233)
	e.apply(e.host("a.test", e.all("web", func(r *lb.Rule) { r.MaxBodyBytes = 4 })))

	e.webSocket("http://a.test/")()
	for _, header := range []string{"Accept: */*", "Upgrade: websocket", "Upgrade: h2c\r\nConnection: upgrade"} {
		c := e.begin("a.test", "/", header, "Transfer-Encoding: chunked")
		fmt.Fprint(c, "5\r\nlarge\r\n0\r\n\r\n")
		e.equal(header, readHeaders(c).status(), 413)
	}
}
