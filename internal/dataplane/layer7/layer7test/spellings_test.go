//go:build e2e

package layer7test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// sendRaw sends a request that net/http would correct or refuse to send. Each header is a whole line.
func (e *env) sendRaw(method, target string, headers ...string) result {
	conn, err := net.DialTimeout("tcp", e.plain.Bind.String(), timeout)
	if err != nil {
		return result{err: err}
	}
	defer conn.Close()
	_ = conn.(*net.TCPConn).SetLinger(0) // Thousands of requests must not leave their ports in TIME_WAIT.
	_ = conn.SetDeadline(time.Now().Add(timeout))

	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\n%s\r\n\r\n", method, target, strings.Join(headers, "\r\n"))
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		return result{err: err}
	}
	body, err := io.ReadAll(response.Body)
	return result{response, string(body), err}
}

func (e *env) getRaw(host, target string) result {
	return e.sendRaw(http.MethodGet, target, "Host: "+host)
}

func (e *env) expectRefused(host string, targets ...string) {
	e.Helper()
	for _, target := range targets {
		if got := e.getRaw(host, target).String(); got != "400" && got != "403" {
			e.Errorf("GET %.80s on %s: got %s, want status 400 or 403", target, host, got)
		}
	}
}

func (e *env) expectUnchanged(host string, targets ...string) {
	e.Helper()
	for _, target := range targets {
		r := e.getRaw(host, target)
		check(e.T, r.err)
		e.equal("URI at the backend of "+host, r.Header.Get("Got-Uri"), target)
	}
}

func forOtherClients(r *lb.Rule) { r.Sources = prefixes("192.0.2.0/24") }

func forThisClient(r *lb.Rule) { r.Sources = prefixes("127.0.0.0/8") }

func testPathSpellings(e *env) {
	long := strings.Repeat("/kiosks-and-desks", 50)
	e.apply(e.host("open.test", e.all("a")), e.host("a.test",
		e.rule(lb.PathExact, "/metrics", "a", forOtherClients),
		e.rule(lb.PathExact, "/ours", "a", forThisClient),
		e.rule(lb.PathPrefix, long, "a", forOtherClients),
		e.rule(lb.PathPrefix, "/admin/public", "a"),
		e.rule(lb.PathPrefix, "/caf%C3%A9/a:b", "a", forOtherClients),
		e.rule(lb.PathPrefix, "/admin", "a", forOtherClients),
		e.rule(lb.PathPrefix, "/ours", "a", forThisClient),
		e.all("a")))

	e.expectRefused("a.test",
		"/x/..%2Fadmin/x", "/x%2f%2e%2e%2fadmin", "/x/..%5Cadmin", `/x\..\admin`, "/x/..;/admin", "/.%2Fadmin",
		"/admin%2Fx", "/admin;x/x", "/;x/admin", "/%2Fadmin", "/ADMIN", "/%41dmin", "/admin%00", "/admin/public/..%2Fx",
		"/metrics/", "/metrics;x", "/caf%c3%a9/a%3Ab", "/CAF%C3%89/a:b", "/caf%C3%A9;x%2Fy/a:b", strings.ToUpper(long))
	e.expectUnchanged("a.test",
		"/api/v4/projects/group%2Fname", "/administrator", "/admin/public/a%2Fb", "/metrics/x", "/x;jsessionid=1",
		"/ours/", "/ours/a%2Fb", "/x?next=/..%2Fadmin")
	e.expectUnchanged("open.test", "/a%2Fb", "/a%2F%2Fb;c")
}

func testExpressionSpellings(e *env) {
	e.apply(
		e.host("a.test",
			e.rule(lb.PathRegex, `/v\d+/.*\.css`, "a"),
			e.rule(lb.PathRegex, `/v\d+/admin(/|$).*`, "a", forOtherClients),
			e.rule(lb.PathExact, "/report", "a", forOtherClients, func(r *lb.Rule) { r.Method = http.MethodGet }),
			e.all("a")),
		e.host("b.test",
			e.rule(lb.PathRegex, `/files(.*)`, "a", func(r *lb.Rule) { r.RewritePath = "/public/$1" }),
			e.rule(lb.PathPrefix, "/assets", "a", func(r *lb.Rule) { r.RewritePrefix = "/public" })))

	e.expectRefused("a.test", "/V1/Admin", "/v1%2Fadmin/x", "/v1;x/admin;y", "/v1/admin/x;.css")
	e.expectUnchanged("a.test", "/v1/admin/x.css", "/v1/administrator", "/v1/a%2Fb")
	e.equal("HEAD", e.sendRaw(http.MethodHead, "/report", "Host: a.test"), "403")
	e.equal("DELETE", e.sendRaw(http.MethodDelete, "/report", "Host: a.test"), "a")

	e.expectRefused("b.test", "/assets/..%2Fsecret", "/files../secret", "/files..%2Fsecret", "/files%2e%2e/secret")
	e.equal("URI", e.expect("a", "http://b.test/assets/a%2Fb").Header.Get("Got-Uri"), "/public/a%2Fb")
	e.equal("URI", e.expect("a", "http://b.test/files.hidden").Header.Get("Got-Uri"), "/public/.hidden")
}

func testHostSpellings(e *env) {
	e.apply(e.host("", e.all("default")), e.host("a.test", e.all("a")), e.host("*.w.test", e.all("wildcard")))
	e.equal("Host of 255 bytes", e.getRaw(strings.Repeat("a", 248)+".w.test", "/"), "wildcard")
	e.equal("Host of 256 bytes", e.getRaw(strings.Repeat("a", 249)+".w.test", "/"), "400")
	for host, want := range map[string]string{
		"A.test.": "a", "a.test.:80": "a", "[::1]:80": "default", "my_host": "default",
		"a.test:@evil.test": "400", "a.test:evil": "400", "a.test:80:80": "400", "a.test..": "400", "%61.test": "400", "a.test,b.test": "400",
	} {
		e.equal("Host "+host, e.getRaw(host, "/"), want)
	}

	r := e.getRaw("evil.test", "http://a.test/")
	check(e.T, r.err)
	got := []string{r.String(), r.Header.Get("Got-Host"), r.Header.Get("Got-X-Forwarded-Host")}
	e.equal("absolute URI", got, []string{"a", "a.test", "a.test"})
}

func testForgedHeaders(e *env) {
	e.plain.ID.Port = 80 // The socket has another port.
	e.apply(e.host("a.test", e.all("a")))

	want := map[string]string{
		"X-Real-IP":                "127.0.0.1",
		"X-Forwarded-Port":         "80",
		"X-Forwarded-Scheme":       "http",
		"X-Scheme":                 "http",
		"X-Original-Forwarded-For": "",
		"X_Forwarded_For":          "",
		"X.Forwarded-For":          "",
		"X.Real.IP":                "",
		"X-Real_IP":                "",
		"Proxy":                    "",
		"X-Forwarded-Client-Cert":  "",
		"Ssl-Client-Verify":        "",
		"Ssl_Client_Subject_DN":    "",
		"X-Original-URL":           "",
		"X-Rewrite-URL":            "",
		"X-Envoy-Original-Path":    "",
		"X-Request-ID":             "forged",
		"Api_Key":                  "forged",
	}
	var headers []string
	for name := range want {
		headers = append(headers, name, "forged")
	}
	got := e.expect("a", "http://a.test/", headers...).Header
	for name, value := range want {
		e.equal(name, strings.Join(got.Values("Got-"+name), ","), value)
	}

	got = e.expect("a", "http://a.test/", "Connection", "X-Real-IP", "X-Forwarded-For", "192.0.2.1").Header
	e.equal("X-Real-IP that Connection names", got.Get("Got-X-Real-IP"), "127.0.0.1")
	e.equal("X-Original-Forwarded-For", got.Get("Got-X-Original-Forwarded-For"), "192.0.2.1")
	e.equal("has a generated X-Request-ID", got.Get("Got-X-Request-ID") != "", true)
}

func testRouteReplacesProxyHeaders(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) {
		r.RequestHeaders = lb.HeaderChanges{
			Remove: []string{"x-real-ip"},
			Set:    []lb.Header{{Name: "x-forwarded-port", Value: "443"}, {Name: "x-forwarded-prefix", Value: "/shop"}},
		}
	})))
	got := e.expect("a", "http://a.test/").Header
	for name, want := range map[string]string{"X-Real-IP": "", "X-Forwarded-Port": "443", "X-Forwarded-Prefix": "/shop"} {
		e.equal(name, strings.Join(got.Values("Got-"+name), ","), want)
	}
}

func testUpgradeBodyLimit(e *env) {
	e.apply(e.host("a.test", e.all("a", func(r *lb.Rule) { r.MaxBodyBytes = 1000 })))
	// With "close", no data plane waits for the body before it answers.
	r := e.sendRaw(http.MethodPost, "/", "Host: a.test", "Connection: Upgrade, close", "Upgrade: websocket", "Content-Length: 1001")
	if got := r.String(); got != "413" && got != "400" {
		e.Errorf("got %s, want status 413 or 400", got)
	}
}
