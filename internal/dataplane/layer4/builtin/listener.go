package builtin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// keepAlive detects a dead peer within 90 seconds.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 6}

const (
	initialBackoff = 5 * time.Millisecond
	maxBackoff     = 500 * time.Millisecond
	// acceptBatchSize is the maximum number of accepts between checks for a closed listener.
	acceptBatchSize = 64
	// acceptPeriod is how long a listener keeps its own goroutine after a client has woken it.
	acceptPeriod = 5 * time.Second
)

// listener is a listening socket. It stays open while its address and port are configured.
type listener struct {
	socket lb.Socket
	front  atomic.Pointer[split]
	// closed is guarded by Dataplane.mu.
	closed bool
	// Either ln (TCP) or udp is set once the socket is open. Both are guarded by Dataplane.mu.
	ln  *acceptor
	udp *udpSocket
	// release stops counting the open socket toward its tenant's limit.
	release func()
}

func (l *listener) isOpen() bool { return l.ln != nil || l.udp != nil }

func newListener(s lb.Socket) *listener {
	return &listener{socket: s}
}

// bind binds the listener's socket to address and starts accepting clients.
func (d *Dataplane) bind(l *listener, address netip.AddrPort) error {
	if l.socket.Protocol == lb.UDP {
		return d.openUDP(l, address)
	}
	lc := net.ListenConfig{KeepAlive: -1, Control: setListenerOptions}
	lc.SetMultipathTCP(false) // Multipath TCP connections cannot be spliced.
	ln, err := lc.Listen(context.Background(), "tcp", address.String())
	if err != nil {
		return err
	}
	defer ln.Close()
	f, err := ln.(*net.TCPListener).File()
	if err != nil {
		return err
	}
	if err := d.listen(l, f); err != nil {
		f.Close()
		return err
	}
	return nil
}

// acceptor is the open socket of a TCP listener.
type acceptor struct {
	*os.File
	raw       syscall.RawConn
	fd        int32
	listener  *listener
	dataplane *Dataplane
}

func (a *acceptor) close() {
	a.Close()
	a.dataplane.idle.forget(a)
	a.dataplane.metrics.listeners.Dec()
}

// listen makes the listening TCP socket f the socket of l, and adds it to d.idle, the epoll set that waits for
// the clients of all quiet listeners. To save memory, l gets a goroutine only when a client arrives.
func (d *Dataplane) listen(l *listener, f *os.File) error {
	if err := d.startIdleListeners(); err != nil {
		return err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}

	ln := &acceptor{File: f, raw: raw, listener: l, dataplane: d}
	if err := raw.Control(func(fd uintptr) { ln.fd = int32(fd) }); err != nil {
		return err
	}
	if err := d.idle.add(ln); err != nil {
		return err
	}
	l.ln = ln
	d.metrics.listeners.Inc()
	return nil
}

// startIdleListeners starts the background work for TCP when the first TCP listener opens: one goroutine waits
// for the clients of all listeners that have no goroutine of their own (d.idle), and another limits the kernel
// memory of the connections. Later calls do nothing. The caller must hold d.mu.
func (d *Dataplane) startIdleListeners() error {
	if d.idle != nil {
		return nil
	}
	idle, err := newIdleListeners()
	if err != nil {
		return err
	}

	d.idle = idle
	wake := func(ln *acceptor) {
		d.running.Go(func() { d.acceptUntilIdle(ln) })
	}
	d.running.Go(func() { idle.run(wake) })
	d.running.Go(d.limitMemory)
	return nil
}

// openUDP opens the socket of a UDP listener. If a removed listener still holds the port for its remaining flows, the
// new listener takes over that socket, because a second bind would fail.
func (d *Dataplane) openUDP(l *listener, address netip.AddrPort) error {
	if u := d.drainingUDP[l.socket]; u != nil {
		delete(d.drainingUDP, l.socket)
		if u.port() == address.Port() && u.reuse(l) {
			l.udp = u
			return nil
		}
	}
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
	if err != nil {
		return err
	}
	l.udp = d.newUDPSocket(l, conn)
	return nil
}

// setListenerOptions sets TCP options on a listening socket. Accepted sockets inherit them on
// Linux, which saves system calls per connection.
func setListenerOptions(_, _ string, raw syscall.RawConn) error {
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = setTCPOptions(int(fd)) }); err != nil {
		return err
	}
	return failed
}

// close stops accepting new clients. Open connections and UDP flows continue.
func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	if l.release != nil {
		l.release()
	}
	if l.ln != nil {
		l.ln.close()
	}
	if l.udp != nil {
		l.udp.drain()
	}
}

// acceptUntilIdle accepts clients until the listener is closed, or d.idle has taken it over.
func (d *Dataplane) acceptUntilIdle(ln *acceptor) {
	for ln.SetReadDeadline(time.Now().Add(acceptPeriod)) == nil {
		d.accept(ln)
		if d.idle.add(ln) == nil {
			return
		}
	}
}

// accept accepts the TCP clients of a listener that a client has woken, until the listener is closed or its
// read deadline has passed. The caller then returns it to d.idle, where it waits without a goroutine. After an
// error such as running out of file descriptors, accept pauses, so that it does not spin.
func (d *Dataplane) accept(ln *acceptor) {
	l := ln.listener
	pause := initialBackoff
	var failed error
	acceptBatch := func(fd uintptr) bool {
		for range acceptBatchSize {
			var client int
			var from unix.Sockaddr
			client, from, failed = unix.Accept4(int(fd), unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
			switch failed {
			case nil:
				d.serveWithinLimit(l, client, from)
			case unix.EAGAIN:
				return false
			case unix.EINTR, unix.ECONNABORTED:
			default:
				return true
			}
		}
		return true
	}
	for {
		if ln.raw.Read(acceptBatch) != nil {
			return
		}
		if failed == nil || failed == unix.EINTR || failed == unix.ECONNABORTED {
			pause = initialBackoff
			continue
		}
		// The process is probably out of file descriptors. Back off until some are closed.
		d.metrics.acceptErrors.Inc()
		d.acceptErrorLog.Do(func() {
			d.log.Error("failed to accept connection; retrying", "socket", l.socket.String(), "err", failed)
		})
		time.Sleep(pause)
		pause = min(2*pause, maxBackoff)
	}
}

// bindProblem converts a failure to open a frontend's listener into a Problem that tells the user the cause and the
// fix.
func (o *Options) bindProblem(id lb.FrontendID, err error) lb.Problem {
	bind := BindAddress(o.BindAs, id.Address)
	addr := netip.AddrPortFrom(bind, id.Port).String()
	if bind != id.Address {
		addr = fmt.Sprintf("%s (the local address for %s)", addr, netip.AddrPortFrom(id.Address, id.Port))
	}
	switch {
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return problem(id, "spec.ports.port", reasonPortNotPermitted,
			fmt.Sprintf("the proxy is not permitted to bind %s; use a port above 1023, or grant the proxy CAP_NET_BIND_SERVICE", addr))
	case errors.Is(err, syscall.EADDRINUSE):
		return problem(id, "spec.ports.port", reasonPortInUse,
			fmt.Sprintf("another process on the proxy host is listening on %s; stop it, or use another port", addr))
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return problem(id, "status.addresses", reasonAddressNotLocal,
			fmt.Sprintf("address %s is not configured on the proxy host; add it to a network interface", bind))
	case isResourceExhausted(err):
		return problem(id, "spec.ports.port", reasonPending,
			fmt.Sprintf("the proxy ran out of file descriptors or memory for this tenant while opening %s and will retry; raise its open file limit", addr))
	}
	return problem(id, "spec.ports.port", reasonPending,
		fmt.Sprintf("the proxy failed to listen on %s and will retry: %v", addr, err))
}

// isResourceExhausted reports whether err means that this host is out of file descriptors or
// memory.
func isResourceExhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) ||
		errors.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM)
}
