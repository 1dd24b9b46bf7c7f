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
	resetAtOnce = "reset"
	// noResources means that this host ran out of file descriptors, memory or ports.
	noResources = "local"
)

var results = []string{connected, refused, timedOut, unreachable, resetAtOnce, noResources}

// exhaustionBackoff is the delay before the next dial when this host is out of resources.
const scarcePause = 10 * time.Millisecond

// Reasons for rejecting a client, used as metric label values.
const (
	noMembers    = "no_target"
	notConnected = "connect_failed"
	notAllowed   = "not_allowed"
)

// declined means that the target is draining or the session was aborted. It does not count as a
// dial attempt.
const declined = ""

// dialer is a session that can connect to a target.
type caller interface {
	carried
	// dial registers the session with m and connects to it. The session stays registered only if the
	// result is connected.
	reach(d *Dataplane, m *member, to netip.AddrPort) (result string)
}

// attempts tracks the remaining dial attempts of a session and the targets it has tried.
type attempts struct {
	left  int
	tried []*member
}

func (a *attempts) has(m *member) bool {
	for _, t := range a.tried {
		if t == m {
			return true
		}
	}
	return false
}

// connect selects a target for c and dials it. It returns nil if all attempts fail. Otherwise the
// caller must remove c from the returned target when the session ends.
func (d *Dataplane) connect(c caller, from netip.AddrPort, p *pool) *member {
	var first [DefaultConnectAttempts]*member
	a := attempts{left: d.o.ConnectAttempts, tried: first[:0]}
	for {
		config := p.config.Load()
		state := config.table.state.Load()
		if m := d.try(c, from, config, state.built(), &a); m != nil {
			return m
		}
		if a.left > 0 && !c.over() && (p.config.Load() != config || config.table.state.Load() != state) {
			continue // The targets changed, so retry with the new table.
		}
		because := notConnected
		if len(state.members) == 0 {
			because = noMembers
		}
		d.metrics.refuse(p.tenant, because)
		return nil
	}
}

// tryTargets dials the targets in table order until one succeeds. Targets that failed recently are
// tried last.
func (d *Dataplane) try(c caller, from netip.AddrPort, p *poolConfig, s *tableState, a *attempts) *member {
	var last []*member
	for i := range s.table.Order(p.Hash.Of(from)) {
		m := s.members[i]
		if d.penalties.has(netip.AddrPortFrom(m.target.member.Address, p.Port)) {
			last = append(last, m)
			continue
		}
		if d.reach(c, m, p.Port, a) {
			return m
		}
		if a.left == 0 {
			return nil
		}
	}
	for _, m := range last {
		if d.reach(c, m, p.Port, a) {
			return m
		}
		if a.left == 0 {
			return nil
		}
	}
	return nil
}

// dial makes one attempt to connect c to m and reports whether it succeeded.
func (d *Dataplane) reach(c caller, m *member, port uint16, a *attempts) bool {
	if a.has(m) {
		return false
	}
	result := c.reach(d, m, netip.AddrPortFrom(m.target.member.Address, port))
	if result == declined {
		if c.over() {
			a.left = 0
		}
		return false
	}
	if len(a.tried) > 0 {
		d.metrics.retries.WithLabelValues(string(m.target.tenant)).Inc()
	}
	a.left--
	a.tried = append(a.tried, m)
	m.target.metrics.connects[result].Inc()
	if result == connected {
		return true
	}
	if c.over() {
		a.left = 0
	}
	if result == noResources {
		time.Sleep(scarcePause)
	}
	return false
}

const (
	// A reset within earlyResetWindow of the dial suggests that the target accepts connections but
	// cannot serve them.
	early = time.Second
	// earlyResetThreshold is the number of consecutive early resets after which a target is penalized
	// even though the clients sent data, which may have caused the resets.
	resetsInARow = 3
)

// clearResets clears the count of early resets. It is called when the target sends data.
func (m *member) heard() {
	if m.resets.Load() != 0 {
		m.resets.Store(0)
	}
}

// recordEarlyReset records that a target reset a connection before sending any data.
func (d *Dataplane) resetEarly(m *member, c *conn, clientSpoke bool, after time.Duration) {
	d.o.Suspect(m.target.member.Address)
	if after > early {
		return
	}
	m.target.metrics.connects[resetAtOnce].Inc()
	if n := m.resets.Add(1); !clientSpoke || n >= resetsInARow {
		port := c.front.config.Load().pool.config.Load().Port
		d.penalties.add(netip.AddrPortFrom(m.target.member.Address, port), refusedPenalty)
	}
}

// recordDialResult classifies a dial error. If the target is at fault, it penalizes the target and
// notifies the health checker.
func (d *Dataplane) judge(address netip.AddrPort, err error) string {
	switch {
	case err == nil:
		return connected
	case scarce(err), errors.Is(err, syscall.EADDRNOTAVAIL):
		d.fewFiles.Do(func() {
			d.log.Error("failed to connect to target: this host is out of file descriptors, memory or ephemeral ports", "target", address.String(), "err", err)
		})
		return noResources
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET): // Only this port is affected.
		d.penalties.add(address, refusedPenalty)
		d.o.Suspect(address.Addr())
		return refused
	}
	d.penalties.add(netip.AddrPortFrom(address.Addr(), 0), silentPenalty)
	d.o.Suspect(address.Addr())
	if os.IsTimeout(err) || errors.Is(err, os.ErrDeadlineExceeded) {
		return timedOut
	}
	return unreachable
}
