// Package builtin is the HTTP data plane that runs inside the proxy process. It needs no other
// program and no privileges.
//
// It supports fewer features than Envoy; see Server.Features. Start reading at Server.Apply for the configuration,
// and at Server.serve for the path of a request.
package builtin

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/bind"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Options configures a Server. All fields are optional.
type Options struct {
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// AccessLog receives one line of JSON per request.
	AccessLog io.Writer
}

// Server implements layer7.Server with net/http.
type Server struct {
	log, accessLog *slog.Logger
	// errorLog logs at debug level, because any client can cause the errors of net/http.
	errorLog *log.Logger
	requests *prometheus.CounterVec
	buffers  bufferPool
	headers  proxyHeaders
	tenants  tenantLoads
	traffic  routeTraffic
	logged   atomic.Pointer[layer7.LogSelection]

	listeners map[netip.AddrPort]*listener
	backends  map[lb.BackendID]*backend

	// running counts listeners and requests, including WebSockets, which http.Server does not track.
	running sync.WaitGroup
	// lifetime is canceled to abort all requests.
	lifetime context.Context
	abort    context.CancelFunc
}

type listener struct {
	socket net.Listener
	server *http.Server
	table  atomic.Pointer[table]
}

// New returns the HTTP data plane that runs inside the proxy process, as an alternative to Envoy. It has no
// listeners until Apply.
func New(o Options) (*Server, error) {
	s := &Server{
		log:       cmp.Or(o.Logger, slog.New(slog.DiscardHandler)),
		headers:   newProxyHeaders(),
		listeners: map[netip.AddrPort]*listener{},
		tenants:   tenantLoads{loads: map[lb.TenantID]layer7.TenantLoad{}},
		traffic:   routeTraffic{samples: map[lb.ObjectRef]*telemetry.Sample{}},
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_http_requests_total", Help: "HTTP requests for a tenant's routes, by class of status code.",
		}, []string{"tenant", "code"}),
	}
	s.errorLog = layer7.MessageLog(s.log, slog.LevelDebug)
	if o.AccessLog != nil {
		s.accessLog = slog.New(slog.NewJSONHandler(o.AccessLog, nil))
	}
	if o.Registerer != nil {
		if err := o.Registerer.Register(s.requests); err != nil {
			return nil, err
		}
	}
	s.lifetime, s.abort = context.WithCancel(context.Background())
	return s, nil
}

// Features implements layer7.Server.
func (*Server) Features() lb.Features {
	return lb.FeatureSourceRanges | lb.FeatureBodyLimit | lb.FeatureHTTP2Backends | lb.FeatureTLSBackends | lb.FeatureSplit
}

// Changed implements layer7.Server.
func (*Server) Changed() <-chan struct{} { return nil }

// Apply implements layer7.Server.
func (s *Server) Apply(ctx context.Context, c *layer7.Config) ([]lb.Problem, error) {
	s.traffic.setRoutes(c.Routes())
	return s.configure(ctx, c), nil
}

// configure starts, updates and stops listeners and backends to match c. A running listener gets its new routing
// table atomically, and keeps its connections. It returns a problem for each listener that cannot bind its port.
func (s *Server) configure(ctx context.Context, c *layer7.Config) []lb.Problem {
	previous := s.backends
	s.backends = make(map[lb.BackendID]*backend, len(c.Backends))
	tenants := map[lb.TenantID]bool{}
	for id, b := range c.Backends {
		s.backends[id], tenants[id.Tenant] = updateBackend(previous[id], id.Tenant, b), true
	}

	wanted := map[netip.AddrPort]*layer7.Listener{}
	for _, l := range c.Listeners {
		wanted[l.Bind] = l
	}
	for addr, l := range s.listeners {
		if w := wanted[addr]; w == nil || w.TLS != l.table.Load().TLS {
			s.stop(l)
			delete(s.listeners, addr)
		}
	}
	var problems []lb.Problem
	for _, l := range c.Listeners {
		t := &table{Listener: l, backends: s.backends, certificates: c.Certificates}
		if running := s.listeners[l.Bind]; running != nil {
			t.steps = compileHosts(l.Hosts, running.table.Load().steps)
			running.table.Store(t)
			continue
		}
		t.steps = compileHosts(l.Hosts, nil)
		if err := s.start(ctx, t); err != nil {
			problems = append(problems, bind.Problem(l, err))
		}
	}

	for id, b := range previous {
		if s.backends[id] != b {
			b.retire()
		}
		if !tenants[id.Tenant] {
			s.requests.DeletePartialMatch(prometheus.Labels{"tenant": string(id.Tenant)})
		}
	}
	s.tenants.forgetIdle(tenants)
	return problems
}

// start binds the port of a new listener, and serves HTTP or HTTPS on it in the background.
func (s *Server) start(ctx context.Context, t *table) error {
	socket, err := bind.Listen(ctx, t.Bind)
	if err != nil {
		return err
	}
	l := &listener{socket: socket}
	l.table.Store(t)
	l.server = &http.Server{
		Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serve(l.table.Load(), w, r) }),
		BaseContext:       func(net.Listener) context.Context { return s.lifetime },
		ReadHeaderTimeout: layer7.HandshakeTimeout,
		IdleTimeout:       5 * time.Minute,
		MaxHeaderBytes:    lb.MaxHeaderBytes,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: layer7.MaxStreams},
		ErrorLog:          s.errorLog,
	}
	if t.TLS {
		socket = tls.NewListener(chargeableListener{socket}, &tls.Config{
			NextProtos: []string{"h2", "http/1.1"},
			// A resumed session would skip the selection of the host.
			SessionTicketsDisabled: true,
			GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
				return s.admit(l.table.Load(), hello)
			},
		})
	}
	s.listeners[t.Bind] = l
	s.running.Go(func() {
		if err := l.server.Serve(socket); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.log.Error("failed to accept HTTP connections", "address", t.Bind, "error", err)
		}
	})
	return nil
}

// admit runs during a TLS handshake, which first shows the tenant of a connection. It returns the certificate
// for the server name, or an error if there is none or the tenant is at its connection limit. On another
// tenant's listener, it also counts the connection for the host's tenant.
func (s *Server) admit(t *table, hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	h := t.host(hello.ServerName)
	if h == nil || t.certificates[h.Certificate] == nil {
		return nil, errors.New("no certificate for this server name")
	}
	if !s.tenants.admitsConnection(h.Tenant) {
		return nil, errors.New("the tenant is at its connection limit")
	}
	if t.IsGuest(h) {
		hello.Conn.(*chargeableConn).chargeTo(&s.tenants, h.Tenant)
	}
	return t.certificates[h.Certificate].Parsed, nil
}

// stop frees the port before it returns. Requests in progress continue in the background.
func (s *Server) stop(l *listener) {
	l.socket.Close()
	l.server.SetKeepAlivesEnabled(false)
	s.running.Go(func() {
		_ = l.server.Shutdown(s.lifetime) // Close ends the requests that remain after an error.
		l.server.Close()
	})
}

// Close implements layer7.Server.
func (s *Server) Close(ctx context.Context) error {
	defer s.abort()
	defer context.AfterFunc(ctx, s.abort)()
	s.configure(ctx, &layer7.Config{}) // The counters stay for a last read.
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
