package flowsync

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	listenRetry = time.Second
	// maxHandshakes and maxReplies limit the incoming connections of each peer.
	maxHandshakes, maxReplies = 16, 4
)

var errUnauthenticated = errors.New("the request is not from a peer")

// keepListening serves the peers' requests about displaced flows on an address until ctx is done. It retries
// if listening fails, for example because the port is in use, and logs only the first failure.
func (e *Exchange) keepListening(ctx context.Context, address netip.AddrPort) {
	reported := false
	for {
		err := e.listen(ctx, address)
		if ctx.Err() != nil {
			return
		}

		e.options.Metrics.failures.WithLabelValues("listen").Inc()
		if !reported {
			reported = true
			e.options.Logger.Warn("cannot share displaced flows; free the TCP port, or set spec.heartbeat.port in the ProxyPool",
				"address", address.String(), "err", err)
		}
		if !backoff.Sleep(ctx, listenRetry) {
			return
		}
	}
}

// listen accepts the connections on which peers fetch this proxy's displaced flows, or notify it of changes to
// theirs. It returns when the listener fails or ctx is done.
func (e *Exchange) listen(ctx context.Context, address netip.AddrPort) error {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(address))
	if err != nil {
		return err
	}
	defer listener.Close()
	stop := context.AfterFunc(ctx, func() { listener.Close() })
	defer stop()

	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		e.accept(ctx, conn)
	}
}

// accept answers a peer's request about displaced flows in the background, or closes the connection if it is
// not from the address of a peer. It limits each peer's connections that are not authenticated yet.
func (e *Exchange) accept(ctx context.Context, conn net.Conn) {
	senders := e.possibleSenders(conn)
	if len(senders) == 0 {
		conn.Close()
		e.options.Metrics.failures.WithLabelValues("serve").Inc()
		return
	}

	handshakes := &senders[0].handshakes
	handshakes.add(conn, maxHandshakes)
	e.goroutines.Go(func() {
		defer conn.Close()
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		defer stop()

		r, err := receiveRequest(conn)
		handshakes.remove(conn)
		if err == nil {
			err = e.answer(conn, r)
		}
		if err != nil {
			e.options.Metrics.failures.WithLabelValues("serve").Inc()
		}
	})
}

// possibleSenders returns the peers that report the remote address of a connection. There can be several,
// so that a proxy cannot lock out another by reporting its address.
func (e *Exchange) possibleSenders(conn net.Conn) []*peer {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return nil
	}
	source := remote.AddrPort().Addr().Unmap()

	e.mu.Lock()
	defer e.mu.Unlock()

	var senders []*peer
	for _, p := range e.peers {
		if slices.Contains(p.Addresses, source) {
			senders = append(senders, p)
		}
	}
	return senders
}

// answer authenticates a request and replies to it. A notification schedules a fetch from its sender, and a
// fetch gets this proxy's list.
func (e *Exchange) answer(conn net.Conn, r request) error {
	// The peers may have changed during the handshake.
	senders := e.possibleSenders(conn)
	i := slices.IndexFunc(senders, func(p *peer) bool { return r.isSignedWith(p.receiveSecret) })
	if i < 0 {
		return errUnauthenticated
	}
	p := senders[i]
	p.replies.add(conn, maxReplies)
	defer p.replies.remove(conn)

	var content []byte
	switch r.kind {
	case notifyRequest:
		wake.Signal(p.mustFetch)
	case fetchRequest:
		e.mu.Lock()
		content = e.list
		e.mu.Unlock()
	default:
		return errMalformed
	}
	return sendReply(conn, p.receiveSecret, r, content)
}

// connections is a bounded set of connections. It is safe for concurrent use.
type connections struct {
	mu   sync.Mutex
	open []net.Conn
}

// add closes the oldest connection if the set is full, so that idle connections cannot block new ones.
func (c *connections) add(conn net.Conn, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.open) >= limit {
		c.open[0].Close()
		c.open = slices.Delete(c.open, 0, 1)
	}
	c.open = append(c.open, conn)
}

func (c *connections) remove(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.open = slices.DeleteFunc(c.open, func(other net.Conn) bool { return other == conn })
}
