package builtin

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// split divides the clients of one load balancer port among its frontends. It is immutable.
type split struct {
	*lb.Frontend
	// byShare holds the frontend of each of Shares. distinct lists each of them once.
	byShare, distinct []*frontend
	counters          *portCounters
}

// choose returns the frontend for a new client of a port that may have several weighted backends (shares), each
// with a frontend of its own. A hash of the client selects one by weight, after failover by priority. It
// returns nil if no share takes new clients.
func (s *split) choose(client netip.AddrPort) *frontend {
	if len(s.Split) == 0 {
		return s.byShare[0]
	}
	shares := lb.FailOver(s.Split, func(i int) bool {
		return len(s.byShare[i].poolConfig().table.state.Load().ensureBuilt().targets) > 0
	})
	i := lb.PickShare(shares, uint32(s.byShare[0].poolConfig().Hash.Sum(client)>>40), 1<<24)
	if i < 0 {
		return nil
	}
	return s.byShare[i]
}

// admit registers a new session with the frontend that the listener chooses for the client. It
// returns nil if the port was removed or no share takes new clients.
func (d *Dataplane) admit(l *listener, client netip.AddrPort, t *link) *frontend {
	var previous *split
	for s := l.front.Load(); s != nil && s != previous; s, previous = l.front.Load(), s {
		f := s.choose(client)
		if f == nil {
			d.metrics.reject(s.ID.Tenant, noTarget)
			d.countersOf(s).refuse()
			break
		}
		if f.admit(t) {
			d.countersOf(s).connections.add(1)
			return f
		}
	}
	return nil
}

// findFrontend returns the frontend that forwards to the same target group and port as p, or nil.
func findFrontend(frontends []*frontend, p *pool) *frontend {
	for _, f := range frontends {
		if a, b := f.poolConfig(), p.config.Load(); a.Group == b.Group && a.Port == b.Port {
			return f
		}
	}
	return nil
}
