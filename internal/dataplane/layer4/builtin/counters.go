package builtin

import (
	"context"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/telemetry"
)

// trafficCounter does nothing if it is nil.
type trafficCounter struct{ value atomic.Uint64 }

func (c *trafficCounter) add(n int) {
	if c != nil {
		c.value.Add(uint64(n))
	}
}

// portCounters counts the traffic of one load balancer port. Its counters are nil if counting is disabled.
type portCounters struct {
	// listed adds the port to Dataplane.counters at its first client, so that unused ports cost nothing to read.
	listed                       sync.Once
	connections, rejections      *trafficCounter
	receivedBytes, sentBytes     *trafficCounter
	receivedPackets, sentPackets *trafficCounter
}

// newCounters starts the counters of a new port.
func (d *Dataplane) newCounters() *portCounters {
	if d.opts.DisableCounters {
		return &portCounters{}
	}

	return &portCounters{
		connections:     &trafficCounter{},
		rejections:      &trafficCounter{},
		receivedBytes:   &trafficCounter{},
		sentBytes:       &trafficCounter{},
		receivedPackets: &trafficCounter{},
		sentPackets:     &trafficCounter{},
	}
}

// countersOf returns the counters of a port that has a new client.
func (d *Dataplane) countersOf(s *split) *portCounters {
	if !d.opts.DisableCounters {
		s.counters.listed.Do(func() { d.counters.Store(s.counters, dataplane.SeriesOf(s.ID, dataplane.NewCounterEpoch())) })
	}
	return s.counters
}

func (d *Dataplane) dropCounters(c *portCounters) {
	c.listed.Do(func() {}) // A late client must not list the port.
	d.counters.Delete(c)
}

// refuse counts a connection that is rejected before a frontend has admitted it.
func (c *portCounters) refuse() {
	c.connections.add(1)
	c.rejections.add(1)
}

func (c *portCounters) receiveDatagram(size int) {
	c.receivedPackets.add(1)
	c.receivedBytes.add(size)
}

func (c *portCounters) sendDatagram(size int) {
	c.sentPackets.add(1)
	c.sentBytes.add(size)
}

var _ telemetry.CounterReader = (*Dataplane)(nil)

// ReadCounters implements telemetry.CounterReader. It returns the running totals of each load balancer port
// that has had traffic, which the proxy polls for the tenants' traffic metrics. Bytes are payload, and packets
// are UDP datagrams.
func (d *Dataplane) ReadCounters(context.Context) ([]telemetry.Sample, error) {
	if !d.configured.Load() {
		return nil, dataplane.ErrNotConfigured
	}

	samples := make([]telemetry.Sample, 0, d.lastSamples.Load())
	for key, series := range d.counters.Range {
		c := key.(*portCounters)
		counters := telemetry.Counters{
			Rejections:      c.rejections.value.Load(), // Read first, so that it cannot exceed Connections.
			Connections:     c.connections.value.Load(),
			ReceivedBytes:   c.receivedBytes.value.Load(),
			SentBytes:       c.sentBytes.value.Load(),
			ReceivedPackets: c.receivedPackets.value.Load(),
			SentPackets:     c.sentPackets.value.Load(),
		}
		if counters != (telemetry.Counters{}) {
			samples = append(samples, telemetry.Sample{Series: series.(telemetry.Series), Counters: counters})
		}
	}
	d.lastSamples.Store(int64(len(samples)))
	return samples, nil
}
