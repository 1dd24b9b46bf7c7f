package traffic

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"time"
)

// Service describes a load balancer under test and the traffic to send to it.
type Service struct {
	// Name identifies the Service in reports.
	Name string
	// Routes holds one route per proxy. Requests use them in round-robin order.
	Routes []Route
	// Rate is the minimum number of requests per second, summed over all routes.
	Rate int
	// Held is the number of long-lived connections to keep open during a measurement.
	Held int
	// Allow returns "" if the given Pod may serve a request started at the given time, and otherwise
	// the reason why not. It is called when the Report is built. If Allow is nil, every Pod is
	// accepted.
	Allow func(Identity, time.Time) string
	// Dial opens connections. If it is nil, they are opened from the host network.
	Dial Dial
	// Send, if set, replaces the Generator's HTTP request on a new connection. It must return within Timeout.
	Send func(context.Context) (Response, error)
}

func (s *Service) send(ctx context.Context, w Route) (Response, error) {
	if s.Send != nil {
		return s.Send(ctx)
	}
	return request(ctx, s.dial(w), w.Address, "/")
}

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

func (s *Service) dial(w Route) Dial {
	if w.Dial == nil && s.Dial != nil {
		return s.Dial
	}
	return w.dial()
}

// Route is one path to a Service, usually through a specific proxy.
type Route struct {
	// Name identifies the route in reports. It is usually the proxy's name.
	Name    string
	Address netip.AddrPort
	// Dial, if set, opens this route's connections instead of Service.Dial.
	Dial Dial
}

func (w *Route) dial() Dial {
	if w.Dial != nil {
		return w.Dial
	}
	return defaultDial
}

// Request is like the package-level Request, but uses the route's address and dialer.
func (w *Route) Request(ctx context.Context, path string) (Response, error) {
	return request(ctx, w.dial(), w.Address, path)
}

// HTTPS returns a route that sends its requests to hostname over TLS, and trusts only the given PEM
// certificates.
func (w *Route) HTTPS(hostname string, trusted []byte) Route {
	dial := w.dial()
	config := &tls.Config{
		ServerName:       hostname,
		RootCAs:          x509.NewCertPool(),
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}, // The ClientHello then fits into one packet.
	}
	config.RootCAs.AppendCertsFromPEM(trusted)
	return Route{Name: w.Name, Address: w.Address, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := dial(context.WithValue(ctx, clientFirstKey{}, true), network, address)
		if err != nil {
			return nil, err
		}
		conn := tls.Client(raw, config)
		if err := conn.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, err
		}
		return conn, nil
	}}
}

type clientFirstKey struct{}

// ClientSpeaksFirst reports whether the caller of a Dial writes before it reads, as a TLS client does.
func ClientSpeaksFirst(ctx context.Context) bool { return ctx.Value(clientFirstKey{}) != nil }

// Identity identifies the Pod that served a request.
type Identity struct {
	Cluster   string `json:"cluster"`
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	Node      string `json:"node"`
}

// Response is the JSON body returned by a simulated Pod.
type Response struct {
	Identity
	// Client is the address and port that the Pod saw.
	Client string `json:"client"`
	// Path is the HTTP request path or the UDP payload.
	Path string `json:"path"`
}

// Failure classifies a failed request or connection.
type Failure string

const (
	// FailureRefused means that the connection was refused.
	FailureRefused Failure = "refused"
	// FailureTimeout means that no complete response arrived within Timeout.
	FailureTimeout Failure = "timeout"
	// FailureReset means that the connection was reset.
	FailureReset Failure = "reset"
	// FailureClosed means that the connection was closed before the response was complete.
	FailureClosed Failure = "closed early"
	// FailureInvalidResponse means that the response had an unexpected status or body.
	FailureInvalidResponse Failure = "invalid response"
	// FailureWrongPod means that Service.Allow rejected the Pod that responded.
	FailureWrongPod Failure = "wrong Pod"
	// FailureOther covers all other errors, such as running out of local ports.
	FailureOther Failure = "other"
)
