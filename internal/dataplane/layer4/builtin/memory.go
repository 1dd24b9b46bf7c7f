package builtin

import (
	"cmp"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/util/fairshare"
	"fairlead.dev/fairlead/internal/util/socketmem"
)

const (
	// memoryInterval is the shortest time between two checks of the connections' kernel memory. After a slow check,
	// the pause is memoryPauseFactor times its duration.
	memoryInterval    = 100 * time.Millisecond
	memoryPauseFactor = 10
	// maxConnMemory exceeds the kernel memory of a stalled connection with Linux's default buffer sizes.
	maxConnMemory = 64 << 20
	// maxOrphanBytes is how much undelivered data a socket may have when the proxy closes it.
	maxOrphanBytes = 64 << 10
)

// socketBudget returns a function for the bytes of kernel memory that all TCP connections may hold.
func (o Options) socketBudget() func() int {
	if o.MaxSocketBytes > 0 {
		return func() int { return o.MaxSocketBytes }
	}

	shareOfHost := dataplane.TenantShare(socketmem.HostLimit(), 0)
	_, limit := socketmem.Cgroup()
	if limit == 0 {
		return func() int { return shareOfHost }
	}
	return func() int { return min(shareOfHost, socketmem.Budget(limit, socketmem.RuntimeMemory())) }
}

// limitMemory keeps the kernel memory of the TCP connections within their budget, until the data plane closes.
func (d *Dataplane) limitMemory() {
	budget := d.opts.socketBudget()
	for pause := memoryInterval; ; {
		select {
		case <-d.closing:
			return
		case <-time.After(pause):
		}

		began := time.Now()
		d.shedMemory(budget())
		pause = max(memoryInterval, memoryPauseFactor*time.Since(began))
	}
}

// shedMemory resets TCP connections if their kernel buffers together exceed budget bytes, as slow clients or
// targets can make them do. The largest connections of the heaviest tenant, load balancer and client go first.
// Measuring each connection is expensive, so it first rules out a shortage by cheaper counts.
func (d *Dataplane) shedMemory(budget int) {
	if d.limiter.countSessions() <= budget/maxConnMemory {
		return
	}
	// The host's usage lacks the pipes, which hold less than the sockets.
	if used, known := socketmem.HostUsage(); known && used <= budget/2 {
		return
	}

	type measured struct {
		*ticket
		bytes int
	}
	var conns []measured
	var total int
	for _, t := range d.limiter.tickets() {
		if c, isTCP := t.session.(*conn); isTCP {
			bytes := c.kernelMemory()
			conns = append(conns, measured{t, bytes})
			total += bytes
		}
	}
	if total <= budget {
		return
	}

	slices.SortFunc(conns, func(a, b measured) int { return cmp.Compare(a.bytes, b.bytes) })
	var memory fairshare.Tracker[holder, *ticket]
	for _, c := range conns {
		memory.Add(c.ticket, c.bytes, c.path()...)
	}
	for _, loser := range memory.Shed(budget) {
		d.limiter.recordLoss(loser)
		loser.session.abort()
		d.memoryLog.Do(func() {
			d.log.Warn("resetting connections of the heaviest user, because slow clients or targets have filled the kernel's buffers",
				"namespace", loser.port.Tenant, "loadBalancer", loser.port.LoadBalancer,
				"client", loser.session.clientAddr().String(), "limitBytes", budget)
		})
	}
}

// kernelMemory returns the bytes in the connection's sockets and pipes.
func (c *conn) kernelMemory() int {
	c.mu.Lock()
	upstream := c.upstream
	c.mu.Unlock()

	bytes := socketmem.Of(c.client.raw) + int(c.piped.Load())
	if upstream != nil {
		bytes += socketmem.Of(upstream.raw)
	}
	return bytes
}

// awaitDelivery waits until both peers have nearly all data, or the connection is aborted. The kernel would keep
// the data of a closed socket for minutes, during which no limit could count or free it.
func (c *conn) awaitDelivery() {
	for pause := initialBackoff; c.client.undelivered()+c.upstream.undelivered() > maxOrphanBytes; pause = min(2*pause, maxBackoff) {
		c.client.CloseWrite()
		c.upstream.CloseWrite()
		time.Sleep(pause)
	}
}
