//go:build e2e

package layer7test

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

const differencesPage = "../../../../docs/reference/nginx-differences.md"

// Each known difference is the title of a row on differencesPage, which is generated from the table of differences.
const (
	normalizedPaths = "Normalized paths"
	repeatedSlashes = "Repeated slashes"
	rawBytes        = "Bytes above 127 in a path"
	httpUpgrades    = "Upgrades to HTTP/2 or TLS"
	otherRetries    = "Retries of HEAD"
	invalidResponse = "Status 204 with a body encoding"
	largerLimits    = "Large headers"
	moreMethods     = "TRACE and lower-case methods"
	untypedQuery    = "QUERY without Content-Type"
)

// wireRequest is one entry of the corpus.
type wireRequest struct {
	method, target, body string
	headers              []string
	// difference is empty if both proxies must behave alike.
	difference string
}

// TestSameAsNginx compares what clients and backends see through Envoy and through nginx.
func TestSameAsNginx(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 250)
	e.plain.StrictHeaderNames = true
	backend := startWireBackend(t)
	e.backends[backendID("wire")] = &layer7.Backend{Endpoints: []netip.AddrPort{backend}, MaxRequests: 100}
	e.apply(e.host("a.test", e.rule(lb.PathPrefix, "/private", "wire", forOtherClients), e.all("wire")))
	reference := netip.AddrPortFrom(e.plain.Bind.Addr(), 28081)
	startReferenceNginx(e, reference, backend)

	page, err := os.ReadFile(differencesPage)
	check(t, err)
	for _, x := range slices.Concat(requestCorpus(), connectionCorpus()) {
		got, want := x.through(t, e.plain.Bind), x.through(t, reference)
		name := fmt.Sprintf("%s %.60q %.100q", x.method, x.target, x.headers)
		switch {
		case x.difference == "" && got != want:
			t.Errorf("%s:\nEnvoy: %.400q\nnginx: %.400q", name, got, want)
		case x.difference != "" && got == want:
			t.Errorf("%s no longer shows the difference %q: %.400q", name, x.difference, got)
		case x.difference != "" && !strings.Contains(string(page), "| "+x.difference+" |"):
			t.Errorf("%s has no row %q", differencesPage, x.difference)
		}
	}
}

func TestEnvoyServesHTTP10WithoutHost(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 249)
	e.apply(e.host("", e.all("unlisted")))

	conn, err := net.Dial("tcp", e.plain.Bind.String())
	check(t, err)
	defer conn.Close()
	check(t, conn.SetDeadline(time.Now().Add(timeout)))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	check(t, err)
	defer response.Body.Close()
	e.equal("status", response.StatusCode, http.StatusOK)
}

func TestEnvoyUpgradesAndMethodsObeyRules(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 249)
	e.backends[backendID("wire")] = &layer7.Backend{Endpoints: []netip.AddrPort{startWireBackend(t)}, MaxRequests: 100}
	e.apply(e.host("a.test",
		e.all("wire", forOtherClients, func(r *lb.Rule) { r.Headers = []lb.HeaderMatch{{Name: "upgrade", Value: "DERP"}} }),
		e.all("wire", forOtherClients, func(r *lb.Rule) { r.Method = http.MethodDelete }),
		e.all("wire")))

	e.equal("lower-case method", e.sendRaw("delete", "/", "Host: a.test"), "400")
	for offer, want := range map[string]string{"DERP": "403", "h2c": "200", "H2C, h2c": "200", "HTTP/2.0": "200", "SPDY/3.1": "101"} {
		x := wireRequest{target: "/accept", headers: []string{"Connection: Upgrade", "Upgrade: " + offer, "X-Fairlead-Upgrade: h2c"}}
		got := x.through(t, e.plain.Bind)
		if !strings.HasPrefix(got, want) || strings.Contains(got, "h2c") {
			t.Errorf("Upgrade: %s: got %q, want status %s without h2c", offer, got, want)
		}
	}
}

func requestCorpus() []wireRequest {
	corpus := []wireRequest{
		{method: "TRACE", difference: moreMethods},
		{method: "QUERY", headers: []string{"Content-Type: text/plain", "Content-Length: 3"}, body: "abc"},
		{method: "QUERY", difference: untypedQuery},
		{method: "get", difference: moreMethods},
		{target: "/caf\xc3\xa9", difference: rawBytes},
		{target: "/?caf\xc3\xa9", difference: rawBytes},
		{target: "//a", difference: repeatedSlashes},
		{headers: slices.Repeat([]string{"X-List: 1"}, 101)},
		{target: "http://a.test/absolute?a=b"},
		{headers: []string{"Api_Key: 1"}},
		{headers: []string{"Api.Key: 1"}},
		{headers: []string{"Cookie: " + strings.Repeat("a", 8000)}},
		{headers: []string{"Cookie: " + strings.Repeat("a", 20000)}, difference: largerLimits},
		{headers: []string{"X-List: 1", "X-List: 2"}},
		{headers: []string{"Cookie: a=1", "Cookie: b=2"}},
		{method: "POST", headers: []string{"Transfer-Encoding: chunked"}, body: "2\r\nab\r\n1\r\nc\r\n0\r\n\r\n"},
		{method: "PUT", headers: []string{"Expect: 100-continue", "Content-Length: 3"}, body: "abc"},
		{target: "/no-content", difference: invalidResponse},
	}
	for method := range strings.FieldsSeq(`GET HEAD POST PUT PATCH DELETE OPTIONS PROPFIND MKCALENDAR REPORT PURGE
		BAN LIST VERSION-CONTROL RPC_IN_DATA`) {
		corpus = append(corpus,
			wireRequest{method: method},
			wireRequest{method: method, target: "/private"},
			wireRequest{method: method, headers: []string{"Content-Length: 3"}, body: "abc"})
	}
	for segment := range strings.FieldsSeq(`a A.b a%2Fb a%2fb a%20b a+b a;b=c a:b@c a,b ~a (a) a=b&c %C3%A9 %25 a... [a] * $a !a`) {
		for _, query := range []string{"", "?", "?a=1&a=2", "?u=http://b//c/../d", "?%zz=%2E|{}"} {
			corpus = append(corpus, wireRequest{target: "/x/" + segment + query}, wireRequest{target: "/" + segment + "/" + query})
		}
	}
	for target := range strings.FieldsSeq(`/a/./b /a/../b /a%2Eb /%61 /a\b`) {
		corpus = append(corpus, wireRequest{target: target, difference: normalizedPaths})
	}
	for target := range strings.FieldsSeq(`/a//b /a/b/// /a/https://b/c /private//a //private /a/../private /%70rivate/a`) {
		corpus = append(corpus, wireRequest{target: target})
	}
	for _, value := range []string{"a", "a,  b", `"a"`, "caf\xc3\xa9", "a\tb", "%REQ(host)%"} {
		for _, name := range []string{"X-Value", "x-VALUE", "Authorization", "Range", "X-Real-IP", "X-Forwarded-Proto", "Proxy"} {
			corpus = append(corpus, wireRequest{headers: []string{name + ": " + value}})
		}
	}
	return corpus
}

func connectionCorpus() []wireRequest {
	corpus := []wireRequest{
		{method: "GET", target: "/race"},
		{method: "PUT", target: "/race", headers: []string{"Content-Length: 3"}, body: "abc"},
		{method: "DELETE", target: "/race"},
		{method: "OPTIONS", target: "/race"},
		{method: "HEAD", target: "/race", difference: otherRetries},
		{method: "PATCH", target: "/race", headers: []string{"Content-Length: 0"}},
		{method: "POST", target: "/race", headers: []string{"Content-Length: 0"}},
	}
	for _, protocol := range []string{"websocket", "WebSocket", "SPDY/3.1", "tailscale-control-protocol", "DERP", "tcp", "made-up/1"} {
		headers := []string{"Connection: keep-alive, Upgrade", "Upgrade: " + protocol}
		for _, target := range []string{"/accept", "/ignore", "/private"} {
			corpus = append(corpus,
				wireRequest{target: target, headers: headers},
				wireRequest{method: "POST", target: target, headers: append([]string{"Content-Length: 0"}, headers...)})
		}
	}
	for _, protocol := range []string{"h2c", "TLS/1.2"} {
		headers := []string{"Connection: Upgrade", "Upgrade: " + protocol}
		corpus = append(corpus,
			wireRequest{target: "/ignore", headers: headers},
			wireRequest{target: "/accept", headers: headers, difference: httpUpgrades})
	}
	return corpus
}

// through sends the request to a proxy, and describes the outcome.
func (x wireRequest) through(t *testing.T, proxy netip.AddrPort) string {
	conn, err := net.Dial("tcp", proxy.String())
	check(t, err)
	defer conn.Close()
	check(t, conn.SetDeadline(time.Now().Add(timeout)))
	method := cmp.Or(x.method, http.MethodGet)
	// Each proxy has its own port, which thus identifies its attempts to the backend.
	headers := append([]string{"Host: a.test", fmt.Sprintf("Attempt: %s %d", method, proxy.Port())}, x.headers...)
	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\n%s\r\n\r\n%s", method, cmp.Or(x.target, "/"), strings.Join(headers, "\r\n"), x.body)

	reader := bufio.NewReader(conn)
	response, err := http.ReadResponse(reader, &http.Request{Method: method})
	if err == nil && response.StatusCode == http.StatusContinue {
		response, err = http.ReadResponse(reader, &http.Request{Method: method})
	}
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusSwitchingProtocols {
		fmt.Fprintln(conn, "ping")
		line, _ := reader.ReadString('\n')
		return fmt.Sprintf("101 %s %s %s", response.Header.Get("Upgrade"), line, response.Header.Get("Seen"))
	}
	hasServer := response.Header.Get("Server") != ""
	return fmt.Sprintln(response.StatusCode, hasServer, response.Header.Values("Set-Cookie"), response.Header.Get("Seen"))
}

// startWireBackend describes each request in the response header Seen. /race closes the connection at
// the first request with each Attempt header, and /accept accepts any upgrade.
func startWireBackend(t *testing.T) netip.AddrPort {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var attempts attemptLog
	server := &http.Server{ReadHeaderTimeout: timeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen := describeRequest(r)
		var raw string
		switch {
		case r.URL.Path == "/race" && attempts.isFirst(r.Header.Get("Attempt")):
		case r.URL.Path == "/no-content":
			raw = "HTTP/1.1 204 No Content\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
		case r.URL.Path == "/accept" && r.Header.Get("Upgrade") != "":
			raw = fmt.Sprintf("HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: %s\r\nSeen: %s\r\n\r\n", r.Header.Get("Upgrade"), seen)
		default:
			w.Header().Set("Seen", seen)
			w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
			return
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, raw)
		if r.URL.Path == "/accept" {
			_, _ = io.Copy(conn, buffered)
		}
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Close() })
	return netip.MustParseAddrPort(listener.Addr().String())
}

type attemptLog struct{ seen sync.Map }

func (l *attemptLog) isFirst(id string) bool {
	_, repeated := l.seen.LoadOrStore(id, true)
	return !repeated
}

// describeRequest omits the headers that frame the message, or that differ between any two proxies.
func describeRequest(r *http.Request) string {
	body, _ := io.ReadAll(r.Body)
	text := fmt.Sprintf("%s %q %s %q", r.Method, r.RequestURI, r.Host, body)
	omitted := []string{"Attempt", "Connection", "Content-Length", "Upgrade", "X-Forwarded-Port", "X-Request-Id"}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !slices.Contains(omitted, name) {
			separator := ","
			if name == "Cookie" {
				separator = "; "
			}
			value := strings.Join(r.Header[name], separator)
			text += fmt.Sprintf(" %s=%d:%.40q", name, len(value), value)
		}
	}
	return text
}

// referenceConfig has the values that ingress-nginx uses by default.
const referenceConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {}
http {
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  large_client_header_buffers 4 8k;
  map $http_upgrade $connection_header { "" ""; default upgrade; }
  upstream backend { server %[2]s max_fails=0; server %[2]s max_fails=0; keepalive 320; }
  server {
    listen %[1]s;
    location /private { deny all; }
    location / {
      proxy_pass http://backend;
      proxy_http_version 1.1;
      proxy_buffering off;
      proxy_next_upstream error timeout;
      proxy_next_upstream_tries 3;
      proxy_set_header Connection $connection_header;
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Host $http_host;
      proxy_set_header Proxy "";
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_set_header X-Forwarded-Host $http_host;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Forwarded-Scheme $scheme;
      proxy_set_header X-Real-IP $remote_addr;
      proxy_set_header X-Scheme $scheme;
    }
  }
}
`

func startReferenceNginx(e *env, address, backend netip.AddrPort) {
	dir := e.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	check(e.T, os.WriteFile(config, fmt.Appendf(nil, referenceConfig, address, backend), 0o600))
	command := exec.Command(program(e.T, "hack/deps.sh nginx", "nginx", "/usr/sbin/nginx"), "-p", dir, "-c", config, "-e", "stderr")
	command.Stderr = e.Output()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(e.T, command.Start())
	e.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	e.eventually("nginx to listen", func() bool {
		conn, err := net.Dial("tcp", address.String())
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}
