package handshake

import (
	"maps"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// idleTimeout is how long the totals of a port outlast its last sample.
const idleTimeout = 5 * time.Minute

// flow is a connection from a client to a load balancer port.
type flow struct{ port, client netip.AddrPort }

type sample struct {
	flow
	// target is set only after a failure. It equals port if this host answers the client.
	target netip.AddrPort
	// targetKey is how the rules identify the target.
	targetKey []byte
	// expiry is when the kernel forgets the sample.
	expiry time.Time
}

type result int

const (
	completed result = iota
	// aborted means that the client answered the SYN-ACK with a reset, as in a SYN scan.
	aborted
	failed
)

// tally holds the totals of each port, and the expiry of the samples that they include.
type tally struct {
	ports   map[netip.AddrPort]total
	counted map[flow]time.Time
}

type total struct {
	dataplane.Outcomes
	expiry time.Time
}

func newTally() tally { return tally{ports: map[netip.AddrPort]total{}, counted: map[flow]time.Time{}} }

func (t tally) has(f flow) bool { return !t.counted[f].IsZero() }

// add counts the result of a sampled handshake toward its port, and remembers the sample so that it is not counted
// again. The client and target of a failure are kept as an example. Aborted handshakes count as neither result.
func (t tally) add(s sample, r result) {
	// The kernel rounds timeouts, so it may list a sample shortly after its expiry. The margin must be shorter than
	// a handshake may take, or it would hide the result of the flow's next sample.
	const margin = deadline / 2
	t.counted[s.flow] = s.expiry.Add(margin)
	startedAt := s.expiry.Add(-sampleTimeout)

	sum := t.ports[s.port]
	switch r {
	case aborted:
		return
	case completed:
		sum.Completed++
	case failed:
		sum.Failed++
		sum.FailedAt = startedAt
		sum.Client, sum.Target = s.client.Addr(), s.target
		if s.target == s.port {
			sum.Target = netip.AddrPort{}
		}
	}
	sum.expiry = s.expiry.Add(idleTimeout)
	t.ports[s.port] = sum
}

func (t tally) expire(now time.Time) {
	maps.DeleteFunc(t.counted, func(_ flow, expiry time.Time) bool { return now.After(expiry) })
	maps.DeleteFunc(t.ports, func(_ netip.AddrPort, sum total) bool { return now.After(sum.expiry) })
}

func (t tally) outcomes() map[lb.Socket]dataplane.Outcomes {
	out := make(map[lb.Socket]dataplane.Outcomes, len(t.ports))
	for port, sum := range t.ports {
		out[lb.Socket{Address: port.Addr(), Protocol: lb.TCP, Port: port.Port()}] = sum.Outcomes
	}
	return out
}

// Sum adds up the results of several Handshakes methods. A port has totals in two tables after its
// forwarding mode has changed. The example is the latest failure, because an earlier one may belong
// to the previous tenant of the port.
func Sum(readers ...func() (map[lb.Socket]dataplane.Outcomes, error)) (map[lb.Socket]dataplane.Outcomes, error) {
	sums := map[lb.Socket]dataplane.Outcomes{}
	for _, read := range readers {
		part, err := read()
		if err != nil {
			return nil, err
		}

		for at, o := range part {
			sum := sums[at]
			if o.FailedAt.After(sum.FailedAt) {
				sum.FailedAt = o.FailedAt
				sum.Client, sum.Target = o.Client, o.Target
			}
			sum.Completed += o.Completed
			sum.Failed += o.Failed
			sums[at] = sum
		}
	}
	return sums, nil
}
