package externalcontrolplane

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
)

// connTracker counts a server's connections.
type connTracker struct {
	mu      sync.Mutex
	active  map[net.Conn]bool
	total   int
	changed chan struct{}
}

func newConnTracker() *connTracker {
	return &connTracker{active: map[net.Conn]bool{}, changed: make(chan struct{}, 1)}
}

func (o *connTracker) set(c net.Conn, s http.ConnState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch s {
	case http.StateNew:
		o.active[c] = true
		o.total++
	case http.StateClosed:
		delete(o.active, c)
	default:
		return
	}
	select {
	case o.changed <- struct{}{}:
	default:
	}
}

// waitClosed waits until all connections are closed. It gives up before idleTimeout, so it succeeds
// only if the probe closed the connections itself.
func (o *connTracker) waitClosed(t *testing.T, least int) {
	t.Helper()
	end := time.After(idleTimeout / 2)
	for {
		o.mu.Lock()
		now, ever := len(o.active), o.total
		o.mu.Unlock()
		if now == 0 && ever >= least {
			return
		}
		select {
		case <-o.changed:
		case <-end:
			t.Fatalf("%d of %d connections are still open, want 0 of at least %d", now, ever, least)
		}
	}
}

func TestProbeClosesConnections(t *testing.T) {
	responses := map[string]string{"/version": `{"gitVersion": "v1.37.0"}`, "/api/v1/namespaces/kube-system": `{"metadata": {"uid": "its-uid"}}`}
	for name, c := range map[string]struct {
		with  rest.Config
		code  int
		found bool
	}{
		"a token":            {rest.Config{BearerToken: "token"}, http.StatusOK, true},
		"a password":         {rest.Config{Username: "a", Password: "b"}, http.StatusOK, true},
		"a user agent":       {rest.Config{UserAgent: "a"}, http.StatusOK, true},
		"no credentials":     {rest.Config{}, http.StatusOK, true},
		"invalid token":      {rest.Config{BearerToken: "token"}, http.StatusUnauthorized, false},
		"server unavailable": {rest.Config{BearerToken: "token"}, http.StatusServiceUnavailable, false},
	} {
		t.Run(name, func(t *testing.T) {
			connections := newConnTracker()
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.WriteHeader(c.code)
				_, _ = io.WriteString(w, responses[r.URL.Path]) // A failed write shows up in the probe result.
			}))
			s.Config.ConnState = connections.set
			s.StartTLS()
			t.Cleanup(s.Close)
			at := c.with
			at.Host, at.CAData = s.URL, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
			for probe := range 3 {
				if got := probeAPIServer(t.Context(), &at); got.available() != c.found {
					t.Fatalf("unexpected result %+v", got)
				}
				connections.waitClosed(t, probe+1)
			}
		})
	}
}

// A probe that is canceled during the TLS handshake must close its connection.
func TestCanceledProbeClosesConnection(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = frozen.Close() })
	connections := newConnTracker()
	for probe := range 3 {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			c, err := frozen.Accept()
			if err != nil {
				t.Error(err)
				return
			}
			connections.set(c, http.StateNew)
			go func() {
				_, _ = io.Copy(io.Discard, c) // Block until the client closes the connection.
				_ = c.Close()
				connections.set(c, http.StateClosed)
			}()
		}()
		if got := probeAPIServer(ctx, &rest.Config{Host: "https://" + frozen.Addr().String(), BearerToken: "token"}); got.available() {
			t.Fatalf("unexpected result %+v", got)
		}
		connections.waitClosed(t, probe+1)
	}
}
