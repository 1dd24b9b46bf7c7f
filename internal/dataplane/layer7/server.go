package layer7

import (
	"context"
	"crypto/tls"
	"net/netip"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Server is an HTTP data plane, such as Envoy. It runs in the proxy's network namespace. Its methods
// are called from one goroutine.
//
// A Server speaks HTTP/1.1, and HTTP/2 over TLS, and passes WebSockets through. It keeps the Host
// header if it matches lb.HostnamePattern, applies lb.ProxyHeaders, and resolves "..", "." and repeated
// slashes in the path before it evaluates the Steps of a host.
//
// It may also implement telemetry.CounterReader, telemetry.LogSource, dataplane.DialCounter and
// dataplane.ClientDrainer, which any goroutine can call.
type Server interface {
	// Features returns what the Server supports. A Config never needs anything else.
	Features() lb.Features

	// Apply returns once new requests are routed according to c. Requests in progress continue, even
	// on removed listeners and backends. c is immutable and shares the pointers of unchanged listeners,
	// hosts, backends and certificates with the previous Config.
	//
	// Apply returns a problem for each listener (see Listener.Problem) or Route that is not served,
	// including all listeners if an external process is not running. The caller retries later.
	//
	// If the Server still serves but cannot confirm c, for example after a failed reload, Apply returns
	// only an error. The proxy then keeps announcing the addresses, and does not acknowledge c.
	Apply(ctx context.Context, c *Config) ([]lb.Problem, error)

	// Changed is signaled when Apply would return other problems, for example because an external
	// process has stopped. It may return nil.
	Changed() <-chan struct{}

	// Close stops serving and waits for requests in progress until ctx is done. An ExternalServer
	// keeps serving.
	Close(ctx context.Context) error
}

// ExternalServer is a Server that does not own its process, such as Envoy's.
type ExternalServer interface {
	Server
	// NeedsProxy reports whether some requests wait while the proxy is down. Any goroutine can call it.
	NeedsProxy() bool
}

// Config is the complete configuration of a Server. Every backend and certificate that it refers to
// is present.
type Config struct {
	// Listeners is sorted by frontend.
	Listeners    []*Listener
	Backends     map[lb.BackendID]*Backend
	Certificates map[lb.CertificateID]*Certificate
	// SharedBackends holds the users of the Backends that belong to no single Route.
	SharedBackends map[lb.BackendID][]BackendUser
	// Passwords holds the password files. Unlike the above, it can lack one that a rule names.
	Passwords map[lb.CertificateID]*lb.Passwords
}

// Listener is a port with mode HTTP or HTTPS.
type Listener struct {
	ID lb.FrontendID
	// Bind is the local address to listen on. The host has that address. Its port is usually a private
	// one, so whatever clients or backends see must use ID.Port.
	Bind netip.AddrPort
	TLS  bool
	// Class is the LoadBalancerClass, from which TrustedProxies and StrictHeaderNames come.
	Class string
	// Shared is true if the listener can have hosts of other tenants. It never changes for an ID.
	Shared bool
	// Sources lists the allowed clients. Connections of others are closed or get status 403. If it is
	// empty, all are allowed.
	Sources []netip.Prefix
	// TrustedProxies can be nil. Without TLS, a request from one of them with X-Forwarded-Proto: https
	// counts as HTTPS, and RedirectToHTTPS does not apply to it.
	TrustedProxies *lb.TrustedProxies
	// ClientUnknown is true if any peer may carry many clients. Sources and Hosts already account for it.
	ClientUnknown bool
	// StrictHeaderNames removes a client's headers whose names have one of lb.HeaderPunctuation.
	StrictHeaderNames bool
	// Hosts is sorted by name. A request uses the host that lb.FindHost returns. It gets status 404 if
	// there is no such host or no rule of that host matches. The port and the case of the Host header
	// are ignored.
	//
	// With TLS, the server name (SNI) selects a host in the same way. The handshake fails if there is
	// none. A request for a different host than the connection's gets status 421, unless the Server
	// implements lb.Host.SharesConnections.
	//
	// Either all hosts have a Listener, or none. In the first case, a connection can be used for all
	// hosts of its Listener.
	Hosts []*lb.Host
	// DefaultCertificateWithoutSNI is true if clients without SNI may get lb.DefaultCertificate.
	DefaultCertificateWithoutSNI bool
}

// ServesGateway reports whether the hosts belong to the listeners of a Gateway, rather than to Ingresses.
func (l *Listener) ServesGateway() bool { return len(l.Hosts) > 0 && l.Hosts[0].Listener != nil }

// ReadsRequestsLike reports whether two listeners have the same settings for a request before it is routed.
func (l *Listener) ReadsRequestsLike(other *Listener) bool {
	return l.TrustedProxies.Equal(other.TrustedProxies) && l.StrictHeaderNames == other.StrictHeaderNames
}

// Scheme returns "http" or "https".
func (l *Listener) Scheme() string {
	if l.TLS {
		return "https"
	}
	return "http"
}

// PortFor returns the port that a client connected to with a scheme. If a trusted proxy has ended TLS, its
// port is assumed to be the standard one.
func (l *Listener) PortFor(scheme string) int {
	if scheme == "https" && !l.TLS && l.TrustedProxies.BelievesHeaders() {
		return 443
	}
	return int(l.ID.Port)
}

// Problem returns the problem that reports that the listener is not served.
func (l *Listener) Problem(reason, message string) lb.Problem {
	return lb.Problem{Object: l.object(), Reason: reason, Message: message}
}

// object identifies the LoadBalancer port that l serves, as the subject of an lb.Problem.
func (l *Listener) object() lb.ObjectRef {
	return lb.ObjectRef{
		Kind:      lb.KindLoadBalancer,
		Namespace: string(l.ID.Tenant),
		Name:      l.ID.LoadBalancer,
		Port:      l.ID.Port,
		Protocol:  lb.TCP,
		Address:   l.ID.Address,
	}
}

// Certificate is a valid pair of a chain and an RSA or ECDSA key. Never log it, and write it only to
// the directory that is meant for keys.
type Certificate struct {
	// ChainPEM and KeyPEM are the text that was parsed. Servers get the result of lb.EncodeCertificate instead.
	ChainPEM, KeyPEM []byte
	Parsed           *tls.Certificate

	expiryOnce sync.Once
	expiry     lb.Expiry
}

// Expiry returns the result of lb.ExpiryOf, which it computes only once.
func (c *Certificate) Expiry() lb.Expiry {
	c.expiryOnce.Do(func() { c.expiry = lb.ExpiryOf(c.Parsed) })
	return c.expiry
}

// NodePortReuse is how long a connection to a backend with NodePort may start new requests.
const NodePortReuse = 2 * time.Second

// tunnelReuse is the same for a backend behind a tunnel. Pooled connections must leave a connector that drains.
const tunnelReuse = 30 * time.Second

// Backend is a set of equivalent endpoints. If connecting to one fails, a Server tries up to two
// others. Without endpoints, requests get status 503.
type Backend struct {
	lb.Backend
	// Route is the name of the Route that the backend belongs to. It is empty for Config.SharedBackends.
	Route string
	// ClientCertificate is the certificate that Verify names, or nil.
	ClientCertificate *Certificate
	// Endpoints is sorted. Idle connections to a removed endpoint must close within a few seconds.
	Endpoints []netip.AddrPort
	// Aliases holds the address that logs show for each endpoint behind a tunnel. Tunneled is true even while
	// no such target is eligible.
	Aliases  map[netip.Addr]netip.Addr
	Tunneled bool
	// MaxRequests limits the concurrent requests to all of the tenant's backends together. Further ones
	// get status 503. A TenantLimiter may apply it to each backend, and leave the sum to Refuse.
	MaxRequests int
	// MaxMirrored limits the concurrent copies of requests. It is positive if a rule mirrors to the backend.
	MaxMirrored int
	// ExtraRequests is the highest budget.ExtraRequests among the rules that use the backend. Each request
	// counts that many more times toward both limits, and in TenantLoad.Requests.
	ExtraRequests int
}

// MaxReuse returns how long a connection may start new requests, or 0 for no limit. Running requests continue.
func (b *Backend) MaxReuse() time.Duration {
	switch {
	case b.NodePort:
		return NodePortReuse
	case b.Tunneled:
		return tunnelReuse
	}
	return 0
}
