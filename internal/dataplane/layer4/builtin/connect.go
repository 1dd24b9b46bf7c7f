package builtin

import (
	"errors"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// Dial results, used as metric label values.
const (
	connected   = "ok"
	refused     = "refused"
	timedOut    = "timeout"
	unreachable = "unreachable"
	// earlyReset means that the target accepted the connection but reset it before sending data.
	earlyReset = "reset"
	// noResources means that this host ran out of file descriptors, memory or ports.
	noResources = "local"
)

var results = []string{connected, refused, timedOut, unreachable, earlyReset, noResources}

// exhaustionBackoff is the delay before the next dial when this host is out of resources.
const exhaustionBackoff = 10 * time.Millisecond

// Reasons for rejecting a client, used as metric label values.
const (
	noTarget      = "no_target"
	connectFailed = "connect_failed"
	notAllowed    = "not_allowed"
)

// declined is the dial result if the target is draining or the client's connection was aborted. A
// declined dial does not count toward the limit in Options.ConnectAttempts.
const declined = ""

// dialer is a client's TCP connection or UDP flow that needs a target.
type dialer interface {
	session
	// dial connects to target m. On success, the session counts as one of m's open connections.
	dial(d *Dataplane, m *target, to netip.AddrPort) (result string)
}

// attempts tracks the dial attempts left for one client and the targets already tried.
type attempts struct {
	left  int
	tried []*target
}

func (a *attempts) has(m *target) bool {
	for _, t := range a.tried {
		if t == m {
			return true
		}
	}
	return false
}

// connect selects a target for client c and dials it. It returns nil if all attempts fail.
// Otherwise the caller must remove c from the returned target's open connections when the client is
// done.
func (d *Dataplane) connect(c dialer, from netip.AddrPort, p *pool) *target {
	var first [DefaultConnectAttempts]*target
	a := attempts{left: d.opts.ConnectAttempts, tried: first[:0]}
	for {
		config := p.config.Load()
		state := config.table.state.Load()
		if m := d.tryTargets(c, from, config, state.ensureBuilt(), &a); m != nil {
			d.countDial(c, p, m, true)
			return m
		}
		if a.left > 0 && !c.isClosed() && (p.config.Load() != config || config.table.state.Load() != state) {
			continue // The targets changed, so select one again.
		}
		if len(a.tried) > 0 {
			d.countDial(c, p, a.tried[len(a.tried)-1], false)
		}
		reason := connectFailed
		if len(state.targets) == 0 {
			reason = noTarget
		}
		d.metrics.reject(p.tenant, reason)
		return nil
	}
}

// tryTargets dials targets in the order given by the client's hash until one succeeds. Targets that
// failed recently are tried last.
func (d *Dataplane) tryTargets(c dialer, from netip.AddrPort, p *poolConfig, s *tableState, a *attempts) *target {
	var penalized []*target
	for i := range s.table.Order(p.Hash.Sum(from)) {
		m := s.targets[i]
		if d.penalties.has(netip.AddrPortFrom(m.shared.key.Address, p.Port)) {
			penalized = append(penalized, m)
			continue
		}
		if d.dial(c, m, p.Port, a) {
			return m
		}
		if a.left == 0 {
			return nil
		}
	}
	for _, m := range penalized {
		if d.dial(c, m, p.Port, a) {
			return m
		}
		if a.left == 0 {
			return nil
		}
	}
	return nil
}

// dial makes one attempt to connect client c to target m and reports whether it succeeded. It charges the
// attempt to a, which limits how many targets one client tries. A target that was already tried, or that has
// started to drain, costs no attempt. If the client's connection was aborted, dial cancels the remaining
// attempts.
func (d *Dataplane) dial(c dialer, m *target, port uint16, a *attempts) bool {
	if a.has(m) {
		return false
	}
	result := c.dial(d, m, netip.AddrPortFrom(m.shared.key.Address, port))
	if result == declined {
		if c.isClosed() {
			a.left = 0
		}
		return false
	}
	if len(a.tried) > 0 {
		d.metrics.retries.WithLabelValues(string(m.shared.tenant)).Inc()
	}
	a.left--
	a.tried = append(a.tried, m)
	m.shared.metrics.connects[result].Inc()
	if result == connected {
		return true
	}
	if c.isClosed() {
		a.left = 0
	}
	if result == noResources {
		time.Sleep(exhaustionBackoff)
	}
	return false
}

const (
	// If a target resets a connection within earlyResetWindow of the dial, it probably accepts
	// connections but cannot serve them.
	earlyResetWindow = time.Second
	// earlyResetThreshold is how many consecutive connections a target must reset without responding
	// before new clients try that target last. The threshold allows for resets caused by bad
	// requests. If the client has sent no data, one reset is enough.
	earlyResetThreshold = 3
)

// clearResets zeroes the count of connections that the target reset without responding. It is
// called when the target sends data.
func (m *target) clearResets() {
	if m.resets.Load() != 0 {
		m.resets.Store(0)
	}
}

// recordEarlyReset handles a target that accepted a connection, but reset it before sending any data, and so
// probably cannot serve. It notifies the health checker. If the reset came soon after the dial, new clients try
// that target last for a while. A bad request can also cause a reset, so that takes several in a row if the
// client had sent data.
func (d *Dataplane) recordEarlyReset(m *target, c *conn, clientSentData bool, after time.Duration) {
	d.opts.Suspect(m.shared.key.Address)
	if after > earlyResetWindow {
		return
	}
	m.shared.metrics.connects[earlyReset].Inc()
	if n := m.resets.Add(1); !clientSentData || n >= earlyResetThreshold {
		port := c.front.config.Load().pool.config.Load().Port
		d.penalties.add(netip.AddrPortFrom(m.shared.key.Address, port), refusedPenalty)
	}
}

// recordDialResult converts a dial error to a metric label. If the target is at fault, it notifies
// the health checker and makes new clients try that target last for a while.
func (d *Dataplane) recordDialResult(address netip.AddrPort, err error) string {
	switch {
	case err == nil:
		return connected
	case isResourceExhausted(err), errors.Is(err, syscall.EADDRNOTAVAIL):
		d.exhaustionLog.Do(func() {
			d.log.Error("failed to connect to target: this host is out of file descriptors, memory or ephemeral ports", "target", address.String(), "err", err)
		})
		return noResources
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET): // Avoid only this port; the target's other ports may work.
		d.penalties.add(address, refusedPenalty)
		d.opts.Suspect(address.Addr())
		return refused
	}
	d.penalties.add(netip.AddrPortFrom(address.Addr(), 0), unreachablePenalty)
	d.opts.Suspect(address.Addr())
	if os.IsTimeout(err) || errors.Is(err, os.ErrDeadlineExceeded) {
		return timedOut
	}
	return unreachable
}
