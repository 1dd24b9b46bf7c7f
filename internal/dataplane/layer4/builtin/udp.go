package builtin

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	// DefaultMaxFlows is the default limit on UDP flows. Each flow uses a file descriptor.
	DefaultMaxFlows = 1 << 16
	// datagramSize is large enough for any UDP datagram.
	datagramSize = 1 << 16
	// receiveBuffer is the requested receive buffer size of each UDP listener.
	receiveBuffer = 4 << 20
)

// UDP-specific reasons for dropping a datagram, used as metric label values.
const (
	flowLimit  = "flow_limit"
	sendFailed = "send_failed"
)

// udpSocket is the socket of a UDP listener and its flows. The socket stays open while it has
// flows, because their replies are sent from it.
type udpSocket struct {
	l    *listener
	conn *net.UDPConn
	max  int

	mu    sync.Mutex
	flows map[netip.AddrPort]*flow
	// clients counts the live flows of each fairshare.Client.
	clients map[netip.Prefix]*atomic.Int64
	// live counts the flows that may still send replies from this socket.
	live     int
	draining bool // the listener was removed, so close the socket when its last flow ends
	closed   bool
}

// newUDPSocket starts to forward the datagrams that arrive at conn, the bound socket of listener l. The socket
// may hold only a part of Options.MaxFlows, so that a flood of one port leaves flows for the others.
func (d *Dataplane) newUDPSocket(l *listener, conn *net.UDPConn) *udpSocket {
	conn.SetReadBuffer(receiveBuffer) // Best effort: a smaller buffer also works.
	u := &udpSocket{
		l:       l,
		conn:    conn,
		max:     max(d.opts.MaxFlows/listenerFlowDivisor, 1),
		flows:   map[netip.AddrPort]*flow{},
		clients: map[netip.Prefix]*atomic.Int64{},
	}
	d.metrics.listeners.Inc()
	d.running.Add(1)
	go d.receive(u)
	return u
}

// drain arranges for the socket to be closed when its last flow ends.
func (u *udpSocket) drain() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.draining = true
	u.closeIfDrained()
}

// reuse gives the socket of a removed listener to the new listener l, which cancels the pending
// close of the socket. It returns false if the socket is already closed.
func (u *udpSocket) reuse(l *listener) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return false
	}
	u.draining, u.l = false, l
	return true
}

func (u *udpSocket) port() uint16 { return u.conn.LocalAddr().(*net.UDPAddr).AddrPort().Port() }

func (u *udpSocket) isClosed() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.closed
}

// closeIfDrained closes a draining socket that has no flows. The caller must hold u.mu.
func (u *udpSocket) closeIfDrained() {
	if u.draining && u.live == 0 && !u.closed {
		u.closed = true
		u.conn.Close()
	}
}

// flowStarted registers a new flow, so that the client's next datagrams use it. It also counts the client's flows,
// because eviction prefers clients that have many.
func (u *udpSocket) flowStarted(f *flow) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.flows[f.client] = f
	u.live++

	client := fairshare.Client(f.clientAddr())
	if u.clients[client] == nil {
		u.clients[client] = &atomic.Int64{}
	}
	f.siblings = u.clients[client]
	f.siblings.Add(1)
}

// flowEnded records that a flow will send no more replies.
func (u *udpSocket) flowEnded(f *flow) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f.siblings.Add(-1) == 0 {
		delete(u.clients, fairshare.Client(f.clientAddr()))
	}
	u.live--
	u.closeIfDrained()
}

func (u *udpSocket) listener() *listener {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.l
}

// forget removes f, so that the client's next datagram starts a new flow.
func (u *udpSocket) forget(f *flow) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.flows[f.client] == f {
		delete(u.flows, f.client)
	}
}

// receive reads the datagrams of all clients of one UDP listener, and forwards them to targets until the
// socket is closed. One goroutine does so for each socket, which keeps the datagrams in order. Replies take
// another path; see relayReplies.
func (d *Dataplane) receive(u *udpSocket) {
	defer d.running.Done()
	defer d.metrics.listeners.Dec()
	buffer := make([]byte, datagramSize)
	out := newSender()
	pause := initialBackoff
	for {
		n, from, err := u.conn.ReadFromUDPAddrPort(buffer)
		switch {
		case err == nil:
			pause = initialBackoff
			d.forward(u, unmapClient(from), buffer[:n], out)
			continue
		case errors.Is(err, net.ErrClosed):
			return
		}
		d.metrics.acceptErrors.Inc()
		d.acceptErrorLog.Do(func() {
			d.log.Error("failed to receive UDP datagram; retrying", "socket", u.listener().socket.String(), "err", err)
		})
		time.Sleep(pause)
		pause = min(2*pause, maxBackoff)
	}
}

// forward sends a client's UDP datagram to the target of its flow. It starts a new flow if the client has
// none, or if a change of the configuration or of the target's health has invalidated the old one. It drops
// the datagram rather than block, because all clients of the socket share the calling goroutine.
func (d *Dataplane) forward(u *udpSocket, client netip.AddrPort, b []byte, out *sender) {
	u.mu.Lock()
	f, l := u.flows[client], u.l
	u.mu.Unlock()
	front := l.front.Load()
	if front != nil {
		d.countersOf(front).receiveDatagram(len(b))
	} else if f != nil { // The data plane is shutting down.
		f.front.counters.receiveDatagram(len(b))
	}

	// The send may fail with an ICMP error caused by an earlier datagram. If so, retry on another
	// target.
	for range d.opts.ConnectAttempts {
		if f != nil && !d.isFlowValid(f, front) {
			f.abort()
			f = nil
		}
		if f == nil {
			f = d.newFlow(u, client)
			if f == nil {
				return
			}
		}
		err := out.send(f, b)
		switch {
		case err == nil:
			f.lastActive.Store(monotonicNow())
			return
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, syscall.EMSGSIZE), isResourceExhausted(err):
			d.metrics.drop(f.front.id.Tenant, sendFailed)
			return
		}
		d.failFlow(f, err)
		f = nil
	}
	if front != nil {
		d.metrics.drop(front.ID.Tenant, sendFailed)
	}
}

// newFlow chooses a target for a UDP client that has no flow, opens a socket to it, and starts to relay its
// replies. It returns nil if the datagram must be dropped: the port was removed, the source ranges exclude the
// client, a limit is reached, or no target is available.
func (d *Dataplane) newFlow(u *udpSocket, client netip.AddrPort) *flow {
	f := &flow{client: client, socket: u}
	f.frontendLink.session, f.targetLink.session = f, f
	f.front = d.admit(u.listener(), client, &f.frontendLink)
	if f.front == nil {
		return nil
	}
	config := f.front.config.Load()
	f.config = config.Frontend
	f.ticket = ticket{session: f, port: f.config.ID, cost: flowCost()}
	reason := ""
	switch {
	case !f.config.AllowsClient(client.Addr()):
		reason = notAllowed
	case !d.ensureFlowCapacity(u, f.front.id.Tenant), !d.limiter.admit(&f.ticket):
		reason = flowLimit
	default:
		f.target = d.connect(f, client, config.pool)
		if f.target == nil {
			d.limiter.releaseSession(&f.ticket)
		}
	}
	if f.target == nil {
		if reason != "" {
			d.metrics.drop(f.front.id.Tenant, reason)
		}
		f.front.counters.rejections.add(1)
		f.front.remove(&f.frontendLink)
		return nil
	}
	f.front.metrics.accepted.Add(1)
	f.lastActive.Store(monotonicNow())
	d.startFlow(f)
	return f
}

func (d *Dataplane) startFlow(f *flow) {
	f.socket.flowStarted(f)
	d.flows.Add(1)
	d.flowsOf(f.front.id.Tenant).add(f)
	f.front.metrics.flows.Inc()
	d.running.Add(1)
	go d.relayReplies(f)
}

// sender writes datagrams without blocking, so that a slow target cannot delay other flows.
type sender struct {
	b     []byte
	err   error
	write func(fd uintptr) bool
}

// newSender returns the writer with which one UDP listener passes datagrams to targets. Its callback reports a
// full socket buffer as an error instead of waiting, so that one slow target cannot delay the listener's other
// clients. The callback is created once, and reused for every datagram.
func newSender() *sender {
	s := &sender{}
	s.write = func(fd uintptr) bool {
		for {
			if _, s.err = syscall.Write(int(fd), s.b); s.err != syscall.EINTR {
				return true
			}
		}
	}
	return s
}

func (s *sender) send(f *flow, b []byte) error {
	s.b = b
	if err := f.raw.Write(s.write); err != nil {
		return err
	}
	return s.err
}
