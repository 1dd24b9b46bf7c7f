package builtin

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/proxyproto"
)

// conn is a client's TCP connection and, once dialed, the upstream connection to its target.
type conn struct {
	client *sock
	from   netip.AddrPort
	front  *frontend
	// frontendLink and targetLink are the entries in the session lists of the frontend and the
	// target.
	inFront, inMember tie
	// lastActive is the time of the last transfer. It is updated only if an idle timeout is set.
	active atomic.Int64

	// closed is true once the connection has ended. An upstream socket that connects later is closed
	// immediately.
	dead   atomic.Bool
	mu     sync.Mutex
	target *sock
}

// serve proxies an accepted connection until it ends.
func (d *Dataplane) serve(l *listener, fd int, from netip.AddrPort) {
	defer d.running.Done()
	client, err := newSock(fd)
	if err != nil {
		return
	}
	c := &conn{client: client, from: clientOf(from)}
	c.inFront.of, c.inMember.of = c, c
	for c.front = l.front.Load(); c.front == nil || !c.front.admit(&c.inFront); {
		next := l.front.Load()
		if next == c.front { // The frontend was retired without a replacement.
			client.reset()
			return
		}
		c.front = next
	}
	defer c.front.dismiss(&c.inFront)
	config := c.front.config.Load()
	if !config.allows(c.from.Addr()) {
		d.metrics.refuse(c.front.id.Tenant, notAllowed)
		client.reset()
		return
	}
	c.front.metrics.accepted.Inc()

	m := d.connect(c, c.from, config.pool)
	if m == nil {
		client.reset()
		return
	}
	defer m.dismiss(&c.inMember)
	c.front.metrics.open.Inc()
	defer c.front.metrics.open.Dec()
	d.relay(c, m, config.IdleTimeout)
}

// unmapClient converts an IPv4-mapped client address to IPv4, so that it matches Frontend.Sources.
func clientOf(a netip.AddrPort) netip.AddrPort {
	if a.Addr().Is4In6() {
		return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
	}
	return a
}

func (c *conn) over() bool         { return c.dead.Load() }
func (c *conn) through() *frontend { return c.front }

// dial connects to a target and sends the PROXY protocol header if one is configured.
func (c *conn) reach(d *Dataplane, m *member, to netip.AddrPort) (result string) {
	if !m.admit(&c.inMember) {
		return declined
	}
	target, err := dialTCP(to, d.o.ConnectTimeout)
	if err == nil {
		if version := c.front.config.Load().ProxyProtocol; version != 0 {
			_, err = target.Write(proxyproto.Header(version, c.from, netip.AddrPortFrom(c.front.id.Address, c.front.id.Port)))
		}
		if err == nil {
			if c.reaches(target) {
				return connected
			}
			m.dismiss(&c.inMember)
			return declined
		}
		target.reset()
	}
	m.dismiss(&c.inMember)
	return d.judge(to, err)
}

// setUpstream attaches the upstream socket to c. If c was aborted during the dial, it closes the
// socket and returns false.
func (c *conn) reaches(target *sock) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead.Load() {
		target.reset()
		return false
	}
	c.target = target
	return true
}

// abort resets both sockets, so that neither peer mistakes a truncated stream for a complete one.
func (c *conn) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dead.Store(true)
	c.client.reset()
	if c.target != nil {
		c.target.reset()
	}
}

// finish closes both sockets gracefully.
func (c *conn) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dead.Store(true)
	c.client.Close()
	c.target.Close()
}

// watchIdle closes c once it has been idle for limit. The returned function stops the timer.
func (c *conn) watchIdle(limit time.Duration) (stop func()) {
	c.active.Store(moment())
	var mu sync.Mutex
	var timer *time.Timer
	check := func() {
		mu.Lock()
		defer mu.Unlock()
		if left := limit - time.Duration(moment()-c.active.Load()); left > 0 {
			timer.Reset(left)
			return
		}
		c.finish()
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(limit, check)
	return func() { timer.Stop() }
}
