//go:build e2e

package recorded

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"sync"
	"testing"
)

// These backends are not those of the Ingresses' paths.
const (
	roleErrors = "errors"
	roleAuth   = "auth"
)

// roles holds the role of the backend at each port of the recording.
var roles = map[uint16]string{18081: "a", 18082: "b", 18083: "c", 18084: "canary", 18085: roleErrors, 18086: roleAuth}

// backends behaves like the backends of the recording. Headers that start with X-Test- control it.
type backends struct {
	// addresses is keyed like roles.
	addresses map[uint16]netip.AddrPort

	mu sync.Mutex
	// seen holds the requests by their header X-Test-Id.
	seen map[string][]*seenRequest
}

func startBackends(t *testing.T) *backends {
	b := &backends{addresses: map[uint16]netip.AddrPort{}, seen: map[string][]*seenRequest{}}
	for port, role := range roles {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			b.record(role, r)
			respond(role, w, r)
		}))
		t.Cleanup(server.Close)
		b.addresses[port] = netip.MustParseAddrPort(server.Listener.Addr().String())
	}
	return b
}

// record logs r before it reads the body, so that the start of a refused body counts too.
func (b *backends) record(role string, r *http.Request) {
	headers := r.Header.Clone()
	headers.Set("Host", r.Host)
	seen := &seenRequest{Service: role, Method: r.Method, URI: r.RequestURI, Headers: normalize(headers), Framing: "none", isPartial: true}
	if len(r.TransferEncoding) > 0 {
		seen.Framing = "chunked"
	} else if r.Header.Get("Content-Length") != "" {
		seen.Framing = "length"
	}

	id := r.Header.Get("X-Test-Id")
	b.mu.Lock()
	b.seen[id] = append(b.seen[id], seen)
	b.mu.Unlock()

	length, err := io.Copy(io.Discard, r.Body)
	b.mu.Lock()
	seen.Length = length
	seen.isPartial = err != nil
	b.mu.Unlock()
}

func (b *backends) requestsFor(id string) (requests []seenRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, seen := range b.seen[id] {
		requests = append(requests, *seen)
	}
	return requests
}

func respond(role string, w http.ResponseWriter, r *http.Request) {
	var status int
	headers := map[string]string{}
	switch role {
	case roleAuth:
		status, headers = authenticate(r.Header.Get("X-Test-Auth"))
	case roleErrors:
		status, _ = strconv.Atoi(r.Header.Get("X-Code"))
	default:
		status, _ = strconv.Atoi(r.Header.Get("X-Test-Status"))
		_ = json.Unmarshal([]byte(r.Header.Get("X-Test-Headers")), &headers) // Most requests lack the header.
	}

	for name, value := range headers {
		w.Header().Set(name, value)
	}
	w.Header().Set("X-Test-Service", role)
	w.Header().Set("Content-Type", "text/plain")
	w.WriteHeader(cmp.Or(status, http.StatusOK))
	fmt.Fprintf(w, "service %s\n", role)
}

func authenticate(credentials string) (status int, headers map[string]string) {
	switch credentials {
	case "good":
		return http.StatusOK, map[string]string{"X-User": "alice", "X-Email": "alice@example.com"}
	case "refresh":
		return http.StatusOK, map[string]string{"X-User": "alice", "Set-Cookie": "token=new; Path=/"}
	case "bad":
		return http.StatusForbidden, nil
	case "moved":
		return http.StatusFound, map[string]string{"Location": "https://login.example.com/"}
	case "broken":
		return http.StatusServiceUnavailable, nil
	}
	return http.StatusUnauthorized, map[string]string{"WWW-Authenticate": "Bearer"}
}
