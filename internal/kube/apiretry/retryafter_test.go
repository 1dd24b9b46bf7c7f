package apiretry

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/rest"
)

// server is a RoundTripper that responds with a fixed status and Retry-After header.
type server struct {
	status   int
	after    string
	requests int
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	s.requests++
	return &http.Response{StatusCode: s.status, Header: http.Header{"Retry-After": {s.after}}, Body: http.NoBody, Request: r}, nil
}

func TestRetryAfterDelaysRequests(t *testing.T) {
	for _, c := range []struct {
		name   string
		status int
		after  string
		method string
		path   string
		waits  time.Duration
	}{
		{"too many requests", http.StatusTooManyRequests, "7", http.MethodPost, "/a", 7 * time.Second},
		{"unavailable", http.StatusServiceUnavailable, "7", http.MethodPost, "/a", 7 * time.Second},
		{"unavailable without Retry-After", http.StatusServiceUnavailable, "", http.MethodPost, "/a", 0},
		{"not a number", http.StatusTooManyRequests, "soon", http.MethodPost, "/a", 0},
		{"zero", http.StatusTooManyRequests, "0", http.MethodPost, "/a", 0},
		{"a day", http.StatusTooManyRequests, "86400", http.MethodPost, "/a", maxRetryAfter},
		{"server error", http.StatusInternalServerError, "7", http.MethodPost, "/a", 7 * time.Second},
		{"a date", http.StatusServiceUnavailable, "Fri, 31 Dec 1999 23:59:59 GMT", http.MethodPost, "/a", 0},
		{"negative", http.StatusTooManyRequests, "-5", http.MethodPost, "/a", 0},
		{"another status", http.StatusCreated, "7", http.MethodPost, "/a", 0},
		{"another path", http.StatusTooManyRequests, "7", http.MethodPost, "/b", 0},
		{"another method", http.StatusTooManyRequests, "7", http.MethodPut, "/a", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &server{status: c.status, after: c.after}
				transport, err := rest.TransportFor(WithRetryAfter(&rest.Config{Host: "http://hub", Transport: s}))
				if err != nil {
					t.Fatal(err)
				}
				send := func(ctx context.Context, method, path string) error {
					r, err := http.NewRequestWithContext(ctx, method, "http://hub"+path, strings.NewReader("x"))
					if err != nil {
						t.Fatal(err)
					}
					res, err := transport.RoundTrip(r)
					if err != nil {
						return err
					}
					return res.Body.Close()
				}
				if err := send(t.Context(), http.MethodPost, "/a"); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				if c.waits > 0 { // A request whose context expires during the delay is never sent.
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					if err := send(ctx, c.method, c.path); !errors.Is(err, context.DeadlineExceeded) || s.requests != 1 {
						t.Errorf("unexpected request count %d or error %v", s.requests, err)
					}
				}
				if err := send(t.Context(), c.method, c.path); err != nil || s.requests != 2 {
					t.Errorf("unexpected request count %d or error %v", s.requests, err)
				}
				if waited := time.Since(began); waited < c.waits || waited > min(c.waits+c.waits/10, maxRetryAfter) {
					t.Errorf("waited %s, want %s", waited, c.waits)
				}
			})
		})
	}
}
