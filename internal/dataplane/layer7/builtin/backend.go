package builtin

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxAttempts is the number of endpoints that a request tries to connect to.
const maxAttempts = 3

// backend is an http.RoundTripper that takes turns among the endpoints of a Backend.
type backend struct {
	*layer7.Backend
	tenant lb.TenantID
	turn   atomic.Uint64
	pool   atomic.Pointer[pool]
}

// pool holds connections. Replacing it is the only way to limit their age in net/http.
type pool struct {
	*http.Transport
	created time.Time
}

func updateBackend(old *backend, tenant lb.TenantID, config *layer7.Backend) *backend {
	if old != nil && old.Backend == config {
		return old
	}
	return &backend{Backend: config, tenant: tenant}
}

// retire closes the idle connections. The others close after their request or idle timeout.
func (b *backend) retire() {
	if p := b.pool.Load(); p != nil {
		p.CloseIdleConnections()
	}
}

// transport returns the backend's connection pool. If the backend limits how long connections are reused, it replaces
// the pool at that age, because net/http has no such limit.
func (b *backend) transport() *http.Transport {
	old := b.pool.Load()
	if old != nil && (b.MaxReuse() == 0 || time.Since(old.created) < b.MaxReuse()) {
		return old.Transport
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!b.HTTP2)
	protocols.SetHTTP2(b.HTTP2 && b.TLS)
	protocols.SetUnencryptedHTTP2(b.HTTP2 && !b.TLS)
	timeout := cmp.Or(b.ConnectTimeout, 5*time.Second)
	p := &pool{created: time.Now(), Transport: &http.Transport{
		Protocols:             protocols,
		DialContext:           (&net.Dialer{Timeout: timeout}).DialContext,
		TLSClientConfig:       &tls.Config{InsecureSkipVerify: true},
		TLSHandshakeTimeout:   timeout,
		ResponseHeaderTimeout: lb.DefaultRequestIdleTimeout,
		DisableCompression:    true,
		MaxIdleConnsPerHost:   256,
		// A connection that is busy when its endpoint is removed relies on this timeout.
		IdleConnTimeout: 4 * time.Second,
	}}
	if b.pool.CompareAndSwap(old, p) && old != nil {
		old.CloseIdleConnections()
	}
	return b.pool.Load().Transport
}

// transportFor returns the backend's shared connection pool, except for an upgrade, such as a WebSocket, to an
// HTTP/2 backend. That needs HTTP/1.1, and gets a transport for a single connection.
func (b *backend) transportFor(r *http.Request) *http.Transport {
	shared := b.transport()
	if !b.HTTP2 || r.Header.Get("Upgrade") == "" {
		return shared
	}
	return &http.Transport{
		DialContext:           shared.DialContext,
		TLSClientConfig:       &tls.Config{InsecureSkipVerify: true},
		TLSHandshakeTimeout:   shared.TLSHandshakeTimeout,
		ResponseHeaderTimeout: shared.ResponseHeaderTimeout,
		DisableCompression:    true,
		DisableKeepAlives:     true,
	}
}

// RoundTrip sends the request to the next endpoint in turn. It tries another one only if it cannot connect, so no
// backend receives a request twice.
func (b *backend) RoundTrip(r *http.Request) (response *http.Response, err error) {
	first := b.turn.Add(1)
	for i := range min(maxAttempts, len(b.Endpoints)) {
		attempt, target := *r, *r.URL
		attempt.URL = &target
		target.Scheme, target.Host = "http", b.Endpoints[(first+uint64(i))%uint64(len(b.Endpoints))].String()
		if b.TLS {
			target.Scheme = "https"
		}
		if r.Body != nil {
			// A failed attempt closes the body, which the next attempt needs.
			attempt.Body = io.NopCloser(r.Body)
		}
		response, err = b.transportFor(r).RoundTrip(&attempt)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			break
		}
	}
	return response, err
}
