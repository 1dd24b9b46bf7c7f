//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// TestFakeAPIServerFailureModes checks that the fake hangs and crashes like a real API server,
// which the scenarios rely on.
func TestFakeAPIServerFailureModes(t *testing.T) {
	requested := make(chan *url.URL, 1)
	backend := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/watch" {
			requested <- r.URL
		}
		fmt.Fprint(w, "hello from "+r.Host)
	}))
	t.Cleanup(backend.Close)
	at := netip.MustParseAddrPort("127.77.200.1:6443")
	cert, key, err := newServingCert(nil, at.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	f, err := startFakeAPIServer("machine-1", at, netip.MustParseAddrPort(strings.TrimPrefix(backend.URL, "https://")), pair)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.crash)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	get := func(path string, timeout time.Duration) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		return sendRequest(ctx, nil, &tls.Config{RootCAs: roots}, "https://"+at.String()+path)
	}
	serves := func() {
		t.Helper()
		for _, path := range []string{"/readyz", "/api"} {
			if responder, err := get(path, waitTimeout); err != nil || responder != "machine-1" {
				t.Errorf("%s: %q, %v", path, responder, err)
			}
		}
	}
	serves()

	if _, err := get("/watch?watch=true&sendInitialEvents=true&resourceVersion=7", waitTimeout); err != nil {
		t.Error(err)
	}
	if q := (<-requested).Query(); q.Has("resourceVersion") || !q.Has("watch") {
		t.Errorf("backend got query %s, want watch without resourceVersion", q.Encode())
	}

	f.hang()
	if _, err := get("/api", 100*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("request during a hang: got %v, want a timeout", err)
	}
	f.resume()
	serves()

	open := func(n int) {
		t.Helper()
		poll.Eventually(t, waitTimeout, fmt.Sprintf("%d open connections", n), func(context.Context) error {
			if has := len(f.openConns()); has != n {
				return fmt.Errorf("got %d", has)
			}
			return nil
		})
	}
	open(0)
	answered := make(chan error)
	f.hang()
	go func() {
		_, err := get("/api", waitTimeout)
		answered <- err
	}()
	open(1)
	f.crash()
	if err := <-answered; err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("request in flight during a crash: got %v, want a connection error", err)
	}
	if _, err := get("/api", waitTimeout); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("request after a crash: got %v, want ECONNREFUSED", err)
	}
}
