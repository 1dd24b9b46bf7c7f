package builtin

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/proxyproto"
)

// conn is a client's TCP connection and, once dialed, the upstream connection to its target.
type conn struct {
	client                   *sock
	from                     netip.AddrPort
	front                    *frontend
	frontendLink, targetLink link
	// lastActive is the time of the last transfer. It is updated only if an idle timeout is set.
	lastActive atomic.Int64
	// piped is the number of bytes in the pipes of both directions.
	piped atomic.Int64

	// closed is true once the connection has ended. An upstream socket that connects later is closed
	// immediately.
	closed   atomic.Bool
	mu       sync.Mutex
	upstream *sock
}

// serve proxies an accepted TCP connection to a target until it ends. It resets the client if the port was
// removed, the source ranges exclude the client, or no target can be reached. Meanwhile, the connection is
// registered with its frontend and its target, so that a drain can count it and abort it.
func (d *Dataplane) serve(l *listener, c *conn) {
	defer d.running.Done()
	client := c.client
	c.frontendLink.session, c.targetLink.session = c, c
	c.front = d.admit(l, c.from, &c.frontendLink)
	if c.front == nil {
		client.reset()
		return
	}
	defer c.front.remove(&c.frontendLink)
	config := c.front.config.Load()
	if !config.AllowsClient(c.from.Addr()) {
		d.metrics.reject(c.front.id.Tenant, notAllowed)
		c.front.counters.rejections.add(1)
		client.reset()
		return
	}
	c.front.metrics.accepted.Add(1)

	m := d.connect(c, c.from, config.pool)
	if m == nil {
		c.front.counters.rejections.add(1)
		client.reset()
		return
	}
	defer m.remove(&c.targetLink)
	c.front.metrics.open.Inc()
	defer c.front.metrics.open.Dec()
	d.relay(c, m, config.IdleTimeout)
}

// unmapClient converts an IPv4-mapped client address to IPv4, so that it matches Frontend.Sources.
func unmapClient(a netip.AddrPort) netip.AddrPort {
	if a.Addr().Is4In6() {
		return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
	}
	return a
}

func (c *conn) clientAddr() netip.Addr { return c.from.Addr() }
func (c *conn) isClosed() bool         { return c.closed.Load() }
func (c *conn) frontend() *frontend    { return c.front }

// dial connects a TCP client to target m, and sends the PROXY protocol header if one is configured. On
// success, c counts as one of m's open connections. The result is a metric label, or declined if m has started
// to drain or c was aborted, neither of which is a failure of the target.
func (c *conn) dial(d *Dataplane, m *target, to netip.AddrPort) (result string) {
	if !m.admit(&c.targetLink) {
		return declined
	}
	upstream, err := dialTCP(to, d.opts.ConnectTimeout)
	if err == nil {
		if version := c.front.config.Load().ProxyProtocol; version != 0 {
			_, err = upstream.Write(proxyproto.Header(version, c.from, netip.AddrPortFrom(c.front.id.Address, c.front.id.Port)))
		}
		if err == nil {
			if c.setUpstream(upstream) {
				return connected
			}
			m.remove(&c.targetLink)
			return declined
		}
		upstream.reset()
	}
	m.remove(&c.targetLink)
	return d.recordDialResult(to, err)
}

// setUpstream attaches the upstream socket to c. If c was aborted during the dial, it closes the
// socket and returns false.
func (c *conn) setUpstream(upstream *sock) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed.Load() {
		upstream.reset()
		return false
	}
	c.upstream = upstream
	return true
}

// abort resets both sockets, so that neither peer mistakes a truncated stream for a complete one.
func (c *conn) abort() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed.Store(true)
	c.client.reset()
	if c.upstream != nil {
		c.upstream.reset()
	}
}

// finish closes both sockets gracefully.
func (c *conn) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed.Store(true)
	c.client.Close()
	c.upstream.Close()
}

// watchIdle closes c once it has been idle for limit. The returned function stops the timer.
func (c *conn) watchIdle(limit time.Duration) (stop func()) {
	c.lastActive.Store(monotonicNow())
	var mu sync.Mutex
	var timer *time.Timer
	check := func() {
		mu.Lock()
		defer mu.Unlock()
		if left := limit - time.Duration(monotonicNow()-c.lastActive.Load()); left > 0 {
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
