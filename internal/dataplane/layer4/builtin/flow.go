package builtin

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// flow is the UDP traffic between one client address and port and one frontend. Each flow has its
// own connected socket to the target, which ties replies and ICMP errors to the client.
type flow struct {
	client                   netip.AddrPort
	socket                   *udpSocket
	front                    *frontend
	target                   *target
	frontendLink, targetLink link

	ticket ticket
	// siblings counts the flows that the same client has at the socket, including this one.
	siblings *atomic.Int64

	upstream *os.File
	raw      syscall.RawConn
	// lastActive is the time of the last datagram in either direction.
	lastActive atomic.Int64
	closed     atomic.Bool
	mu         sync.Mutex // guards the initial assignment of upstream

	// config, pool and state are the settings that isFlowValid last checked this flow against, so
	// that it can skip the check until one of them changes. Only the listener's receive goroutine
	// accesses them.
	config *lb.Frontend
	pool   *poolConfig
	state  *tableState
}

func (f *flow) clientAddr() netip.Addr { return f.client.Addr() }
func (f *flow) isClosed() bool         { return f.closed.Load() }
func (f *flow) frontend() *frontend    { return f.front }

// abort ends the flow. The client's next datagram starts a new one.
func (f *flow) abort() {
	f.mu.Lock()
	f.closed.Store(true)
	upstream := f.upstream
	f.mu.Unlock()
	if upstream != nil {
		upstream.Close()
	}
	f.socket.forget(f)
}

// dial opens a socket to a target. UDP has no handshake, so a closed port shows up only on a later
// read or write.
func (f *flow) dial(d *Dataplane, m *target, to netip.AddrPort) (result string) {
	if !m.admit(&f.targetLink) {
		return declined
	}
	upstream, err := dialUDP(to)
	if err == nil {
		if f.raw, err = upstream.SyscallConn(); err == nil && f.setUpstream(upstream) {
			return connected
		}
		upstream.Close()
	}
	m.remove(&f.targetLink)
	if err == nil {
		return declined
	}
	return d.recordDialResult(to, err)
}

// setUpstream attaches the upstream socket to f. It returns false if f was aborted during the dial.
func (f *flow) setUpstream(upstream *os.File) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed.Load() {
		return false
	}
	f.upstream = upstream
	return true
}

// dialUDP opens the socket through which one client's UDP flow reaches its target. The socket is connected, so
// it receives only that target's replies and ICMP errors. dialUDP sends nothing, so it succeeds even if the
// target is down.
func dialUDP(to netip.AddrPort) (*os.File, error) {
	family, address := sockaddr(to)
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := unix.Connect(fd, address); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("connect", err)
	}
	return os.NewFile(uintptr(fd), "flow"), nil
}

func sockaddr(a netip.AddrPort) (family int, s unix.Sockaddr) {
	if a.Addr().Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port()), ZoneId: zoneOf(a.Addr())}
}

// zoneOf returns the index of the network interface that an IPv6 address names, as in fe80::1%eth0, for use in
// a socket address. It returns 0 if there is none. This zone is unrelated to a target's topology zone.
func zoneOf(a netip.Addr) uint32 {
	if a.Zone() == "" {
		return 0
	}
	i, err := net.InterfaceByName(a.Zone())
	if err != nil {
		return 0
	}
	return uint32(i.Index)
}

// isFlowValid reports whether f can keep using its target. front is the listener's current
// configuration, or nil if the port was removed.
func (d *Dataplane) isFlowValid(f *flow, front *split) bool {
	switch {
	case f.closed.Load():
		return false
	case front == nil:
		return true // Existing flows continue while the data plane shuts down.
	case front.ID != f.front.id:
		return false // The socket now belongs to another LoadBalancer.
	}
	// Changes to the allowed source ranges also apply to existing flows.
	if front.Frontend != f.config {
		if !front.AllowsClient(f.client.Addr()) {
			return false
		}
		f.config = front.Frontend
	}
	pool := f.front.config.Load().pool.config.Load()
	state := pool.table.state.Load()
	if pool == f.pool && state == f.state {
		return true
	}
	if !state.keepsFlows(f.target, pool.Check) {
		return false
	}
	f.pool, f.state = pool, state
	return true
}

// keepsFlows reports whether existing UDP flows can stay on target m. They stay on a draining
// target, but not on a removed one. They stay on an unhealthy target only if the pool fails open
// because all its targets are unhealthy.
func (s *tableState) keepsFlows(m *target, check lb.Check) bool {
	for i, current := range s.view.targets {
		if current != m {
			continue
		}
		if s.health.Status(check, s.view.Targets[i].Address) != lb.Unhealthy {
			return true
		}
		for _, up := range s.ensureBuilt().targets {
			if up == m {
				return true // All targets are unhealthy and the pool fails open.
			}
		}
		return false
	}
	return false
}

// failFlow aborts a flow whose target is unreachable and records the failure.
func (d *Dataplane) failFlow(f *flow, err error) {
	if f.closed.Load() {
		return
	}
	config := f.front.config.Load().pool.config.Load()
	address := netip.AddrPortFrom(f.target.shared.key.Address, config.Port)
	result := d.recordDialResult(address, err)
	if result == refused { // Avoid this target for longer than with TCP, because each failed attempt loses a datagram.
		d.penalties.add(address, unreachablePenalty)
	}
	f.target.shared.metrics.connects[result].Inc()
	f.abort()
}

// relayReplies forwards datagrams from the target to the client until the flow is idle or aborted. Each UDP
// flow runs it in a goroutine, which also releases the flow's share of the limits and drain counts at the end.
// A read error, such as an ICMP error from the target, ends the flow, so that the client's next datagram
// selects a target again.
func (d *Dataplane) relayReplies(f *flow) {
	defer d.running.Done()
	if f.front.config.Load().TunnelEntry {
		d.tunnelFlows.Add(1)
		defer d.tunnelFlows.Add(-1)
	}
	defer func() {
		f.abort()
		f.socket.flowEnded(f)
		d.limiter.releaseSession(&f.ticket)
		d.flows.Add(-1)
		d.flowsOf(f.front.id.Tenant).remove(f)
		f.front.metrics.flows.Dec()
		f.target.remove(&f.targetLink)
		f.front.remove(&f.frontendLink)
	}()
	var n int
	var failed error
	var buffer *[datagramSize]byte
	read := func(fd uintptr) bool {
		for {
			n, failed = syscall.Read(int(fd), buffer[:])
			if failed != syscall.EINTR {
				return failed != syscall.EAGAIN
			}
		}
	}
	// Return the buffer to the pool while waiting, so that idle flows use little memory.
	wait := func(fd uintptr) bool {
		buffer = d.datagramBuffers.Get().(*[datagramSize]byte)
		if read(fd) {
			return true
		}
		d.datagramBuffers.Put(buffer)
		buffer = nil
		return false
	}
	f.upstream.SetReadDeadline(time.Now().Add(f.idleTimeout()))
	for {
		err := f.raw.Read(wait)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			left := f.idleTimeout() - time.Duration(monotonicNow()-f.lastActive.Load())
			if left <= 0 {
				return
			}
			f.upstream.SetReadDeadline(time.Now().Add(left))
			continue
		case err != nil:
			return
		}
		if failed == nil {
			f.lastActive.Store(monotonicNow())
			_, err = f.socket.conn.WriteToUDPAddrPort(buffer[:n], f.client)
		}
		d.datagramBuffers.Put(buffer)
		buffer = nil
		switch {
		case failed != nil && f.closed.Load():
			return
		case failed != nil:
			d.failFlow(f, failed)
			return
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // Sending to the client failed, so do not penalize the target.
			d.metrics.drop(f.front.id.Tenant, sendFailed)
		default:
			f.front.counters.sendDatagram(n)
		}
	}
}

func (f *flow) idleTimeout() time.Duration {
	if t := f.front.config.Load().IdleTimeout; t > 0 {
		return t
	}
	return lb.DefaultUDPIdleTimeout
}
