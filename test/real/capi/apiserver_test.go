//go:build long

package capi_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"slices"
	"sync"
)

// machineHeader is the response header that names the Machine that served the request.
const machineHeader = "X-Member"

// fakeAPIServer listens on one Machine's address and forwards requests to the in-memory API server,
// which all Machines of the cluster share.
type fakeAPIServer struct {
	address netip.AddrPort
	server  *http.Server
	// ioGate simulates a hung server: holding its write lock blocks all network reads and writes.
	ioGate sync.RWMutex

	mu       sync.Mutex
	listener net.Listener
	hangs    bool
	crashed  bool
	conns    map[*gatedConn]bool // open connections, including hijacked ones that http.Server does not track
}

// startFakeAPIServer listens on address and forwards to backend. cert must be valid for address.
func startFakeAPIServer(machine string, address, backend netip.AddrPort, cert tls.Certificate) (*fakeAPIServer, error) {
	f := &fakeAPIServer{address: address, conns: map[*gatedConn]bool{}}
	l, err := net.Listen("tcp", address.String())
	if err != nil {
		return nil, fmt.Errorf("serving the API server of %s: %w", machine, err)
	}
	f.listener = l
	forward := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { toBackend(r, backend.String()) },
		FlushInterval: -1, // Flush watch events immediately.
		// Use HTTP/1, because port forwarding needs a connection upgrade. Skip TLS verification,
		// because the backend's certificate does not cover the address used here.
		Transport: &http.Transport{Protocols: http1(), TLSClientConfig: &tls.Config{InsecureSkipVerify: true}},
		ErrorLog:  log.New(io.Discard, "", 0),
	}
	mux := http.NewServeMux()
	mux.Handle("/", forward)
	for _, probe := range []string{"/livez", "/readyz"} { // The in-memory API server has no health endpoints.
		mux.HandleFunc(probe, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") })
	}
	f.server = &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(machineHeader, machine)
			mux.ServeHTTP(w, r)
		}),
		Protocols: http1(),
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}},
		ErrorLog:  log.New(io.Discard, "", 0), // Health checks cause TLS handshake errors.
	}
	go func() { _ = f.server.ServeTLS(trackingListener{l, f}, "", "") }() // Returns when the listener closes.
	return f, nil
}

func http1() *http.Protocols {
	p := &http.Protocols{}
	p.SetHTTP1(true)
	return p
}

// toBackend directs a request to the in-memory API server, which identifies the cluster by the port
// in the Host header.
func toBackend(r *httputil.ProxyRequest, backend string) {
	r.SetURL(&url.URL{Scheme: "https", Host: backend})
	r.Out.Host = backend
	// Remove resourceVersion from watches that request initial events. The in-memory server ignores
	// sendInitialEvents and omits objects older than resourceVersion, so a reconnecting client would
	// otherwise see an empty cluster.
	if q := r.Out.URL.Query(); q.Get("sendInitialEvents") == "true" {
		q.Del("resourceVersion")
		r.Out.URL.RawQuery = q.Encode()
	}
}

func (f *fakeAPIServer) openConns() []*gatedConn {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.conns))
}

// crash closes the listener and all connections. Requests received during a hang get no response.
func (f *fakeAPIServer) crash() {
	_ = f.listener.Close()
	f.mu.Lock()
	f.crashed = true
	f.mu.Unlock()
	for _, c := range f.openConns() {
		_ = c.Close()
	}
	f.resume() // Blocked reads and writes now see a closed connection.
	_ = f.server.Close()
}

// hang makes the server accept connections but not respond until resume is called.
func (f *fakeAPIServer) hang() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.hangs {
		f.ioGate.Lock()
		f.hangs = true
	}
}

func (f *fakeAPIServer) resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hangs {
		f.ioGate.Unlock()
		f.hangs = false
	}
}

// trackingListener registers accepted connections with a fakeAPIServer.
type trackingListener struct {
	net.Listener
	apiServer *fakeAPIServer
}

func (l trackingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	f := &gatedConn{c, l.apiServer}
	l.apiServer.mu.Lock()
	defer l.apiServer.mu.Unlock()
	if l.apiServer.crashed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	l.apiServer.conns[f] = true
	return f, nil
}

// gatedConn is a connection that blocks while its fakeAPIServer hangs.
type gatedConn struct {
	net.Conn
	apiServer *fakeAPIServer
}

func (c *gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.apiServer.ioGate.RLock()
	defer c.apiServer.ioGate.RUnlock()
	return n, err
}

func (c *gatedConn) Write(b []byte) (int, error) {
	c.apiServer.ioGate.RLock()
	defer c.apiServer.ioGate.RUnlock()
	return c.Conn.Write(b)
}

func (c *gatedConn) Close() error {
	c.apiServer.mu.Lock()
	delete(c.apiServer.conns, c)
	c.apiServer.mu.Unlock()
	return c.Conn.Close()
}

// sendRequest sends one request on a new connection and returns the Machine that responded.
// dial may be nil.
func sendRequest(ctx context.Context, dial dialFunc, client *tls.Config, target string) (machine string, err error) {
	transport := &http.Transport{DialContext: dial, TLSClientConfig: client, DisableKeepAlives: true}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return "", err
	}
	res, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return "", fmt.Errorf("reading the response from %s: %w", responder(res), err)
	}
	if res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s returned %s", responder(res), res.Status)
	}
	return responder(res), nil
}

// responder returns the Machine that sent a response. Real API servers do not name it.
func responder(res *http.Response) string {
	return cmp.Or(res.Header.Get(machineHeader), "an API server")
}
