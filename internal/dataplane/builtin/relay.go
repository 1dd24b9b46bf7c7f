package builtin

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	bufferSize = 32 << 10
	// After spliceAfter consecutive full reads, the relay switches to splice(2) and moves up to
	// spliceChunk bytes per call. Splicing needs a pipe, which costs two file descriptors, so the
	// pipe is held only during a transfer.
	spliceAfter = 4
	spliceChunk = 1 << 20
)

// relay copies data in both directions until both reach EOF or one fails.
func (d *Dataplane) relay(c *conn, m *member, idle time.Duration) {
	var active *atomic.Int64
	if idle > 0 {
		active = &c.active
		defer c.watchIdle(idle)()
	}
	began := time.Now()
	var e end
	there := pump{d: d, from: c.client, to: c.target, active: active}
	back := pump{d: d, from: c.target, to: c.client, active: active, first: m.heard}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		back.carry(c, &e)
	}()
	there.carry(c, &e)
	<-ended
	if !back.moved && (isReset(back.readErr) || isReset(there.writeErr)) {
		d.resetEarly(m, c, there.moved, time.Since(began))
	}
	if e.broken.Load() {
		c.cut()
		return
	}
	c.finish()
}

// relayState is the shutdown state shared by both directions of a relay.
type end struct {
	// broken is true if either direction failed, so the stream may be truncated.
	broken atomic.Bool
	// halfClosed is true once either direction has reached EOF. It is set before the EOF is
	// forwarded.
	said atomic.Bool
}

// forward copies one direction and then propagates its EOF or reset.
func (p *pump) carry(c *conn, e *end) {
	p.readErr, p.writeErr = p.run()
	switch {
	case p.writeErr != nil:
		// The other direction may still hold a final response. Both sockets are reset after it
		// finishes.
		e.broken.Store(true)
	case p.readErr != nil:
		e.broken.Store(true)
		c.cut()
	case p.from.over() && !e.said.Load():
		// This EOF is really a reset. The kernel reports a reset only once, and a write in the other
		// direction consumed it. After a real EOF, the socket would be fully closed only if the relay
		// had already half-closed it.
		e.broken.Store(true)
		c.cut()
	case e.broken.Load():
		c.cut()
	default:
		if !e.said.Swap(true) { // After the second EOF, relay closes both sockets.
			p.to.CloseWrite()
		}
	}
}

// pump copies data from one socket to another. It holds no buffer or pipe while it waits for data.
type pump struct {
	d        *Dataplane
	from, to *sock
	active   *atomic.Int64
	// onFirstRead, if not nil, is called when the first bytes arrive. received is true from then on.
	first func()
	moved bool
	// readErr and writeErr are the results of run.
	readErr, writeErr error
}

// run copies data until EOF or an error. EOF is not reported as an error.
func (p *pump) run() (readErr, writeErr error) {
	var buffer *[bufferSize]byte
	var n int
	var failed error
	read := func(fd uintptr) bool {
		buffer = p.d.buffers.Get().(*[bufferSize]byte)
		if n, failed = readNow(fd, buffer[:]); n > 0 {
			return true
		}
		p.d.buffers.Put(buffer)
		buffer = nil
		return failed != syscall.EAGAIN
	}
	var sent int
	write := func(fd uintptr) bool {
		for sent < n {
			var m int
			if m, failed = writeNow(fd, buffer[sent:n]); failed != nil {
				return failed != syscall.EAGAIN
			}
			sent += m
		}
		return true
	}
	for full := 0; ; {
		if err := p.from.raw.Read(read); err != nil {
			return err, nil
		}
		if buffer == nil {
			return failed, nil // failed is nil at EOF.
		}
		p.touch()
		if !p.moved {
			p.moved = true
			if p.first != nil {
				p.first()
			}
		}
		sent = 0
		err := p.to.raw.Write(write)
		p.d.buffers.Put(buffer)
		buffer = nil
		if err == nil {
			err = failed
		}
		if err != nil {
			return nil, err
		}
		p.touch()
		if n < bufferSize {
			full = 0
			continue
		}
		if full++; full < spliceAfter {
			continue
		}
		full = 0
		if readErr, writeErr = p.splice(); readErr != nil || writeErr != nil {
			return readErr, writeErr
		}
	}
}

func isReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func (p *pump) touch() {
	if p.active != nil {
		p.active.Store(moment())
	}
}
