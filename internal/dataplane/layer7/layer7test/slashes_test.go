//go:build e2e

package layer7test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestEnvoyRepeatedSlashes(t *testing.T) {
	d := startEnvoy(t)
	t.Run("reach the backend", func(t *testing.T) { testSlashesReachBackend(newEnv(t, d, 1)) })
	t.Run("obey the rule of the merged path", func(t *testing.T) { testSlashesObeyRule(newEnv(t, d, 2)) })
	t.Run("do not hide a body from the authenticator", func(t *testing.T) { testWholeBodyAfterDelay(newEnv(t, d, 7)) })
	t.Run("are redirected without the proxy", func(t *testing.T) {
		e := newEnv(t, d, 3)
		e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/admin", "a", forOtherClients), e.all("a")))
		check(t, d.Close(t.Context()))
		d.Server = nil
		e.expect("307", "http://a.test//admin")
	})
}

func testSlashesReachBackend(e *env) {
	deep := strings.Repeat("/a", 400)
	e.apply(
		e.host("root.test", e.all("a")),
		e.host("deep.test", e.rule(lb.PathPrefix, deep, "deep"), e.all("a")),
		e.host("regex.test", e.rule(lb.PathRegex, "/api(/|$)(.*)", "a", func(r *lb.Rule) { r.RewritePath = "/$2" })),
		e.host("*.paths.test",
			e.rule(lb.PathExact, "/dir/", "dir"),
			e.rule(lb.PathPrefix, "/api/v1", "api"),
			e.rule(lb.PathPrefix, "/admin", "a", forOtherClients),
			e.all("a")))

	e.expectUnchanged("root.test", "//", "//a", "/bucket/a//b", "/resize/https://example.org/a.png", "/a///?b=//")
	e.expectUnchanged("a.paths.test", "/bucket/a//b", "/api/v1//b", "/a?b=//")
	for url, want := range map[string]string{
		"http://a.paths.test//api/v1?b=//":    "api /api/v1?b=//",
		"https://a.paths.test/api///v1/b":     "api /api/v1/b",
		"http://a.paths.test/dir//":           "dir /dir/",
		"http://regex.test//api//a//b":        "a /a/b",
		"http://deep.test" + deep[2:] + "//a": "deep " + deep,
	} {
		r := e.get(url)
		check(e.T, r.err)
		e.equal(url, r.String()+" "+r.Header.Get("Got-Uri"), want)
	}

	body := strings.Repeat("a", 1<<20)
	e.equal("body", e.do(e.request(http.MethodPut, "http://a.paths.test//api/v1", strings.NewReader(body))).body == body, true)
	e.webSocket("http://a.paths.test//api/v1")()
}

func testSlashesObeyRule(e *env) {
	limitBody := func(r *lb.Rule) { r.MaxBodyBytes = 10 }
	e.applyConfig(e.configWithUsers(
		e.host("a.test",
			e.rule(lb.PathPrefix, "/a/allowed", "a", forThisClient),
			e.rule(lb.PathPrefix, "/a/others", "a", forOtherClients),
			e.rule(lb.PathPrefix, "/a/denied", "a", func(r *lb.Rule) { r.DeniedSources = prefixes("127.0.0.0/8") }),
			e.rule(lb.PathPrefix, "/a/private", "a", withPassword),
			e.rule(lb.PathPrefix, "/a/cors", "a", func(r *lb.Rule) { r.CORS = &lb.CORS{AllowOrigins: []string{"*"}} }),
			e.all("open")),
		e.host("same.test", e.rule(lb.PathPrefix, "/a", "a", limitBody), e.all("open", limitBody)),
		e.host("mixed.test", e.rule(lb.PathPrefix, "/a", "a", limitBody), e.all("open"))))

	for name, want := range map[string]string{"allowed": "a", "others": "403", "denied": "403", "private": "401", "other": "open"} {
		for _, prefix := range []string{"//a/", "/a//", "/a/\\", "/x/..//a/", "//%61///"} {
			e.equal(prefix+name, e.getRaw("a.test", prefix+name), want)
		}
		e.expect(want, "https://a.test/a/"+name+"//b")
	}
	e.expect("401", "http://a.test//a/private", "Connection", "Upgrade", "Upgrade", "websocket")
	e.expect("a", "http://a.test//a/private", "Authorization", basicCredentials("ann:secret"))
	for path, want := range map[string]bool{"//a/cors": true, "//other": false} {
		r := e.get("http://a.test"+path, "Origin", "https://b.test")
		check(e.T, r.err)
		e.equal("CORS for "+path, r.Header.Get("Access-Control-Allow-Origin") != "", want)
	}

	e.equal("body without authentication", e.do(e.request(http.MethodPut, "http://a.test//other", strings.NewReader("text"))).body, "text")

	e.expect("a", "http://same.test//a")
	e.equal("large body", e.do(e.request(http.MethodPost, "http://same.test//a", strings.NewReader("more than ten bytes"))), "413")
	e.equal("Location", e.expect("307", "https://mixed.test//a//b?c=//").Header.Get("Location"), "https://mixed.test/a/b?c=//")
	e.expectUnchanged("mixed.test", "/a//b")
}

// testWholeBodyAfterDelay sends the start of a body while Envoy waits for the proxy to merge slashes or count
// the request.
func testWholeBodyAfterDelay(e *env) {
	askWithBody := func(r *lb.Rule) {
		r.ExternalAuth = &lb.ExternalAuth{Forward: true, Backend: backendID("auth"), MaxBodyBytes: 10}
	}
	limited := func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{ConcurrentRequests: 100, BurstMultiplier: 1} }
	e.backend("auth", lb.Backend{})
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/a", "a", askWithBody)), e.host("limited.test", e.all("a", askWithBody, limited)))

	for host, path := range map[string]string{"a.test": "//a", "limited.test": "/"} {
		conn, err := net.Dial("tcp", e.plain.Bind.String())
		check(e.T, err)
		e.Cleanup(func() { conn.Close() })
		check(e.T, conn.SetDeadline(time.Now().Add(timeout)))

		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n8\r\nharmless\r\n", path, host)
		time.Sleep(200 * time.Millisecond) // Nothing shows that Envoy is waiting for the rest.
		fmt.Fprint(conn, "6\r\nhidden\r\n0\r\n\r\n")
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		check(e.T, err)
		response.Body.Close()
		e.equal(host, response.StatusCode, http.StatusRequestEntityTooLarge)
	}
}

func TestEnvoyKeepsRetryPolicyOfRule(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 4)
	endpoints := []netip.AddrPort{startWireBackend(t)}
	e.backends[backendID("wire")] = &layer7.Backend{Backend: lb.Backend{RuleRetries: true}, Endpoints: endpoints, MaxRequests: 100}
	retry := func(attempts int) func(*lb.Rule) {
		return func(r *lb.Rule) { r.Retry = &lb.Retry{Attempts: attempts} }
	}
	e.apply(e.host("never.test", e.all("wire", retry(0))), e.host("once.test", e.all("wire", retry(1))))

	for _, method := range []string{http.MethodGet, http.MethodDelete, http.MethodPost} {
		for host, want := range map[string]int{"never.test": http.StatusBadGateway, "once.test": http.StatusOK} {
			r := e.sendRaw(method, "/race", "Host: "+host, "Attempt: "+method+host, "Content-Length: 0")
			check(t, r.err)
			e.equal(method+" on "+host, r.StatusCode, want)
		}
	}
}
