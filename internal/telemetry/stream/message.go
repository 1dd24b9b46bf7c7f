package stream

import (
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Type is the purpose of a stream.
type Type string

const (
	// TypeProxy carries Demands to a proxy, and its Reports and Logs to the manager.
	TypeProxy Type = "Proxy"
	// TypeCounters carries a tenant's Increases to its agent.
	TypeCounters Type = "Counters"
	// TypeRates carries Snapshots to a reader.
	TypeRates Type = "Rates"
	// TypeLogs carries the Logs of one object to a reader. The first batch confirms the request.
	TypeLogs Type = "Logs"
)

// Request opens a stream.
type Request struct {
	Type Type `json:"type"`
	// Proxy is the client's name, for TypeProxy.
	Proxy    string             `json:"proxy,omitempty"`
	Selector telemetry.Selector `json:"selector,omitzero"`
	// Limit is the largest number of objects in a Snapshot, or 0 for all.
	Limit  int                 `json:"limit,omitempty"`
	Filter telemetry.LogFilter `json:"filter,omitzero"`
}

// Message is the unit of a stream. The zero value is a heartbeat.
type Message struct {
	// Nonce is in the server's first message. It ends the audience of the stream's tokens, so that
	// they are useless for other streams, and newer than the server's check of the admission policy.
	Nonce string `json:"nonce,omitempty"`
	// Request is in the client's first message, with a Token. A later Token extends the stream.
	Request *Request `json:"request,omitempty"`
	Token   string   `json:"token,omitempty"`
	// Error is in the server's last message.
	Error *Error `json:"error,omitempty"`

	Demand    *Demand             `json:"demand,omitempty"`
	Report    *Report             `json:"report,omitempty"`
	Increases *Increases          `json:"increases,omitempty"`
	Snapshot  *telemetry.Snapshot `json:"snapshot,omitempty"`
	Logs      *telemetry.LogBatch `json:"logs,omitempty"`
	// Subscription identifies the LogSubscription that a proxy's Logs belong to.
	Subscription uint64 `json:"subscription,omitempty"`
}

// Demand tells a proxy what readers currently need.
type Demand struct {
	// Live asks for frequent Reports.
	Live bool                       `json:"live,omitempty"`
	Logs map[uint64]LogSubscription `json:"logs,omitempty"`
}

// LogSubscription selects the access logs for one reader.
type LogSubscription struct {
	// Tenant is the namespace of the Routes.
	Tenant string              `json:"tenant"`
	Routes []lb.ObjectRef      `json:"routes"`
	Filter telemetry.LogFilter `json:"filter,omitzero"`
}

// Layer identifies one of the two data planes of a proxy.
type Layer string

const (
	Layer4 Layer = "Layer4"
	Layer7 Layer = "Layer7"
)

const (
	// MaxReportInterval is the longest time that a proxy waits between two Reports.
	MaxReportInterval = 10 * time.Second
	// ResendInterval is how often a proxy also reports the Samples that have not changed.
	ResendInterval = time.Minute
)

// Report holds the counters of a data plane that have changed. The first one in a stream has all.
type Report struct {
	Layer Layer `json:"layer"`
	// Elapsed is the time since the counters of the stream's previous Report were read, or 0.
	Elapsed time.Duration `json:"elapsed,omitempty"`
	// Next is the time until the proxy reads them again.
	Next    time.Duration      `json:"next"`
	Samples []telemetry.Sample `json:"samples,omitempty"`
}

// Increases holds a tenant's traffic on all proxies since the previous message.
type Increases struct {
	Objects []Increase `json:"objects,omitempty"`
	// MissingProxies counts those in telemetry.Snapshot.MissingProxies.
	MissingProxies int `json:"missingProxies,omitempty"`
}

// Increase is the additional traffic of one object.
type Increase struct {
	Object   telemetry.Object   `json:"object"`
	Counters telemetry.Counters `json:"counters"`
}

// Error is the reason why a stream was refused or has ended.
type Error struct {
	Message string `json:"message"`
	// Refused is true if repeating the request would not help.
	Refused bool `json:"refused,omitempty"`
}

func (e *Error) Error() string { return e.Message }

// Refuse returns an error for which IsRefused is true, also at the other end of the stream.
func Refuse(format string, args ...any) error {
	return &Error{Message: fmt.Sprintf(format, args...), Refused: true}
}

// IsRefused reports whether err means that the request is invalid or forbidden.
func IsRefused(err error) bool {
	streamErr, ok := errors.AsType[*Error](err)
	return ok && streamErr.Refused
}
