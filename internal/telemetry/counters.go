package telemetry

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// LatencyBuckets is the number of buckets in Counters.Latency.
const LatencyBuckets = 12

// LatencyBounds returns the inclusive upper bounds of all latency buckets but the last, which has
// none. They are the defaults of Prometheus.
func LatencyBounds() [LatencyBuckets - 1]time.Duration {
	const ms = time.Millisecond
	return [...]time.Duration{5 * ms, 10 * ms, 25 * ms, 50 * ms, 100 * ms, 250 * ms, 500 * ms, 1000 * ms, 2500 * ms, 5000 * ms, 10000 * ms}
}

// Counters describes an amount of traffic. A data plane leaves what it cannot see at zero. It is comparable.
type Counters struct {
	// Requests counts HTTP responses, including the proxy's own, by status class: 1xx to 5xx.
	Requests [5]uint64 `json:"requests,omitzero"`
	// BackendErrors counts the requests that failed because no backend answered them.
	BackendErrors uint64 `json:"backendErrors,omitzero"`
	// EjectedMilliseconds is the sum of the times for which targets were ejected.
	EjectedMilliseconds uint64 `json:"ejectedMilliseconds,omitzero"`
	// Latency counts requests by duration. Each request is in one bucket; see LatencyBounds.
	Latency [LatencyBuckets]uint64 `json:"latency,omitzero"`
	// LatencyMicroseconds is the sum of those durations.
	LatencyMicroseconds uint64 `json:"latencyMicroseconds,omitzero"`

	// Connections counts new layer 4 connections and UDP flows, including the rejected ones.
	Connections uint64 `json:"connections,omitzero"`
	// Rejections counts those that the proxy refused, or could not pass to a target.
	Rejections uint64 `json:"rejections,omitzero"`

	// Received is the direction from clients, and Sent is the direction to clients.
	ReceivedBytes   uint64 `json:"receivedBytes,omitzero"`
	SentBytes       uint64 `json:"sentBytes,omitzero"`
	ReceivedPackets uint64 `json:"receivedPackets,omitzero"`
	SentPackets     uint64 `json:"sentPackets,omitzero"`
}

// combine applies f to each pair of corresponding counters.
func combine(a, b Counters, f func(a, b uint64) uint64) Counters {
	out := Counters{
		BackendErrors:       f(a.BackendErrors, b.BackendErrors),
		EjectedMilliseconds: f(a.EjectedMilliseconds, b.EjectedMilliseconds),
		LatencyMicroseconds: f(a.LatencyMicroseconds, b.LatencyMicroseconds),
		Connections:         f(a.Connections, b.Connections),
		Rejections:          f(a.Rejections, b.Rejections),
		ReceivedBytes:       f(a.ReceivedBytes, b.ReceivedBytes),
		SentBytes:           f(a.SentBytes, b.SentBytes),
		ReceivedPackets:     f(a.ReceivedPackets, b.ReceivedPackets),
		SentPackets:         f(a.SentPackets, b.SentPackets),
	}
	for i := range out.Requests {
		out.Requests[i] = f(a.Requests[i], b.Requests[i])
	}
	for i := range out.Latency {
		out.Latency[i] = f(a.Latency[i], b.Latency[i])
	}
	return out
}

// Add returns the sum of c and other.
func (c Counters) Add(other Counters) Counters {
	return combine(c, other, func(a, b uint64) uint64 { return a + b })
}

// Since returns the increase from earlier to c. If any counter has decreased, all are assumed to
// have restarted from zero, and the result is c.
func (c Counters) Since(earlier Counters) Counters {
	restarted := false
	increase := combine(c, earlier, func(now, before uint64) uint64 {
		restarted = restarted || now < before
		return now - before
	})
	if restarted {
		return c
	}
	return increase
}

// Scale multiplies each counter by factor, and rounds down.
func (c Counters) Scale(factor float64) Counters {
	return combine(c, c, func(n, _ uint64) uint64 { return uint64(float64(n) * factor) })
}

// Series identifies counters in a data plane that start together and never decrease. It is comparable.
type Series struct {
	// Object is a LoadBalancer for layer 4 traffic, and a Route for HTTP requests and TLS passthrough.
	Object lb.ObjectRef `json:"object"`
	// Part distinguishes the counters of one object that can restart or disappear separately, such as
	// those of its ports. If possible, it changes whenever they restart. It must not change otherwise,
	// also not when the proxy restarts, because all traffic of a new Series counts as recent.
	Part string `json:"part,omitempty"`
}

// Sample is the current value of a Series.
type Sample struct {
	Series
	Counters Counters `json:"counters"`
}

// CounterReader is implemented by data planes that count traffic.
type CounterReader interface {
	// ReadCounters returns one Sample for each Series that is not zero. It returns an error instead of
	// an incomplete result, also before the first configuration is applied. It is called up to once a
	// second, and once after Close for the counters that end with the process. It is safe for concurrent use.
	ReadCounters(ctx context.Context) ([]Sample, error)
}
