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

// relay copies data between a TCP client and its target m until both directions reach EOF or one fails. After
// a failure, it resets both sockets, so that a truncated stream does not look complete. It also records a
// target that resets the connection without answering. If idle is positive, the connection closes after that
// long without data.
func (d *Dataplane) relay(c *conn, m *target, idle time.Duration) {
	var active *atomic.Int64
	if idle > 0 {
		active = &c.lastActive
		defer c.watchIdle(idle)()
	}
	began := time.Now()
	var e relayState
	toTarget := pump{d: d, from: c.client, to: c.upstream, bytes: c.front.counters.receivedBytes, lastActive: active, piped: &c.piped}
	toClient := pump{d: d, from: c.upstream, to: c.client, bytes: c.front.counters.sentBytes, lastActive: active, piped: &c.piped}
	toClient.onFirstRead = m.clearResets
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		toClient.forward(c, &e)
	}()
	toTarget.forward(c, &e)
	<-ended
	if !toClient.received && (isReset(toClient.readErr) || isReset(toTarget.writeErr)) {
		d.recordEarlyReset(m, c, toTarget.received, time.Since(began))
	}
	if e.broken.Load() {
		c.abort()
		return
	}
	if toTarget.copied+toClient.copied > maxOrphanBytes {
		c.awaitDelivery()
	}
	c.finish()
}

// relayState is the shutdown state shared by both directions of a relay.
type relayState struct {
	// broken is true if either direction failed, so the stream may be truncated.
	broken atomic.Bool
	// halfClosed is true once either direction has reached EOF. It is set before the EOF is
	// forwarded.
	halfClosed atomic.Bool
}

// forward copies one direction of a proxied TCP connection, and then tells the receiver how the sender ended.
// An EOF becomes a half-close, so that the other direction can continue. A failure becomes a reset, so that
// the receiver does not take a truncated stream for a complete one.
func (p *pump) forward(c *conn, e *relayState) {
	p.readErr, p.writeErr = p.run()
	switch {
	case p.writeErr != nil:
		// Do not abort yet: the other direction may still be delivering a final response. relay resets
		// both sockets afterward.
		e.broken.Store(true)
	case p.readErr != nil:
		e.broken.Store(true)
		c.abort()
	case p.from.isClosed() && !e.halfClosed.Load():
		// The read returned EOF, but the socket is fully closed although the proxy never shut down its
		// own side, so the peer must have sent a reset. The read did not see the reset because the
		// kernel reports it only once, and a concurrent write already received the error.
		e.broken.Store(true)
		c.abort()
	case e.broken.Load():
		c.abort()
	default:
		if !e.halfClosed.Swap(true) { // Forward only the first EOF. Once both directions have ended, relay closes both sockets.
			p.to.CloseWrite()
		}
	}
}

// pump copies data from one socket to another. It holds no buffer or pipe while it waits for data.
type pump struct {
	d          *Dataplane
	from, to   *sock
	bytes      *trafficCounter
	lastActive *atomic.Int64
	// piped is conn.piped. copied counts the bytes that did not pass a pipe.
	piped  *atomic.Int64
	copied int
	// onFirstRead, if not nil, is called when the first bytes arrive. received is true from then on.
	onFirstRead       func()
	received          bool
	readErr, writeErr error
}

// run copies one direction of a proxied TCP connection until EOF, which is not an error, or a failure. It
// borrows a buffer only while data is in transit, so that idle connections use little memory. Several full
// reads in a row indicate a bulk transfer, which continues in the kernel with splice(2).
func (p *pump) run() (readErr, writeErr error) {
	var buffer *[bufferSize]byte
	var n int
	var failed error
	read := func(fd uintptr) bool {
		buffer = p.d.buffers.Get().(*[bufferSize]byte)
		n, failed = rawRead(fd, buffer[:])
		if n > 0 {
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
			m, failed = rawWrite(fd, buffer[sent:n])
			if failed != nil {
				return failed != syscall.EAGAIN
			}
			sent += m
			p.bytes.add(m)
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
		if !p.received {
			p.received = true
			if p.onFirstRead != nil {
				p.onFirstRead()
			}
		}
		sent = 0
		p.copied += n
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
		full++
		if full < spliceAfter {
			continue
		}
		full = 0
		readErr, writeErr = p.splice()
		if readErr != nil || writeErr != nil {
			return readErr, writeErr
		}
	}
}

func isReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

func (p *pump) touch() {
	if p.lastActive != nil {
		p.lastActive.Store(monotonicNow())
	}
}
