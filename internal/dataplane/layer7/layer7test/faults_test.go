//go:build e2e

package layer7test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func testInjection(e *env) {
	payloads := []string{
		`" { return 418; } location ~ "`, `'; return 418; #`, `x; } server { return 418; `, `\`, `\"`, `$hostname${pid}`, `\1$9`,
		"%ENVIRONMENT(" + secretName + ")%", "100%", `{{.}}%s%!`, `)|(.*`, "?#",
	}
	backend := e.backend("hostile", lb.Backend{})
	hosts := []*lb.Host{e.host("victim.test", e.all("victim"))}
	for i, payload := range payloads {
		id := backendID(payload)
		e.backends[id] = backend
		host := e.host(fmt.Sprintf("h%d.test", i))
		e.certificates[lb.CertificateID{Tenant: tenant, Name: payload}] = e.certificates[host.Certificate]
		host.Certificate.Name = payload
		// Each rule is a Route of its own, so that one rejected rule does not hide the others.
		add := func(features lb.Features, rule lb.Rule) {
			if e.Features()&features == features {
				rule.Tenant, rule.Route, rule.Backend = tenant, fmt.Sprint("hostile", len(host.Rules), payload), id
				host.Rules = append(host.Rules, &rule)
			}
		}
		add(0, lb.Rule{Match: lb.Match{PathType: lb.PathExact, Path: "/x" + payload}})
		add(0, lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: "/x" + payload}})
		add(lb.FeatureRegexPaths, lb.Rule{Match: lb.Match{PathType: lb.PathRegex, Path: "/x" + payload}})
		add(lb.FeatureHeaderMatches, lb.Rule{Match: lb.Match{PathType: lb.PathExact, Path: "/x", Headers: []lb.HeaderMatch{{Name: strings.ToLower(payload), Value: payload}}}})
		add(lb.FeatureRewrite, lb.Rule{Match: lb.Match{PathType: lb.PathExact, Path: "/rewrite"}, RewritePath: "/" + payload})
		add(lb.FeatureCORS, lb.Rule{Match: lb.Match{PathType: lb.PathExact, Path: "/cors"}, CORS: &lb.CORS{
			AllowOrigins: []string{"https://app.test", "*" + strings.ReplaceAll(payload, "*", "")}, AllowMethods: payload, AllowHeaders: payload, ExposeHeaders: payload,
		}})
		add(0, lb.Rule{Match: lb.Match{PathType: lb.PathExact, Path: "/plain"}})
		hosts = append(hosts, host)
	}
	for _, p := range e.try(e.config(hosts...)) {
		if p.Object.Kind != lb.KindRoute || !strings.HasPrefix(p.Object.Name, "hostile") {
			e.Errorf("Apply returned %+v", p)
		}
	}
	e.expect("victim", "http://victim.test/")
	e.expect("victim", "https://victim.test/")
	e.expect("404", "http://other.test/")
	for i, payload := range payloads {
		url := fmt.Sprintf("https://h%d.test", i)
		e.expect("hostile", url+"/plain")
		e.expect("404", url+"/other")
		for _, path := range []string{"/rewrite", "/cors"} {
			for _, method := range []string{http.MethodGet, http.MethodOptions} {
				r := e.do(e.request(method, url+path, nil, "Origin", "https://app.test", "Access-Control-Request-Method", "PUT"))
				if r.err != nil || strings.Contains(fmt.Sprint(r.Header, r.body), secret) {
					e.Errorf("%s %s with %q: got %+v, %v", method, path, payload, r.Response, r.err)
				}
			}
		}
	}
}

// damageChain adds a certificate that lb.ParseCertificate would have refused. A Go server does not notice it.
func damageChain(c *layer7.Certificate) {
	c.Parsed.Certificate = append(c.Parsed.Certificate, []byte{0, 0, 0})
}

// testBadRoute uses input that some data planes accept. Each Route must either work or be reported.
func testBadRoute(e *env) {
	weakKey, err := rsa.GenerateKey(rand.Reader, 1024)
	check(e.T, err)
	long := "/" + strings.Repeat("~", 1023)
	rules := []*lb.Rule{e.rule(lb.PathExact, "/before", "good"), e.rule(lb.PathExact, long, "long")}
	urls := map[string]string{"long": "https://a.test" + long, "weak": "https://weak.test/", "odd": "https://odd.test/"}
	if e.Features()&lb.FeatureRegexPaths != 0 {
		rules = append(rules, e.rule(lb.PathRegex, "/[a-z]{1000}[0-9]{1000}", "regex"))
		urls["regex"] = "https://a.test/" + strings.Repeat("a", 1000) + strings.Repeat("0", 1000)
	}
	weak, odd := e.host("weak.test", e.all("weak")), e.host("odd.test", e.all("odd"))
	hosts := []*lb.Host{e.host("a.test", append(rules, e.rule(lb.PathExact, "/after", "good"))...), e.host("b.test", e.all("good")), weak, odd}
	e.certificates[weak.Certificate] = e.certificate("weak", weakKey)
	damageChain(e.certificates[odd.Certificate])

	for range 2 {
		// The Server must reject the certificate again if it does not recognize the pointer.
		same := e.certificates[odd.Certificate]
		e.certificates[odd.Certificate] = &layer7.Certificate{ChainPEM: same.ChainPEM, KeyPEM: same.KeyPEM, Parsed: same.Parsed}
		rejected := map[string]bool{}
		for _, p := range e.try(e.config(hosts...)) {
			if p.Object.Kind != lb.KindRoute || p.Object.Namespace != string(tenant) || urls[p.Object.Name] == "" || p.Reason != "Invalid" {
				e.Errorf("Apply returned %+v", p)
			}
			rejected[p.Object.Name] = true
		}
		for route, url := range urls {
			// A Go client also rejects the damaged chain.
			if r := e.get(url); (r.String() == route) == rejected[route] && (route != "odd" || r.err == nil) {
				e.Errorf("Route %s: got %v, rejected: %t", route, r, rejected[route])
			}
		}
		for _, url := range []string{"https://a.test/before", "https://a.test/after", "http://a.test/after", "https://b.test/"} {
			e.expect("good", url)
		}
	}

	e.certificates[weak.Certificate], e.certificates[odd.Certificate] = e.certificate("renewed", nil), e.certificate("renewed", nil)
	e.apply(hosts[1:]...)
	e.expect("weak", urls["weak"])
	e.expect("odd", urls["odd"])
}

// testBadRestrictedRoute uses paths that some data planes accept. Another Route must never serve them.
func testBadRestrictedRoute(e *env) {
	restrict := func(r *lb.Rule) { r.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} }
	long := "/" + strings.Repeat("~", 1023)
	rules := map[string]*lb.Rule{long: e.rule(lb.PathExact, long, "admin", restrict)}
	if e.Features().Has(lb.FeatureRegexPaths) {
		rules["/admin"] = e.rule(lb.PathRegex, "/admin|/[a-z]{1000}[0-9]{1000}", "admin", restrict)
	}
	for path, rule := range rules {
		e.try(e.config(e.host("a.test", e.rule(lb.PathExact, "/before", "open"), rule, e.all("open"))))
		e.expect("open", "http://a.test/before")
		if got := e.get("http://a.test" + path).String(); got != "403" && got != "503" {
			e.Errorf("GET %.20s: got %s, want status 403 or 503", path, got)
		}
	}
}

func testBind(e *env) {
	occupant, err := net.Listen("tcp", e.plain.Bind.String())
	check(e.T, err)
	defer occupant.Close()
	host := e.host("a.test", e.all("a"))
	c := e.config(host)
	foreign := e.plain
	foreign.ID.Address = netip.MustParseAddr("192.0.2.1")
	foreign.Bind = netip.AddrPortFrom(foreign.ID.Address, foreign.ID.Port)
	c.Listeners = append(c.Listeners, &foreign)
	reasons := func() map[lb.ObjectRef]string {
		reasons := map[lb.ObjectRef]string{}
		for _, p := range e.try(c) {
			reasons[p.Object] = p.Reason
		}
		return reasons
	}
	object := func(l layer7.Listener) lb.ObjectRef { return l.Problem("", "").Object }
	e.equal("problems", reasons(), map[lb.ObjectRef]string{object(e.plain): "PortInUse", object(foreign): "AddressNotLocal"})
	e.expect("a", "https://a.test/")
	occupant.Close()
	// A child process that another data plane is starting can hold the socket for a moment.
	e.eventually("the port to be opened", func() bool { return len(reasons()) == 1 })
	e.expect("a", "http://a.test/")

	e.plain.Bind, e.secure.Bind = e.secure.Bind, e.plain.Bind
	e.eventually("the ports to change their modes", func() bool { return len(e.try(e.config(host))) == 0 })
	e.expect("a", "http://a.test/")
	e.expect("a", "https://a.test/")
}

func testRemoval(e *env) {
	kept := e.host("kept.test", e.all("kept"))
	e.apply(e.host("a.test", e.all("a")), kept)
	ping, stream := e.webSocket("https://a.test/"), e.stream("http://a.test")
	client := e.client(true)
	e.equal("before the removal", send(client, e.request(http.MethodGet, "https://a.test/", nil)), "a")

	e.apply(kept)
	if r := send(client, e.request(http.MethodGet, "https://a.test/", nil)); r.String() == "a" {
		e.Error("an open connection still reaches the removed host")
	}
	e.applyConfig(&layer7.Config{})
	e.eventually("the port to be closed", func() bool { return e.get("http://kept.test/").err != nil })
	ping()
	// Data that was buffered before the removal must not satisfy the read.
	for start := time.Now(); time.Since(start) < 200*time.Millisecond; {
		_, err := io.ReadFull(stream, make([]byte, 1))
		check(e.T, err)
	}
}

// load sends up to 2,000 requests per second until finish is called, and reports invalid results. await
// returns after another batch of requests.
func (e *env) load(batch int64, valid func(result) bool) (await, finish func()) {
	ctx, cancel := context.WithCancel(e.Context())
	var sent, failed atomic.Int64
	var clients sync.WaitGroup
	for _, kind := range []struct {
		url          string
		http2, reuse bool
	}{{"http://a.test/", false, true}, {"http://a.test/", false, false}, {"https://a.test/", false, false}, {"https://a.test/", true, true}} {
		client := e.client(kind.http2)
		client.DisableKeepAlives = !kind.reuse
		clients.Go(func() {
			for pace := time.Tick(2 * time.Millisecond); ctx.Err() == nil; <-pace {
				if r := send(client, e.request(http.MethodGet, kind.url, nil)); !valid(r) && failed.Add(1) <= 3 {
					e.Errorf("%+v: got %v (%v)", kind, r, r.err)
				}
				sent.Add(1)
			}
		})
	}
	finish = sync.OnceFunc(func() {
		cancel()
		clients.Wait()
		e.Logf("%d of %d requests failed", failed.Load(), sent.Load())
	})
	return func() {
		target := sent.Load() + batch
		e.eventually("requests to be sent", func() bool { return sent.Load() >= target })
	}, finish
}

func testChanges(e *env) {
	host := e.host("a.test", e.all("v0"))
	e.apply(host)
	ping := e.webSocket("https://a.test/")
	await, finish := e.load(100, func(r result) bool { return strings.HasPrefix(r.String(), "v") })
	defer finish()
	var others []*lb.Host
	for i := 1; i <= 12; i++ {
		await()
		version := fmt.Sprint("v", i)
		delete(e.backends, backendID(fmt.Sprint("v", i-1)))
		e.certificates[host.Certificate] = e.certificate(version, nil)
		others = append(others[max(len(others)-2, 0):], e.host(version+".test", e.all("other")))
		e.apply(append(slices.Clone(others), e.host("a.test", e.all(version)))...)
		e.equal("certificate", e.expect(version, "https://a.test/").commonName(), version)
		e.expect("other", "https://"+version+".test/")
	}
	await()
	ping()
}

func (e *env) awaitChanged() {
	e.Helper()
	select {
	case <-e.Changed():
	case <-time.After(timeout):
		e.Fatal("Changed was not signaled")
	}
}

func testCrash(e *env) {
	c := e.config(e.host("a.test", e.all("a")))
	e.applyConfig(c)
	select {
	case <-e.Changed():
	default:
	}
	e.crash()
	e.awaitChanged()
	if e.restart != nil {
		// The Server does not own the process, so it reports the outage and waits.
		e.equal("problems without listeners", len(e.applyOnce(&layer7.Config{})), 0)
		e.equal("problems", len(e.applyOnce(c)), len(c.Listeners))
		e.recover()
		e.awaitChanged()
	} else {
		e.applyConfig(c)
	}
	e.eventually("the host to be served", func() bool { return e.get("https://a.test/").String() == "a" })
}

func testRestart(e *env) {
	host := e.host("a.test", e.all("a"))
	e.apply(host, e.host("removed.test", e.all("removed")))
	ping := e.webSocket("https://a.test/")
	await, finish := e.load(100, func(r result) bool { return r.String() == "a" })
	defer finish()
	await()
	e.restart()
	await()
	delete(e.backends, backendID("removed"))
	e.apply(host, e.host("added.test", e.all("added")))
	e.expect("added", "https://added.test/")
	e.expect("404", "http://removed.test/")
	await()
	ping()
}

// TestEnvoyCompletesLateHandshakeDuringUpgrade changes a listener and a host's TLS settings during a restart, as a
// new version can for all of them.
func TestEnvoyCompletesLateHandshakeDuringUpgrade(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 220)
	host := e.host("a.test", e.all("a"))
	e.secure.TrustedProxies = &lb.TrustedProxies{ProxyProtocolFrom: prefixes("127.0.0.0/8")}
	e.apply(host)
	accepted := e.connect(e.secure.Bind)
	fmt.Fprint(accepted, "PROXY TCP4 192.0.2.1 203.0.113.80 40000 443\r\n")
	e.restart()

	handshake := make(chan error, 1)
	go func() {
		const clientDelay = 200 * time.Millisecond
		for e.get("https://a.test/").String() != "a" && t.Context().Err() == nil {
			time.Sleep(20 * time.Millisecond) // Only the new listener accepts clients without the PROXY protocol.
		}
		time.Sleep(clientDelay)
		handshake <- tls.Client(accepted, &tls.Config{ServerName: "a.test", InsecureSkipVerify: true}).Handshake()
	}()

	changed := *host
	changed.TLS.MinVersion = tls.VersionTLS13
	e.secure.TrustedProxies = nil
	e.apply(&changed)
	if err := <-handshake; err != nil {
		t.Errorf("the handshake of a connection from before the upgrade: %v", err)
	}
}

// TestEnvoyCompletesHandshakesWhileTLSSettingsChange moves all hosts to other Secrets, which replaces their
// filter chains.
func TestEnvoyCompletesHandshakesWhileTLSSettingsChange(t *testing.T) {
	const hostCount, changes, clientCount = 20, 15, 4
	e := newEnv(t, startEnvoy(t), 221)
	hostname := func(number int) string { return fmt.Sprintf("host-%d.test", number%hostCount) }
	useSecrets := func(version int) {
		var hosts []*lb.Host
		for number := range hostCount {
			host := e.host(fmt.Sprint(hostname(number), "-", version), e.all("a"))
			host.Name = hostname(number)
			hosts = append(hosts, host)
		}
		e.apply(hosts...)
	}
	useSecrets(0)

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var started, failed atomic.Int64
	var clients sync.WaitGroup
	for range clientCount {
		clients.Go(func() {
			for ctx.Err() == nil {
				name := hostname(int(started.Add(1)))
				conn, err := tls.Dial("tcp", e.secure.Bind.String(), &tls.Config{ServerName: name, InsecureSkipVerify: true})
				if err == nil {
					conn.Close()
				} else if failed.Add(1) == 1 {
					t.Errorf("handshake with %s: %v", name, err)
				}
			}
		})
	}

	for version := 1; version <= changes; version++ {
		useSecrets(version)
	}
	cancel()
	clients.Wait()
	t.Logf("%d of %d handshakes failed", failed.Load(), started.Load())
}
