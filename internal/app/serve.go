package app

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"k8s.io/client-go/rest"
)

// healthMux serves /healthz, which always succeeds, and /readyz, which fails with the given message
// while ready returns false.
func healthMux(ready func() bool, message string) *http.ServeMux {
	return healthMuxWithReason(func() string {
		if ready() {
			return ""
		}
		return message
	})
}

// healthMuxWithReason is like healthMux, but /readyz fails whenever reason returns a non-empty
// message.
func healthMuxWithReason(reason func() string) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if m := reason(); m != "" {
			http.Error(w, m, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	return mux
}

// serveMetrics serves the metrics and health endpoints until stop is called. With o.Secure, it serves HTTPS,
// and asks the API server at api whether a client may read /metrics. The health endpoints need no credentials.
func serveMetrics(o MetricsOptions, api *rest.Config, health http.Handler, metrics prometheus.Gatherer, log *slog.Logger) (stop func(), err error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if o.Address == "" {
		return func() {}, nil
	}
	var all http.Handler = promhttp.HandlerFor(metrics, promhttp.HandlerOpts{})
	var certificates *tls.Config
	stopWatch := func() {}
	if o.Secure {
		if all, err = requireAuthorization(all, api, log); err != nil {
			return nil, err
		}
		if certificates, stopWatch, err = o.tlsConfig(log); err != nil {
			return nil, err
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", health)
	mux.Handle("GET /metrics", all)
	end, err := serveHTTP(o.Address, certificates, mux, log)
	if err != nil {
		stopWatch()
		return nil, err
	}
	return func() { end(); stopWatch() }, nil
}

// Backoff limits for serveWithRetry.
const (
	minServeBackoff = 500 * time.Millisecond
	maxServeBackoff = time.Minute
)

// serveWithRetry calls serve and, if that fails, retries in the background, so that a diagnostic
// endpoint cannot block startup. stop returns after the server has stopped.
func serveWithRetry(serve func() (stop func(), err error), log *slog.Logger) (stop func()) {
	end, err := serve()
	if err == nil {
		return end
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for pause := minServeBackoff; ; pause = min(2*pause, maxServeBackoff) {
			log.Error("failed to start the diagnostics HTTP server; retrying", "retryAfter", pause, "err", err)
			if !backoff.Sleep(ctx, pause) {
				return
			}
			if end, err = serve(); err == nil {
				<-ctx.Done()
				end()
				return
			}
		}
	}()
	return func() { cancel(); <-ended }
}

// serveHTTP serves h until stop is called. It does nothing if address is empty, and uses plain HTTP
// if certificates is nil.
func serveHTTP(address string, certificates *tls.Config, h http.Handler, log *slog.Logger) (stop func(), err error) {
	if address == "" {
		return func() {}, nil
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("listening for diagnostics requests: %w", err)
	}
	if certificates != nil {
		l = tls.NewListener(l, certificates)
	}
	s := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       90 * time.Second,
		MaxHeaderBytes:    32 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	go func() {
		if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			log.Error("diagnostics HTTP server failed", "address", l.Addr().String(), "err", err)
		}
	}()
	log.Info("started diagnostics HTTP server", "address", l.Addr().String())
	return func() { _ = s.Close() }, nil // In-flight requests can be dropped.
}
