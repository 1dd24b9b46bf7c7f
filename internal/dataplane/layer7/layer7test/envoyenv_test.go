//go:build e2e || long

package layer7test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

// newEnvoyEnv starts an Envoy for one test. Tests that run at the same time need different numbers.
func newEnvoyEnv(t *testing.T, number uint32, args ...string) *env {
	return newEnv(t, startExportingEnvoy(t, envoy.CollectorOptions{}, args...), number)
}

// serveBackend starts a backend that accepts any number and size of requests.
func (e *env) serveBackend(id lb.BackendID, handler http.HandlerFunc) lb.BackendID {
	server := httptest.NewUnstartedServer(handler)
	server.Config.MaxHeaderBytes = 16 << 20
	server.Start()
	e.Cleanup(func() { server.Config.Close() })

	endpoint := netip.MustParseAddrPort(server.Listener.Addr().String())
	e.backends[id] = &layer7.Backend{Endpoints: []netip.AddrPort{endpoint}, MaxMirrored: 10_000}
	return id
}

func answerEmpty(http.ResponseWriter, *http.Request) {}

// answerAfter returns a handler that takes some time.
func answerAfter(delay time.Duration) http.HandlerFunc {
	return func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(delay):
		case <-r.Context().Done():
		}
	}
}

// tenantHost returns the host ID.test, whose only rule leads to a backend with the handler.
func (e *env) tenantHost(id lb.TenantID, handler http.HandlerFunc) *lb.Host {
	backend := e.serveBackend(lb.BackendID{Tenant: id, Pool: "web"}, handler)
	rule := &lb.Rule{Tenant: id, Route: "web", Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: backend}
	h := e.host(string(id)+".test", rule)
	h.Tenant = id
	return h
}

// authenticatedHost is like tenantHost, but the handler is the authenticator.
func (e *env) authenticatedHost(id lb.TenantID, handler http.HandlerFunc) *lb.Host {
	h := e.tenantHost(id, answerEmpty)
	h.Rules[0].ExternalAuth = &lb.ExternalAuth{Backend: e.serveBackend(lb.BackendID{Tenant: id, Pool: "auth"}, handler)}
	return h
}

// status returns 0 if the request has failed.
func (r result) status() int {
	if r.err != nil {
		return 0
	}
	return r.StatusCode
}

// connect returns a connection that outlasts every timeout under test.
func (e *env) connect(to netip.AddrPort) net.Conn {
	e.Helper()
	c, err := net.Dial("tcp", to.String())
	check(e.T, err)
	e.Cleanup(func() { c.Close() })
	check(e.T, c.SetDeadline(time.Now().Add(2*timeout)))
	return c
}

// begin sends a GET request on a new connection, and does not wait for the response.
func (e *env) begin(host, target string, headers ...string) net.Conn {
	c := e.connect(e.plain.Bind)
	writeRequest(c, host, target, headers...)
	return c
}

func writeRequest(c net.Conn, host, target string, headers ...string) {
	lines := append([]string{"Host: " + host}, headers...)
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\n%s\r\n\r\n", target, strings.Join(lines, "\r\n"))
}

// readHeaders reads a response without its body.
func readHeaders(c net.Conn) result {
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	return result{Response: response, err: err}
}

// statusFrom serves h, and sends it one request.
func (e *env) statusFrom(h *lb.Host, target string, headers ...string) int {
	e.apply(h)
	return readHeaders(e.begin(h.Name, target, headers...)).status()
}

// runtimeFile returns the path of a file in Envoy's socket directory.
func (e *env) runtimeFile(name string) string {
	return filepath.Join(filepath.Dir(e.accessLog), "envoy", name)
}

// envoyHeap returns the bytes that Envoy has allocated.
func (e *env) envoyHeap() int64 {
	admin := &http.Transport{DisableKeepAlives: true}
	admin.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", e.runtimeFile("admin.sock"))
	}
	r := send(admin, e.request(http.MethodGet, "http://admin/memory", nil))
	check(e.T, r.err)

	var memory struct {
		Allocated int64 `json:"allocated,string"`
	}
	check(e.T, json.Unmarshal([]byte(r.body), &memory))
	return memory.Allocated
}

// documentedLimits returns the values in a table of the reference, in bytes, items or nanoseconds. It fails
// the test unless the rows and the cases have the same names.
func documentedLimits[Case any](t *testing.T, heading string, cases map[string]Case) map[string]int64 {
	page, err := os.ReadFile("../../../../docs/reference/http-limits.md")
	check(t, err)
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	_, rows, _ := strings.Cut(section, "--- |\n")

	units := map[string]int64{
		"": 1, "byte": 1, "KiB": 1 << 10, "second": int64(time.Second), "minute": int64(time.Minute), "hour": int64(time.Hour),
	}
	limits := map[string]int64{}
	for _, row := range regexp.MustCompile(`(?m)^\| (.+?) \| (.+?) \|`).FindAllStringSubmatch(rows, -1) {
		digits, unit, _ := strings.Cut(strings.TrimPrefix(row[2], "About "), " ")
		number, err := strconv.ParseInt(strings.ReplaceAll(digits, ",", ""), 10, 64)
		check(t, err)
		limits[row[1]] = number * units[strings.TrimSuffix(unit, "s")]
	}

	documented, tested := slices.Sorted(maps.Keys(limits)), slices.Sorted(maps.Keys(cases))
	if !slices.Equal(documented, tested) {
		t.Fatalf("the reference lists %q, but the cases are %q", documented, tested)
	}
	return limits
}
