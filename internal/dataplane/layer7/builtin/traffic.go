package builtin

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// exchange is a ResponseWriter that records what happens to a request.
type exchange struct {
	http.ResponseWriter
	// route has no name if the request belongs to no Route.
	route         lb.ObjectRef
	entry         telemetry.LogEntry
	body          countingBody
	backendFailed bool
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

func (x *exchange) Write(b []byte) (int, error) {
	n, err := x.ResponseWriter.Write(b)
	x.entry.SentBytes += uint64(n)
	return n, err
}

// answer is a response of the proxy itself.
type answer struct {
	status int
	reason string
}

func (x *exchange) send(a answer) {
	x.entry.Status = a.status
	x.entry.Reason = a.reason
	http.Error(x, http.StatusText(a.status), a.status)
}

// fail answers a request that could not be forwarded.
func (x *exchange) fail(err error) {
	_, tooLarge := errors.AsType[*http.MaxBytesError](err)
	switch {
	case tooLarge:
		x.send(answer{http.StatusRequestEntityTooLarge, layer7.ReasonBodyTooLarge})
	case errors.Is(err, context.Canceled):
		x.entry.Reason = layer7.ReasonClientLeft
		x.WriteHeader(http.StatusBadGateway) // A client that has only stopped sending must not get status 200.
		x.entry.Status = telemetry.StatusClientLeft
	default:
		x.backendFailed = true
		x.send(answer{http.StatusBadGateway, backendReason(err)})
	}
}

// backendReason converts the error of a failed backend request to the reason that live access logs show.
func backendReason(err error) string {
	op, ok := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return layer7.ReasonConnectionRefused
	case ok && op.Op == "dial":
		return layer7.ReasonUnreachable
	case errors.Is(err, context.DeadlineExceeded):
		return layer7.ReasonTimeout
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return layer7.ReasonBackendClosed
	}
	return layer7.ReasonInvalidResponse
}

// countingBody is read by the transport, which can outlast the handler.
type countingBody struct {
	io.ReadCloser
	bytes atomic.Uint64
}

func (b *countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(uint64(n))
	return n, err
}

// record counts and logs a request that has ended.
func (s *Server) record(x *exchange, r *http.Request) {
	duration := time.Since(x.entry.Time)
	x.entry.ReceivedBytes = x.body.bytes.Load()
	s.traffic.add(x, duration)

	if logged := s.logged.Load(); logged.Has(x.route) {
		x.entry.Client, _, _ = net.SplitHostPort(r.RemoteAddr)
		x.entry.Method = r.Method
		x.entry.Host = r.Host
		x.entry.Path = r.URL.EscapedPath()
		x.entry.DurationSeconds = duration.Seconds()
		logged.Log(x.route, x.entry)
	}

	if s.accessLog != nil {
		route := ""
		if x.route.Name != "" {
			route = x.route.Namespace + "/" + x.route.Name
		}
		s.accessLog.Info("request", "client", r.RemoteAddr, "method", r.Method, "host", r.Host, "path", r.URL.EscapedPath(),
			"status", x.entry.Status, "duration_ms", duration.Milliseconds(), "route", route)
	}
}

// SetLogged implements telemetry.LogSource.
func (s *Server) SetLogged(routes []lb.ObjectRef, sink telemetry.LogSink) error {
	s.logged.Store(layer7.NewLogSelection(routes, sink))
	return nil
}

// ReadCounters implements telemetry.CounterReader. The bytes are those of bodies, without WebSockets.
func (s *Server) ReadCounters(context.Context) ([]telemetry.Sample, error) {
	s.traffic.mu.Lock()
	defer s.traffic.mu.Unlock()
	if s.traffic.routes == nil {
		return nil, errors.New("the HTTP data plane has no configuration yet")
	}

	var samples []telemetry.Sample
	for _, sample := range s.traffic.samples {
		if sample.Counters != (telemetry.Counters{}) {
			samples = append(samples, *sample)
		}
	}
	return samples, nil
}

// routeTraffic holds the counters of the current Routes.
type routeTraffic struct {
	mu      sync.Mutex
	routes  map[lb.ObjectRef]bool
	samples map[lb.ObjectRef]*telemetry.Sample
}

// setRoutes sets the Routes whose traffic is counted, after a change of the configuration. It drops the
// counters of removed Routes, and keeps add from recreating them for requests that are still running.
func (t *routeTraffic) setRoutes(routes map[lb.ObjectRef]bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.routes = routes
	for route := range t.samples {
		if !routes[route] {
			delete(t.samples, route)
		}
	}
}

// add counts a finished request in the traffic counters of its Route, unless that Route has been removed.
func (t *routeTraffic) add(x *exchange, duration time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sample := t.samples[x.route]
	if sample == nil {
		if !t.routes[x.route] {
			return
		}
		sample = &telemetry.Sample{Series: telemetry.Series{Object: x.route, Part: rand.Text()}}
		t.samples[x.route] = sample
	}

	c := &sample.Counters
	c.ReceivedBytes += x.entry.ReceivedBytes
	c.SentBytes += x.entry.SentBytes
	if x.backendFailed {
		c.BackendErrors++
	}
	if class := x.entry.Status / 100; class >= 1 && class <= len(c.Requests) {
		c.Requests[class-1]++
	}
	if x.entry.Status >= http.StatusOK { // The lifetime of a WebSocket is not a latency.
		bounds := telemetry.LatencyBounds()
		bucket, _ := slices.BinarySearch(bounds[:], duration)
		c.Latency[bucket]++
		c.LatencyMicroseconds += uint64(duration.Microseconds())
	}
}
