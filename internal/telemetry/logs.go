package telemetry

import (
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// StatusClientLeft is the status of a request that ended before it had a response, as in nginx's logs.
// It is never sent.
const StatusClientLeft = 499

// LogEntry describes one HTTP request. It has no query, and no header that could hold a credential.
type LogEntry struct {
	// Time is the start of the request.
	Time time.Time `json:"time"`
	// Proxy is the name of the proxy. The manager sets it.
	Proxy string `json:"proxy,omitempty"`
	// Client is the IP address of the real client, also behind a trusted proxy.
	Client string `json:"client"`
	Method string `json:"method"`
	Host   string `json:"host"`
	// Path is the path that the client sent, before any rewrite.
	Path string `json:"path"`
	// Status is StatusClientLeft if the client got no response. If Fairlead answered a gRPC call, it is
	// the status that another client would have got.
	Status          int     `json:"status"`
	DurationSeconds float64 `json:"durationSeconds"`
	ReceivedBytes   uint64  `json:"receivedBytes"`
	SentBytes       uint64  `json:"sentBytes"`
	// Target is the address and port to which the request was sent, if any.
	Target string `json:"target,omitempty"`
	// RequestID is the X-Request-ID header that the backend received.
	RequestID string `json:"requestID,omitempty"`
	// Reason says in plain words why Fairlead answered or ended the request, such as "no healthy
	// backend". It is empty if the client got the backend's whole response.
	Reason string `json:"reason,omitempty"`
}

// LogSink receives access logs from a data plane. Its methods do not block, and are safe for concurrent use.
type LogSink interface {
	// Log receives a request of a Route. The sink removes queries and control characters.
	Log(route lb.ObjectRef, entry LogEntry)
	// Dropped reports that the data plane omitted this many requests of a Route.
	Dropped(route lb.ObjectRef, requests int)
}

// LogSource is implemented by HTTP data planes that provide live access logs.
type LogSource interface {
	// SetLogged replaces the set of Routes whose requests go to sink. It does not block, closes no
	// connection, and takes effect within a second. It fails if the data plane has no live logs.
	SetLogged(routes []lb.ObjectRef, sink LogSink) error
}
