//go:build e2e

package layer7test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	contract "fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func ejects(d *dataplane) bool {
	_, ok := d.Server.(contract.EjectionReporter)
	return ok
}

// pod is an endpoint that can start to misbehave.
type pod struct {
	address  netip.AddrPort
	requests atomic.Int64
	// fault replaces the normal answer, unless it is nil.
	fault atomic.Pointer[http.HandlerFunc]
}

func (p *pod) setFault(fault http.HandlerFunc) { p.fault.Store(&fault) }

func resetRequest(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func hangRequest(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func (e *env) startPods(count int) (pods []*pod) {
	for range count {
		p := &pod{}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			p.requests.Add(1)
			if fault := p.fault.Load(); fault != nil {
				(*fault)(w, r)
			}
		}))
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(true)
		server.Start()
		e.Cleanup(func() { server.Config.Close() })

		p.address = netip.MustParseAddrPort(server.Listener.Addr().String())
		pods = append(pods, p)
	}
	return pods
}

// usePods makes pods the endpoints of a backend, and returns a rule for the path "/" + name.
func (e *env) usePods(name string, options lb.Backend, pods ...*pod) *lb.Rule {
	options.ConnectTimeout = timeout
	b := &layer7.Backend{Backend: options, Route: name}
	for _, p := range pods {
		b.Endpoints = append(b.Endpoints, p.address)
	}
	slices.SortFunc(b.Endpoints, netip.AddrPort.Compare)
	e.backends[backendID(name)] = b
	return e.rule(lb.PathPrefix, "/"+name, name)
}

// postMany sends requests that a data plane does not repeat, and returns how many did not get status 200.
func (e *env) postMany(count int, path string, headers ...string) (failed int) {
	client := e.client(false)
	for range count {
		response, err := client.RoundTrip(e.request(http.MethodPost, "http://a.test"+path, nil, headers...))
		check(e.T, err)
		_, _ = io.Copy(io.Discard, response.Body)
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			failed++
		}
	}
	return failed
}

// startRequest returns once a request has been answered or has reached the hanging Pod. In that case, the request
// lasts until cancel is called.
func (e *env) startRequest(path string, hanging *pod) (cancel func()) {
	ctx, cancel := context.WithCancel(e.Context())
	e.Cleanup(cancel)
	before := hanging.requests.Load()
	client, request := e.client(false), e.request(http.MethodPost, "http://a.test"+path, nil).WithContext(ctx)

	answered := make(chan struct{})
	go func() {
		defer close(answered)
		if response, err := client.RoundTrip(request); err == nil {
			response.Body.Close()
		}
	}()
	for tick := time.Tick(time.Millisecond); hanging.requests.Load() == before; {
		select {
		case <-answered:
			return cancel
		case <-tick:
		}
	}
	return cancel
}

// ejected returns the ejected endpoints of a backend.
func (e *env) ejected(name string) []netip.AddrPort {
	e.counters("") // Otherwise Ejections can lag by several seconds.
	return e.Server.(contract.EjectionReporter).Ejections()[contract.PoolRef{Tenant: tenant, Pool: lb.PoolID(name)}]
}

func testLeastRequest(e *env) {
	const requests = 180
	pods := e.startPods(6)
	hanging := pods[0]
	hanging.setFault(hangRequest)
	e.apply(e.host("a.test", e.usePods("default", lb.Backend{}, pods...), e.usePods("turns", lb.Backend{RoundRobin: true}, pods...)))

	// The Pod gets a request only if it is drawn twice, which happens to 5 of them on average.
	for range requests {
		e.startRequest("/default", hanging)
	}
	if hung := hanging.requests.Swap(0); hung > 20 {
		e.Errorf("%d of %d requests hang, want at most 20", hung, requests)
	}

	for range requests {
		e.startRequest("/turns", hanging)
	}
	// Each of Envoy's workers takes its own turns.
	if hung := hanging.requests.Load(); hung < 26 || hung > 34 {
		e.Errorf("%d of %d requests hang with round robin, want a sixth", hung, requests)
	}
}

func testEjection(e *env) {
	pods := e.startPods(4)
	bad := pods[0]
	bad.setFault(resetRequest)

	hashed := e.usePods("hashed", lb.Backend{Affinity: true, Hashed: true}, pods...)
	hashed.Affinity = &lb.Affinity{HashKey: "${param.key}"}
	cookie := e.usePods("cookie", lb.Backend{Affinity: true}, pods...)
	cookie.Affinity = &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "route", Path: "/"}}
	split := e.usePods("canary", lb.Backend{}, pods...)
	split.Split = []lb.Share{{Backend: split.Backend, Weight: 9}, {Backend: e.all("main").Backend, Weight: 1}}
	split.Backend = lb.BackendID{}
	host := e.host("a.test", hashed, cookie, split,
		e.usePods("plain", lb.Backend{}, pods...),
		e.usePods("grpc", lb.Backend{HTTP2: true}, pods...),
		e.usePods("turns", lb.Backend{RoundRobin: true}, pods...))
	e.backends[backendID("turns")] = new(*e.backends[backendID("turns")])
	e.backends[backendID("turns")].ExtraRequests = 1 // Such a backend has other statistics.
	e.apply(host)

	for _, name := range []string{"turns", "plain", "grpc", "canary", "hashed", "cookie"} {
		key := 0
		e.eventually("the ejection from "+name, func() bool {
			for range 20 {
				key++
				e.postMany(1, fmt.Sprintf("/%s?key=%d", name, key))
			}
			return slices.Equal(e.ejected(name), []netip.AddrPort{bad.address})
		})
		e.equal("failed requests to "+name, e.postMany(40, "/"+name+"?key=1"), 0)
	}
	e.eventually("the time of the ejection", func() bool { return e.counters("plain").EjectedMilliseconds > 0 })

	// Once the others are removed, the ejected Pod is the last one.
	bad.fault.Store(nil)
	e.usePods("cookie", lb.Backend{Affinity: true}, bad)
	e.apply(host)
	e.equal("failed requests to the last Pod", e.postMany(5, "/cookie"), 0)

	// If all fail, half of them stay.
	for _, p := range pods {
		p.setFault(resetRequest)
	}
	e.apply(e.host("a.test", e.usePods("all", lb.Backend{}, pods...), e.usePods("single", lb.Backend{}, bad)))
	e.postMany(10, "/single")
	e.eventually("two ejections", func() bool {
		e.postMany(100, "/all")
		return len(e.ejected("all")) >= 2
	})
	e.equal("ejected Pods", len(e.ejected("all")), 2)
	e.equal("ejected Pods of a single one", len(e.ejected("single")), 0)
}

func testNoEjection(e *env) {
	pods := e.startPods(2)
	suspect := pods[0]
	turns := lb.Backend{RoundRobin: true}
	e.apply(e.host("a.test",
		e.usePods("http", turns, pods...),
		e.usePods("grpc", lb.Backend{RoundRobin: true, HTTP2: true}, pods...),
		e.usePods("nodes", lb.Backend{NodePort: true}, pods...)))

	// An ejected Pod would get five of these requests.
	const requests, fairShare = 40, 17
	expectShare := func(cause string) {
		e.Helper()
		if got := suspect.requests.Swap(0); got < fairShare {
			e.Errorf("%s: the Pod got %d of %d requests, want half", cause, got, requests)
		}
	}

	suspect.setFault(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	e.postMany(requests, "/http")
	expectShare("status 503")

	suspect.setFault(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", "14")
	})
	e.postMany(requests, "/grpc", "Content-Type", "application/grpc")
	expectShare("gRPC status UNAVAILABLE")

	suspect.setFault(hangRequest)
	for _, path := range []string{"/http", "/grpc"} {
		for range requests {
			e.startRequest(path, suspect)()
		}
		expectShare("aborted requests to " + path)
	}

	suspect.setFault(resetRequest)
	e.postMany(requests, "/nodes")
	expectShare("resets behind a node port")
}

func testClosedWebSockets(e *env) {
	pods := e.startPods(2)
	rule := e.usePods("chat", lb.Backend{Affinity: true, HTTP1Upgrades: true}, pods...)
	rule.Affinity = &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "route", Path: "/"}}
	rule.HTTP1Upgrades = true
	e.apply(e.host("a.test", rule))
	cookie, _, _ := strings.Cut(e.expect("", "http://a.test/chat").Header.Get("Set-Cookie"), ";")

	closing := make(chan struct{})
	for _, p := range pods {
		p.setFault(func(w http.ResponseWriter, _ *http.Request) {
			if c, _, err := http.NewResponseController(w).Hijack(); err == nil {
				fmt.Fprint(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
				<-closing
				c.Close()
			}
		})
	}

	var sockets []net.Conn
	for range 10 {
		c := e.begin("a.test", "/chat", "Connection: Upgrade", "Upgrade: websocket", "Cookie: "+cookie)
		e.equal("status", readHeaders(c).status(), http.StatusSwitchingProtocols)
		sockets = append(sockets, c)
	}
	close(closing)
	for _, c := range sockets {
		_, _ = io.Copy(io.Discard, c)
	}
	e.equal("ejected Pods", len(e.ejected("chat")), 0)
	e.equal("requests to the other Pod", min(pods[0].requests.Load(), pods[1].requests.Load()), 0)
}

func testForgedEjection(e *env) {
	pods := e.startPods(2)
	pods[0].setFault(resetRequest)
	const name = "x\nhttp/green/web::192.0.2.1:80::health_flags::/failed_outlier_check\n"
	forged := e.usePods(name, lb.Backend{}, pods...)
	forged.Path, forged.Route = "/forged", "forged"
	e.apply(e.tenantHost("green", answerEmpty), e.host("a.test", forged, e.usePods("bad", lb.Backend{}, pods...)))

	e.eventually("an ejection", func() bool {
		e.postMany(20, "/bad")
		return len(e.ejected("bad")) > 0
	})
	ejected := e.Server.(contract.EjectionReporter).Ejections()
	e.equal("ejected Pods of the other tenant", len(ejected[contract.PoolRef{Tenant: "green", Pool: "web"}]), 0)
}

func TestEnvoyReportsNoFalseEjections(t *testing.T) {
	d := startEnvoy(t)
	t.Run("closed WebSockets", func(t *testing.T) { testClosedWebSockets(newEnv(t, d, 1)) })
	t.Run("line break in another tenant's backend", func(t *testing.T) { testForgedEjection(newEnv(t, d, 2)) })
}

func testSlowStart(e *env) {
	const window, requests = 5 * time.Second, 100
	pods := e.startPods(2)
	old, added := pods[0], pods[1]
	apply := func(pods ...*pod) {
		e.apply(e.host("a.test",
			e.usePods("least", lb.Backend{SlowStart: window}, pods...),
			e.usePods("turns", lb.Backend{SlowStart: window, RoundRobin: true}, pods...)))
	}

	// A new process sees all Pods as new, which must not keep it from using them.
	apply(old)
	e.equal("failed requests", e.postMany(5, "/least")+e.postMany(5, "/turns"), 0)
	<-time.After(window)

	began := time.Now()
	apply(old, added)
	for _, path := range []string{"/least", "/turns"} {
		e.postMany(requests, path)
		weight := max(0.1, min(1, float64(time.Since(began))/float64(window)))
		if got, limit := added.requests.Swap(0), int64(requests*weight/(1+weight))+5; got > limit {
			e.Errorf("%s: the new Pod got %d of %d requests, want at most %d", path, got, requests, limit)
		}
	}

	for _, path := range []string{"/least", "/turns"} {
		e.eventually("a full share for "+path, func() bool {
			e.postMany(requests, path)
			return added.requests.Swap(0) >= 45
		})
	}
}

// Open WebSockets count as requests in progress, so a Pod that refuses them always has the fewest.
func TestEnvoyDoesNotPreferPodThatRefusesWebSockets(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 241)
	pods := e.startPods(2)
	pods[0].setFault(echo("pod"))
	pods[1].setFault(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	rule := e.usePods("chat", lb.Backend{HTTP1Upgrades: true}, pods...)
	rule.HTTP1Upgrades = true
	e.apply(e.host("a.test", rule))

	const total = 200
	refused := 0
	for range total {
		if readHeaders(e.begin("a.test", "/chat", "Connection: Upgrade", "Upgrade: websocket")).status() != http.StatusSwitchingProtocols {
			refused++
		}
	}
	// Each of Envoy's workers takes turns on its own.
	if refused > total/2+10 {
		t.Errorf("%d of %d WebSockets went to the failing Pod, want half", refused, total)
	}
}
