package nftables

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/telemetry"
)

const (
	chainCount         = "count_packet"
	chainCountLocal    = "count_local_packet"
	chainCountSent     = "count_sent"
	chainCountRejected = "count_rejected"
)

// countChains returns the chains that count traffic. Each packet costs one lookup: the first packet of a
// connection has no conntrack mark yet, so it counts only as accepted or rejected.
func (l *layout) countChains() []nft.Chain {
	packet := nft.Chain{Name: chainCount}
	packet.Add(nft.IsReply(), nft.Goto(chainCountSent))
	rejected := nft.Chain{Name: chainCountRejected}
	for _, f := range l.families() {
		packet.Add(f.Match(), f.countAs(portcount.Received, f.Socket()), nft.Return())
		rejected.Add(f.Match(), f.countAs(portcount.Rejected, f.Socket()))
	}

	// nft can parse the original port only in a rule that names the protocol.
	sent := nft.Chain{Name: chainCountSent}
	for _, p := range ipProtocols {
		for _, f := range l.families() {
			socket := nft.Key(f.OriginalDestination(), nft.TransportProtocol(), nft.OriginalPort())
			sent.Add(nft.IsProtocol(p), f.countAs(portcount.Sent, socket), nft.Return())
		}
	}

	// A reply from this host to itself is counted when it arrives.
	local := nft.Chain{Name: chainCountLocal}
	local.Add(nft.IsReply(), nft.DestinationIsLocal(), nft.Return())
	local.Add(nft.Goto(chainCount))
	return []nft.Chain{sent, packet, local, rejected}
}

// countAs counts the packet for the port at a socket.
func (f *family) countAs(kind portcount.Kind, socket nft.Field) nft.Rule {
	return socket.In(f.counters[kind])
}

// counterElements describes the elements of one port in the counter sets. It is comparable.
type counterElements struct {
	owner  string
	exists [portcount.Kinds]bool
}

func allCounterElements(owner string) counterElements {
	elements := counterElements{owner: owner}
	for kind := range elements.exists {
		elements.exists[kind] = true
	}
	return elements
}

func (c *counterElements) record(kind portcount.Kind, e nft.Element) {
	c.exists[kind] = true
	if kind == portcount.Accepted {
		c.owner = e.Comment
	}
}

// appendCounterDiff restarts the socket's counters if it has a new owner, or if any of them is missing.
func (s *socket) appendCounterDiff(c *change, f *family, want, have counterElements) {
	if want == have {
		return
	}

	key, port := nft.SocketKey(s.key), portcount.NewPort(want.owner)
	for kind, set := range f.counters {
		if have.exists[kind] {
			c.delete(set, owner{socket: s}, key)
		}
		if want.exists[kind] {
			c.add(set, owner{socket: s}, key, nil, port[kind].Comment)
		}
	}
}

// counterReader reads the traffic counters from the kernel, and owns their final values after the data
// plane has closed. It has its own lock and socket, so that a read does not delay Apply.
type counterReader struct {
	layout *layout
	// directSamples is direct.Forwarder.Samples.
	directSamples func(*nl.Conn) ([]telemetry.Sample, error)
	// configured is true once a configuration has been applied.
	configured atomic.Bool

	mu   sync.Mutex
	conn *nl.Conn
	// Once closed is true, final and finalErr hold the result of the last read.
	closed   bool
	final    []telemetry.Sample
	finalErr error
}

var _ telemetry.CounterReader = (*Dataplane)(nil)

// ReadCounters implements telemetry.CounterReader. Bytes include the IP and transport headers. After Close,
// it returns the values from the time of that call.
func (d *Dataplane) ReadCounters(context.Context) ([]telemetry.Sample, error) {
	return d.counters.read()
}

func (r *counterReader) read() ([]telemetry.Sample, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return slices.Clone(r.final), r.finalErr
	}
	return r.readKernel()
}

// close reads the counters for the last time.
func (r *counterReader) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.final, r.finalErr = r.readKernel()
	r.closed = true
}

// readKernel returns the traffic counters of the directly forwarded ports, and of the translated ports that have had
// traffic.
func (r *counterReader) readKernel() ([]telemetry.Sample, error) {
	if !r.configured.Load() {
		return nil, dataplane.ErrNotConfigured
	}
	samples, err := r.directSamples(r.conn)
	if err != nil {
		return nil, err
	}

	for _, f := range r.layout.families() {
		ports, err := f.counters.Read(r.layout.table, r.conn)
		if err != nil {
			return nil, err
		}
		samples = slices.Grow(samples, len(ports))
		for key, p := range ports {
			if !p.HasTraffic() {
				continue
			}
			at, _ := nft.DecodeSocket([]byte(key))
			sample := p.Sample(at)
			// Add the first packet of each connection; see countChains.
			sample.Counters.ReceivedPackets += sample.Counters.Connections
			sample.Counters.ReceivedBytes += p[portcount.Accepted].Bytes + p[portcount.Rejected].Bytes
			samples = append(samples, sample)
		}
	}
	return samples, nil
}
