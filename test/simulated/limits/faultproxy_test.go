//go:build long

package limits_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// faultMode selects which API server faults to inject.
type faultMode int

const (
	noFaults faultMode = iota
	// flaky delays, drops or rejects some requests and truncates watches.
	flaky
	// rejectAll fails every request with status 429, 500 or 503.
	rejectAll
)

// retryAfter is the Retry-After value of 429 responses. It must be whole seconds.
const retryAfter = 2 * time.Second

// faultProxy injects faults between a component and the API server. The faults are deterministic
// for a given seed and request order.
type faultProxy struct {
	server *httptest.Server
	next   *httputil.ReverseProxy
	seed   uint64

	mu       sync.Mutex
	mode     faultMode
	requests uint64
	// setMode resets the following fields.
	received int
	retryAt  map[string]time.Time // Earliest allowed retry for each request.
	early    map[string]int       // Number of retries that ignored Retry-After.
}

func startFaultProxy(t *testing.T, hub *rest.Config, seed uint64) *faultProxy {
	t.Helper()
	transport, err := rest.TransportFor(&rest.Config{Host: hub.Host, TLSClientConfig: rest.TLSClientConfig{CAData: hub.CAData}})
	if err != nil {
		t.Fatal(err)
	}
	to, err := url.Parse(hub.Host)
	if err != nil {
		t.Fatal(err)
	}
	f := &faultProxy{seed: seed, retryAt: map[string]time.Time{}, early: map[string]int{}}
	f.next = &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) },
		ModifyResponse: func(r *http.Response) error {
			if after, ok := r.Request.Context().Value(truncateKey{}).(int64); ok {
				r.Body = &truncatedBody{r.Body, after}
			}
			return nil
		},
	}
	f.server = httptest.NewUnstartedServer(f)
	f.server.EnableHTTP2 = true
	f.server.Config.ErrorLog = f.next.ErrorLog
	f.server.StartTLS()
	t.Cleanup(func() {
		f.server.CloseClientConnections()
		f.server.Close()
	})
	return f
}

// wrapKubeconfig writes a copy of kubeconfig that connects through f and returns its path.
func (f *faultProxy) wrapKubeconfig(t *testing.T, kubeconfig string) string {
	t.Helper()
	cfg, err := clientcmd.LoadFromFile(kubeconfig)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cfg.Clusters {
		c.Server = f.server.URL
		c.CertificateAuthorityData = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.server.Certificate().Raw})
	}
	path := filepath.Join(t.TempDir(), "kubeconfig")
	if err := clientcmd.WriteToFile(*cfg, path); err != nil {
		t.Fatal(err)
	}
	return path
}

// setMode changes the fault mode and returns the request counts of the previous mode. Switching to
// rejectAll also closes open connections.
func (f *faultProxy) setMode(w faultMode) (received int, early map[string]int) {
	f.mu.Lock()
	received, early = f.received, f.early
	f.mode, f.received, f.retryAt, f.early = w, 0, map[string]time.Time{}, map[string]int{}
	f.mu.Unlock()
	if w == rejectAll {
		f.server.CloseClientConnections()
	}
	return received, early
}

// record counts a request and returns the current mode and a random source for the request.
func (f *faultProxy) record(what string) (faultMode, *rand.Rand) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	f.received++
	if time.Now().Before(f.retryAt[what]) {
		f.early[what]++
	}
	return f.mode, rand.New(rand.NewPCG(f.seed, f.requests))
}

// reject responds with an error status. It adds Retry-After to a 429.
func (f *faultProxy) reject(w http.ResponseWriter, what string, status int) {
	if status == http.StatusTooManyRequests {
		w.Header().Set("Retry-After", fmt.Sprint(int(retryAfter/time.Second)))
		f.mu.Lock()
		f.retryAt[what] = time.Now().Add(retryAfter - 100*time.Millisecond)
		f.mu.Unlock()
	}
	http.Error(w, "injected fault", status)
}

// ServeHTTP implements http.Handler.
func (f *faultProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	watch := r.URL.Query().Get("watch") != ""
	what := fmt.Sprintf("%s %s watch=%v", r.Method, r.URL.Path, watch)
	now, rng := f.record(what)
	switch n := rng.IntN(100); {
	case now == noFaults:
	case now == rejectAll && n < 50, n < 8:
		f.reject(w, what, http.StatusTooManyRequests)
		return
	case now == rejectAll && n < 75, n < 12:
		f.reject(w, what, http.StatusInternalServerError)
		return
	case now == rejectAll, n < 20:
		f.reject(w, what, http.StatusServiceUnavailable)
		return
	case n < 30:
		panic(http.ErrAbortHandler) // Reset the stream without forwarding the request.
	case n < 40 && !watch: // Forward the request but drop the response.
		r = withTruncation(r, 0)
	case watch && n < 80:
		r = withTruncation(r, rng.Int64N(20_000))
	case n < 70:
		select {
		case <-time.After(time.Duration(rng.IntN(1500)) * time.Millisecond):
		case <-r.Context().Done():
			return
		}
	}
	f.next.ServeHTTP(w, r)
}
