package connector

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/util/deadpeer"
)

const (
	// silentAfter leaves time for one repeated SYN.
	silentAfter = 1500 * time.Millisecond
	// silenceMemory is how long a target counts after the last attempt to reach it.
	silenceMemory = 30 * time.Second
	// The proxies avoid a connector that is cut off, so it tries retestCount targets in each retestInterval.
	retestInterval = 2 * time.Second
	retestCount    = 16
)

// silence detects a connector that reaches the proxies but few of its targets, for example because its Node
// has lost the overlay network. Each target has one vote, however many connections it gets, so a Pod on the same
// Node cannot hide the fault. If the targets themselves are down, both connectors find that, and neither is
// preferred. The zero value is ready for use, and it is safe for concurrent use.
type silence struct {
	mu      sync.Mutex
	targets map[netip.Addr]*targetHistory
}

type targetHistory struct {
	// port is that of the last attempt.
	port        uint16
	lastAttempt time.Time
	// unansweredSince is the first attempt after the last answer, or zero.
	unansweredSince time.Time
}

func (s *silence) attempted(target netip.AddrPort, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.targets[target.Addr()]
	if h == nil {
		h = &targetHistory{}
		if s.targets == nil {
			s.targets = map[netip.Addr]*targetHistory{}
		}
		s.targets[target.Addr()] = h
	}

	h.port = target.Port()
	h.lastAttempt = now
	if h.unansweredSince.IsZero() {
		h.unansweredSince = now
	}
}

// answered records that a target has accepted or refused a connection.
func (s *silence) answered(target netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.targets[target]; h != nil {
		h.unansweredSince = time.Time{}
	}
}

// retain forgets the targets that are no longer published. A deleted Pod is silent for every connector.
func (s *silence) retain(published map[netip.Addr]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.targets {
		if !published[a] {
			delete(s.targets, a)
		}
	}
}

// cutOffFrom returns the silent targets if they are at least half of those that were tried, and otherwise nil.
func (s *silence) cutOffFrom(now time.Time) map[netip.Addr]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	silent := map[netip.Addr]bool{}
	for a, h := range s.targets {
		if now.Sub(h.lastAttempt) > silenceMemory {
			delete(s.targets, a)
		} else if !h.unansweredSince.IsZero() && now.Sub(h.unansweredSince) >= silentAfter {
			silent[a] = true
		}
	}

	if len(silent) == 0 || 2*len(silent) < len(s.targets) {
		return nil
	}
	return silent
}

// sample returns up to retestCount targets that nothing has tried for retestInterval. The order of the map
// varies the choice. It adds those of published that were never tried, because a connector that is cut off gets
// no connections. A few Pods that are down would otherwise keep it cut off.
func (s *silence) sample(published []netip.AddrPort, now time.Time) (targets []netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a, h := range s.targets {
		if len(targets) < retestCount && now.Sub(h.lastAttempt) >= retestInterval {
			targets = append(targets, netip.AddrPortFrom(a, h.port))
		}
	}
	for _, target := range published {
		if s.targets[target.Addr()] == nil {
			targets = append(targets, target)
		}
	}
	return targets
}

// dial is like dialTCP, and records whether the target answered.
func (s *silence) dial(ctx context.Context, target netip.AddrPort) (*net.TCPConn, error) {
	s.attempted(target, time.Now())
	conn, err := dialTCP(ctx, target)
	if err == nil || errors.Is(err, unix.ECONNREFUSED) {
		s.answered(target.Addr())
	}
	return conn, err
}

// watchTargets decides whether the connector is cut off, and tells the proxies of a change at once. While it is,
// watchTargets keeps testing the targets, and ends the connections that have died.
func (c *Connector) watchTargets(now time.Time) {
	silent := c.tcp.silence.cutOffFrom(now)
	isCutOff := silent != nil

	c.mu.Lock()
	changed := isCutOff != c.isCutOff
	c.isCutOff = isCutOff
	c.mu.Unlock()

	switch {
	case changed && isCutOff:
		c.logger.Warn("half of the targets or more do not answer; asking the proxies to prefer the other connector", "silent", len(silent))
	case changed:
		c.logger.Info("most targets answer again")
	}
	if changed {
		c.announce(ping.Serving)
	}
	if changed || isCutOff {
		c.tcp.abortDead(silent)
	}

	if isCutOff && now.Sub(c.retested) >= retestInterval {
		c.retested = now
		for _, target := range c.tcp.silence.sample(c.targets.sample(retestCount), now) {
			go c.tcp.retest(target)
		}
	}
}

// retest starts a connection that the target's application does not see.
func (f *tcpForwarder) retest(target netip.AddrPort) {
	if conn, err := f.silence.dial(f.ctx, target); err == nil {
		reset(conn)
	}
}

// abortDead ends the connections to silent targets that no longer work. Envoy would otherwise keep sending
// requests on them, although the proxies have selected the other connector.
//
// An overloaded Pod ignores SYNs too, but serves its open connections. Each of those therefore gets its own
// test, through fast keepalives. The other connections return to the normal ones.
func (f *tcpForwarder) abortDead(silent map[netip.Addr]bool) {
	const fastKeepalive = time.Second
	for _, r := range f.established.all() {
		isSuspect := silent[r.destination.address.Addr()]
		switch {
		case isSuspect && !r.isSuspect:
			r.setKeepalive(fastKeepalive, fastKeepalive)
		case !isSuspect && r.isSuspect:
			r.setKeepalive(deadpeer.KeepaliveIdle, deadpeer.KeepaliveInterval)
		case isSuspect && r.hasTarget(isUnanswered):
			r.abort()
		}
		r.isSuspect = isSuspect
	}
}

// isUnanswered reports whether a peer has ignored a packet and its repetition, and has sent nothing for silentAfter.
func isUnanswered(info *unix.TCPInfo) bool {
	silence := time.Duration(info.Last_ack_recv) * time.Millisecond
	return silence >= silentAfter && (info.Retransmits >= 2 || info.Probes >= 2)
}

// hasTarget reports whether the connection to the target is open, and in a state that matches.
func (r *relay) hasTarget(matches func(*unix.TCPInfo) bool) bool {
	var info *unix.TCPInfo
	var err error
	read := func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }
	return r.socket.Control(read) == nil && err == nil && matches(info)
}

func (r *relay) setKeepalive(idle, interval time.Duration) {
	config := net.KeepAliveConfig{Enable: true, Idle: idle, Interval: interval, Count: deadpeer.KeepaliveProbes}
	_ = r.target.SetKeepAliveConfig(config) // It fails only for a closed connection.
}
