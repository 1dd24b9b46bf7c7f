package announce

import (
	"net/netip"
	"time"

	"k8s.io/utils/ptr"
)

func (c *Config) heartbeatInterval() time.Duration {
	if h := c.Pool.Heartbeat; h != nil {
		return durationOr(h.Interval, defaultInterval)
	}
	return defaultInterval
}

func (c *Config) heartbeatPort() int {
	if h := c.Pool.Heartbeat; h != nil && h.Port != 0 {
		return int(h.Port)
	}
	return defaultPort
}

func (c *Config) relayEnabled() bool { return ptr.Deref(c.Pool.Relay, true) }

// needsRelayTables is also true during a drain, because the tables count the traffic that still arrives.
func (c *Config) needsRelayTables() bool { return c.relayEnabled() || c.Draining }

// unmonitoredPeerAdvertises reports whether, according to the hub, another proxy advertises BGP routes, and
// exchanges no heartbeats with this one on subnet s. The two then cannot agree on who is fitter. s may be
// nil.
func (c *Config) unmonitoredPeerAdvertises(s *subnet) bool {
	for _, p := range c.Peers {
		monitored := s != nil && s.up && s.group.HasPeer(p.Name)
		if p.attractsTraffic() && !monitored {
			return true
		}
	}
	return false
}

// peerCovers reports whether another proxy announces on a subnet that is suitable for an address. This proxy
// then reports no problem if it lacks an interface for the address, because clients can still reach it.
func (c *Config) peerCovers(a netip.Addr) bool {
	for _, p := range c.Peers {
		if p.Fenced {
			continue
		}
		for _, s := range p.Subnets {
			prefix, _ := netip.ParsePrefix(s.Address) // An invalid prefix contains nothing.
			isFallback := s.Fallback && familyOf(prefix.Addr()) == familyOf(a)
			if len(s.Announcers) > 0 && (prefix.Contains(a) || isFallback) {
				return true
			}
		}
	}
	return false
}
