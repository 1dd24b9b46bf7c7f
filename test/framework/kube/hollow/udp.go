package hollow

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"k8s.io/kubernetes/pkg/proxy"
)

const (
	// flowIdleTimeout matches conntrack's default timeout for established UDP flows.
	flowIdleTimeout = 2 * time.Minute
	// minSweepFlows is the size that the UDP flow table must reach before expired flows are removed.
	minSweepFlows = 1024
)

// udpSocket serves a UDP node port. Like conntrack, it keeps each flow on the same endpoint until
// that endpoint is removed.
type udpSocket struct {
	*net.UDPConn
	flows          map[netip.AddrPort]udpFlow // keyed by client address; accessed only by serve
	sweepThreshold int                        // number of flows that triggers the next removal of expired flows
}

type udpFlow struct {
	endpoint string
	last     time.Time
}

func (s *udpSocket) serve(n *nodePort) {
	in := make([]byte, 64<<10)
	for {
		size, client, err := s.ReadFromUDPAddrPort(in)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			continue // A read error only means that an earlier reply could not be delivered.
		}
		client = netip.AddrPortFrom(client.Addr().Unmap(), client.Port())
		to := s.choose(n, client, time.Now())
		p := n.pods.podByIP(to.IP())
		if p == nil {
			continue
		}
		if out := p.reply(client, to.Port(), in[:size]); out != nil {
			// The write fails only if the client is gone.
			_, _ = s.WriteToUDPAddrPort(out, client)
		}
	}
}

func (s *udpSocket) choose(n *nodePort, client netip.AddrPort, now time.Time) proxy.Endpoint {
	if f, ok := s.flows[client]; ok && now.Sub(f.last) < flowIdleTimeout {
		if e := n.endpoint(f.endpoint); e != nil {
			s.flows[client] = udpFlow{f.endpoint, now}
			return e
		}
	}
	if len(s.flows) >= max(s.sweepThreshold, minSweepFlows) {
		for c, f := range s.flows {
			if now.Sub(f.last) >= flowIdleTimeout {
				delete(s.flows, c)
			}
		}
		s.sweepThreshold = 2 * len(s.flows)
	}
	e := n.choose(client.Addr(), now)
	s.flows[client] = udpFlow{e.String(), now}
	return e
}

// endpoint returns the current endpoint with the given name, or nil.
func (n *nodePort) endpoint(name string) proxy.Endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range n.backends {
		if e.String() == name {
			return e
		}
	}
	return nil
}
