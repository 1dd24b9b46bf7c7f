package connector

import (
	"container/list"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/deadpeer"
	"fairlead.dev/fairlead/internal/util/socketmem"
)

const (
	// maxHalfOpen limits the connections to one target whose clients have sent only a SYN.
	maxHalfOpen = 32
	// maxWaiting limits the SYNs that wait for one target, and those that wait for any unpublished one.
	maxWaiting = 512
	// maxHandshakes limits the unacknowledged SYN-ACKs. The oldest makes room for a new one.
	maxHandshakes = 2048
	maxRequests   = 2 * maxHandshakes

	// maxHold is how long a target's handshake waits for that of the client. Linux completes it after 200 ms.
	maxHold = 100 * time.Millisecond

	dialTimeout      = 5 * time.Second
	handshakeTimeout = 5 * time.Second

	// These keepalives find the connections that a proxy has forgotten.
	clientKeepalive = 5 * time.Minute
	keepaliveRetry  = 15 * time.Second
	keepaliveCount  = 4
)

// gate counts the unfinished handshakes of one target.
type gate struct {
	// slots has an element for each connection to the target that precedes its client's ACK.
	slots chan struct{}
	// accepted is the number of those that the target has accepted.
	accepted, waiting atomic.Int32
	// users is guarded by tcpForwarder.mu.
	users int
}

type order int

const (
	// dialFirst answers a SYN only after the target has, so that health checks test the target. The target's
	// handshake completes only after the client's, so that the application sees no health check.
	dialFirst order = iota
	// answerFirst lets real clients pass a SYN flood, once the target has shown that it listens.
	answerFirst
	ignore
)

// enter decides how to handle a SYN for the gate's target, so that a SYN flood cannot fill the target with half-open
// connections. If one of the maxHalfOpen slots is free, it takes it and returns dialFirst; the caller must release
// the slot. If all are taken but the target is known to listen, it returns answerFirst. Otherwise it waits, and
// returns ignore after dialTimeout or if too many SYNs are waiting.
func (g *gate) enter() order {
	const poll = 50 * time.Millisecond
	defer g.waiting.Add(-1)
	if g.waiting.Add(1) > maxWaiting {
		return ignore
	}
	for range dialTimeout / poll {
		if len(g.slots) == cap(g.slots) && g.accepted.Load() > 0 {
			return answerFirst
		}
		select {
		case g.slots <- struct{}{}:
			return dialFirst
		case <-time.After(poll):
		}
	}
	return ignore
}

type tcpForwarder struct {
	stack       *stack.Stack
	targets     *targets
	metrics     *metrics
	shortages   *shortages
	established *connectionTable
	// cancel resets all connections.
	ctx    context.Context
	cancel context.CancelFunc

	// open counts the sockets to targets, and early the SYNs for unpublished ones.
	open, early atomic.Int64
	// requests counts the SYNs for published targets whose handshakes have not ended.
	requests                    budget
	sendBuffers, receiveBuffers budget
	scratch                     scratchPool
	silence                     silence

	mu    sync.Mutex
	gates map[netip.AddrPort]*gate
	// handshakes has the timer that aborts each handshake, oldest first.
	handshakes list.List
}

// newTCPForwarder registers the handler for the TCP connections that proxies open through the tunnel. It ends
// each one in the userspace stack s, and connects to the target behind the alias. limit caps the established
// connections.
func newTCPForwarder(s *stack.Stack, targets *targets, metrics *metrics, shortages *shortages, limit int) *tcpForwarder {
	f := &tcpForwarder{
		stack:          s,
		targets:        targets,
		metrics:        metrics,
		shortages:      shortages,
		established:    newConnectionTable(limit, shortages),
		requests:       budget{capacity: maxRequests - maxWaiting},
		sendBuffers:    budget{capacity: sendBudget},
		receiveBuffers: budget{capacity: receiveBudget},
		gates:          map[netip.AddrPort]*gate{},
	}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	s.SetTransportProtocolHandler(tcp.ProtocolNumber, tcp.NewForwarder(s, baseReceiveBuffer, maxRequests, f.handle).HandlePacket)
	return f
}

// handle serves a new TCP connection from a proxy, starting at its SYN. It finds the target behind the alias,
// performs the handshakes with client and target in the order that gate.enter chooses, and starts a relay. An
// unpublished target or a failed dial resets the client. If too many handshakes are pending, the SYN is dropped.
func (f *tcpForwarder) handle(request *tcp.ForwarderRequest) {
	alias := flowOf(request.ID()).alias
	if !f.targets.isOnOwnLane(alias.Addr()) {
		// The proxy sends the client's next SYN on this connector's lane. If this one were accepted, the connection
		// would break when the other connector returns and gets its lane's packets again.
		request.Complete(false)
		return
	}

	destination, ok := f.find(alias)
	if !ok {
		f.metrics.unpublished.Inc()
		request.Complete(true)
		return
	}

	place := loan{budget: &f.requests, holder: destination.holder}
	defer place.repay()
	if !place.grow(1) {
		f.shortages.record(tcpHandshakes, destination)
		request.Complete(false)
		return
	}

	target := destination.address
	g := f.useGate(target)
	defer f.releaseGate(target, g)

	r := &relay{forwarder: f, destination: destination}
	switch g.enter() {
	case ignore:
		f.metrics.dialFailed.Inc()
		request.Complete(false)
		return
	case dialFirst:
		defer func() { <-g.slots }()
		halfOpen, err := f.dial(target)
		if err != nil {
			request.Complete(true)
			return
		}
		g.accepted.Add(1)
		defer g.accepted.Add(-1)

		release := time.AfterFunc(maxHold, func() { f.abandon(halfOpen) })
		r.client = f.answer(request, &r.events)
		if release.Stop() {
			r.target = halfOpen
		}
	case answerFirst:
		r.client = f.answer(request, &r.events)
	}
	if !f.connectTarget(r, target) {
		return
	}

	// A new goroutine has a smaller stack.
	go func() {
		f.metrics.connections.Inc()
		r.run()
		f.established.remove(r)
		f.metrics.connections.Dec()
		f.open.Add(-1)
	}()
}

// connectTarget completes the connection to the target once the client's handshake has ended. It returns
// false if either side has failed or the connector is full, and then leaves nothing open.
func (f *tcpForwarder) connectTarget(r *relay, target netip.AddrPort) bool {
	if r.client == nil {
		if r.target != nil {
			f.abandon(r.target)
		}
		return false
	}

	if r.target == nil {
		conn, err := f.dial(target)
		if err != nil {
			r.client.Abort()
			r.client.Close()
			return false
		}
		r.target = conn
	}
	r.socket, _ = r.target.SyscallConn() // It fails only for a nil connection.

	// The limit applies only now, because health checks end before this point. A refused check would take
	// the target away from the connections that it has, and be reported as a fault of the network.
	loser := f.established.admit(r)
	if loser == r {
		f.abandon(r.target)
		r.client.Abort()
		r.client.Close()
		return false
	}
	if loser != nil {
		loser.abort()
	}

	completeHandshake(r.target)
	return true
}

// limitSocketMemory aborts connections until the kernel's buffers fit into budget bytes.
func (f *tcpForwarder) limitSocketMemory(budget int) {
	for _, r := range f.established.overBudget(budget, func(r *relay) int { return socketmem.Of(r.socket) }) {
		r.abort()
	}
}

// abortSilent aborts the connections to targets that have vanished while data was on its way.
func (f *tcpForwarder) abortSilent() {
	for _, r := range f.established.all() {
		if r.hasTarget(deadpeer.IsSilent) {
			r.abort()
		}
	}
}

// abandon resets a connection from dial that no relay uses.
func (f *tcpForwarder) abandon(conn *net.TCPConn) {
	reset(conn)
	f.open.Add(-1)
}

func (f *tcpForwarder) find(alias netip.AddrPort) (destination, bool) {
	defer f.early.Add(-1)
	if f.early.Add(1) > maxWaiting {
		return f.targets.find(lb.TCP, alias)
	}
	return f.targets.await(f.ctx, lb.TCP, alias)
}

func (f *tcpForwarder) useGate(target netip.AddrPort) *gate {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gates[target] == nil {
		f.gates[target] = &gate{slots: make(chan struct{}, maxHalfOpen)}
	}
	f.gates[target].users++
	return f.gates[target]
}

func (f *tcpForwarder) releaseGate(target netip.AddrPort, g *gate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	g.users--
	if g.users == 0 {
		delete(f.gates, target)
	}
}

// answer sends the SYN-ACK for a client's SYN, and returns the established connection. It returns nil if the client
// does not finish the handshake in time, or if newer handshakes displace it during a SYN flood.
func (f *tcpForwarder) answer(request *tcp.ForwarderRequest, events *waiter.Queue) tcpip.Endpoint {
	defer request.Complete(false)
	id := request.ID()
	timer := time.AfterFunc(handshakeTimeout, func() {
		found := f.stack.FindTransportEndpoint(networkOf(addressOf(id.LocalAddress)), tcp.ProtocolNumber, id, nic)
		if endpoint, ok := found.(*tcp.Endpoint); ok && endpoint.EndpointState() == tcp.StateSynRecv {
			endpoint.Abort()
		}
	})
	defer timer.Stop()

	f.mu.Lock()
	element := f.handshakes.PushBack(timer)
	if f.handshakes.Len() > maxHandshakes {
		f.handshakes.Remove(f.handshakes.Front()).(*time.Timer).Reset(0)
	}
	f.mu.Unlock()
	client, err := request.CreateEndpoint(events)
	f.mu.Lock()
	f.handshakes.Remove(element)
	f.mu.Unlock()
	if err != nil {
		f.metrics.unacknowledged.Inc()
		return nil
	}

	// Nothing else ends the connections that a proxy has forgotten. These options cannot fail.
	_ = client.SetSockOpt(new(tcpip.KeepaliveIdleOption(clientKeepalive)))
	_ = client.SetSockOpt(new(tcpip.KeepaliveIntervalOption(keepaliveRetry)))
	_ = client.SetSockOptInt(tcpip.KeepaliveCountOption, keepaliveCount)
	client.SocketOptions().SetKeepAlive(true)
	client.SocketOptions().SetSendBufferSize(baseSendBuffer, true)
	return client
}

// dial connects to a target, but holds back the final ACK until completeHandshake. It counts the socket in f.open.
func (f *tcpForwarder) dial(target netip.AddrPort) (*net.TCPConn, error) {
	f.open.Add(1)
	conn, err := f.silence.dial(f.ctx, target)
	if err != nil {
		f.open.Add(-1)
		f.metrics.dialFailed.Inc()
	}
	return conn, err
}

// dialTCP chooses the source port itself, because Linux then reuses ports in TIME_WAIT. Otherwise a
// target could get only 470 connections per second, and a restricted Pod cannot set tcp_tw_reuse.
func dialTCP(ctx context.Context, target netip.AddrPort) (*net.TCPConn, error) {
	const attempts, firstPort = 16, 1024
	dialer := net.Dialer{
		Timeout: dialTimeout,
		Control: setSocketOptions,
		// The connector answers the keepalives of the proxies, so only it can notice a target that has vanished.
		KeepAliveConfig: net.KeepAliveConfig{
			Enable:   true,
			Idle:     deadpeer.KeepaliveIdle,
			Interval: deadpeer.KeepaliveInterval,
			Count:    deadpeer.KeepaliveProbes,
		},
	}
	for attempt := 1; ; attempt++ {
		dialer.LocalAddr = &net.TCPAddr{Port: firstPort + rand.N(1<<16-firstPort)}
		conn, err := dialer.DialContext(ctx, "tcp", target.String())
		if err == nil {
			return conn.(*net.TCPConn), nil
		}
		if taken := errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.EADDRINUSE); !taken || attempt == attempts {
			return nil, err
		}
	}
}

// setSocketOptions also limits the kernel's buffers, which count toward the Pod's memory. Targets are near.
func setSocketOptions(_, _ string, socket syscall.RawConn) error {
	const receiveBuffer, unsentBytes = 128 << 10, 32 << 10
	return socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, receiveBuffer)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0) // See completeHandshake.
	})
}

// completeHandshake sends the final ACK that setSocketOptions has held back. Servers that speak first wait for it.
func completeHandshake(conn *net.TCPConn) {
	if socket, err := conn.SyscallConn(); err == nil {
		_ = socket.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
	}
}

func reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0)
	_ = conn.Close()
}
