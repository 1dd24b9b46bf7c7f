package app

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/prometheus/client_golang/prometheus"
	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/cert"
)

// startReviewServer starts a fake API server that authenticates the tokens "prometheus" and
// "stranger", and allows only the first to get /metrics.
func startReviewServer(t *testing.T) *rest.Config {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/tokenreviews") {
			review := &authenticationv1.TokenReview{}
			if err := json.NewDecoder(r.Body).Decode(review); err != nil {
				t.Error(err)
			}
			review.Status.Authenticated = review.Spec.Token == "prometheus" || review.Spec.Token == "stranger"
			review.Status.User.Username = review.Spec.Token
			_ = json.NewEncoder(w).Encode(review)
			return
		}
		review := &authorizationv1.SubjectAccessReview{}
		if err := json.NewDecoder(r.Body).Decode(review); err != nil {
			t.Error(err)
		}
		a := review.Spec.NonResourceAttributes
		review.Status.Allowed = review.Spec.User == "prometheus" && a != nil && a.Path == "/metrics" && a.Verb == "get"
		_ = json.NewEncoder(w).Encode(review)
	}))
	t.Cleanup(s.Close)
	return &rest.Config{Host: s.URL, ContentConfig: rest.ContentConfig{ContentType: "application/json"}}
}

// startMetricsServer serves one metric and returns the server's address.
func startMetricsServer(t *testing.T, o MetricsOptions) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o.Address = l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "fairlead_test"}))
	stop, err := serveMetrics(o, startReviewServer(t), healthMux(func() bool { return true }, ""), registry, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return o.Address
}

// insecureClient returns a client that accepts self-signed certificates.
func insecureClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
}

// The health endpoints are open, but /metrics requires authorization.
func TestMetricsAreSecure(t *testing.T) {
	address := startMetricsServer(t, MetricsOptions{Secure: true})
	for _, test := range []struct {
		path, token string
		want        int
	}{
		{"/healthz", "", http.StatusOK},
		{"/readyz", "", http.StatusOK},
		{"/metrics", "", http.StatusUnauthorized},
		{"/metrics", "nobody", http.StatusUnauthorized},
		{"/metrics", "stranger", http.StatusForbidden},
		{"/metrics", "prometheus", http.StatusOK},
		{"/else", "prometheus", http.StatusNotFound},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address+test.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if test.token != "" {
			req.Header.Set("Authorization", "Bearer "+test.token)
		}
		res, err := insecureClient().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close()
		if err != nil || res.StatusCode != test.want {
			t.Errorf("%s as %q: got %d %s %v, want %d", test.path, test.token, res.StatusCode, body, err, test.want)
		}
		if shown := strings.Contains(string(body), "fairlead_test"); shown != (test.path == "/metrics" && test.want == http.StatusOK) {
			t.Errorf("%s as %q shows metrics: %t", test.path, test.token, shown)
		}
	}
	// Plain HTTP requests must fail.
	if res, err := http.Get("http://" + address + "/healthz"); err == nil {
		_ = res.Body.Close()
		if res.StatusCode != http.StatusBadRequest {
			t.Errorf("plain HTTP: got %s, want 400", res.Status)
		}
	}
}

func TestMetricsCertificateIsReloaded(t *testing.T) {
	dir := t.TempDir()
	first := writePair(t, dir)
	address := startMetricsServer(t, MetricsOptions{Secure: true, CertDir: dir})
	if got := servedCertificate(t, address); !bytes.Equal(got, first) {
		t.Error("the served certificate differs from the one in the directory")
	}
	second := writePair(t, dir)
	poll.Eventually(t, 30*time.Second, "the next certificate", func(context.Context) error {
		if !bytes.Equal(servedCertificate(t, address), second) {
			return errors.New("the old certificate is still served")
		}
		return nil
	})
}

// CertDir requires Secure and must contain a certificate.
func TestWrongMetricsOptions(t *testing.T) {
	for expect, o := range map[string]MetricsOptions{
		"--metrics-secure":   {Address: "127.0.0.1:0", CertDir: t.TempDir()},
		"--metrics-cert-dir": {Address: "127.0.0.1:0", Secure: true, CertDir: t.TempDir()},
	} {
		stop, err := serveMetrics(o, startReviewServer(t), http.NotFoundHandler(), prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		if err == nil {
			stop()
		}
		if err == nil || !strings.Contains(err.Error(), expect) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

// writePair writes a new certificate and key to tls.crt and tls.key, and returns the certificate.
func writePair(t *testing.T, dir string) []byte {
	t.Helper()
	pem, key, err := cert.GenerateSelfSignedCertKey("localhost", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, data := range map[string][]byte{"tls.key": key, "tls.crt": pem} {
		// Replace the file atomically, as the kubelet does.
		whole := filepath.Join(dir, name+".new")
		if err := os.WriteFile(whole, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(whole, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	pair, err := tls.X509KeyPair(pem, key)
	if err != nil {
		t.Fatal(err)
	}
	return pair.Certificate[0]
}

func servedCertificate(t *testing.T, address string) []byte {
	t.Helper()
	c, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0].Raw
}

// A flood of invalid tokens must cause only a few TokenReviews and log lines.
func TestInvalidTokensAreRateLimited(t *testing.T) {
	hub := startReviewServer(t)
	var reviews atomic.Int32
	var agent atomic.Value
	hub.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			reviews.Add(1)
			agent.Store(r.UserAgent())
			return next.RoundTrip(r)
		})
	})
	hub.UserAgent, hub.QPS, hub.Burst = "fairlead-proxy/1.0", -1, -1
	lines := &countingWriter{}
	h, err := requireAuthorization(http.NotFoundHandler(), hub, slog.New(slog.NewTextHandler(lines, nil)))
	if err != nil {
		t.Fatal(err)
	}
	const strangers = 200
	start := time.Now()
	var all sync.WaitGroup
	for i := range strangers {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil)
		r.Header.Set("Authorization", fmt.Sprintf("Bearer none-%d", i))
		all.Go(func() { h.ServeHTTP(httptest.NewRecorder(), r) })
	}
	all.Wait()
	took := time.Since(start)
	if n, limit := reviews.Load(), reviewBurst+reviewsPerSecond*took.Seconds()+1; float64(n) > limit || n == 0 {
		t.Errorf("%d tokens cost %d reviews in %v, want at most %v", strangers, n, took, limit)
	}
	if n, limit := lines.n.Load(), 1+int32(took/logSampleInterval); n > limit || n == 0 {
		t.Errorf("%d tokens cost %d lines in %v, want at most %d", strangers, n, took, limit)
	}
	if got := agent.Load(); got != "fairlead-proxy/1.0/metrics-review" {
		t.Errorf("unexpected user agent %v", got)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

type countingWriter struct{ n atomic.Int32 }

func (w *countingWriter) Write(b []byte) (int, error) {
	w.n.Add(1)
	return len(b), nil
}
