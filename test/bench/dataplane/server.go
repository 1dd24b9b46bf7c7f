package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"runtime"

	"golang.org/x/sys/unix"
)

// Backends serve a small body with keep-alive, a small body without keep-alive, and a large body.
const (
	smallPath = "/"
	closePath = "/close"
	bigPath   = "/big"
	bigSize   = 1 << 20
)

var (
	smallResponse = []byte("HTTP/1.1 200 OK\r\nContent-Length: 64\r\n\r\n" + string(bytes.Repeat([]byte("x"), 64)))
	closeResponse = []byte("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 64\r\n\r\n" + string(bytes.Repeat([]byte("x"), 64)))
	bigHead       = fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", bigSize)
)

type serveParams struct {
	// HTTP and Identity are the listen addresses. An Identity listener sends its own IP address and
	// keeps the connection open until the client closes it.
	HTTP, Identity []netip.AddrPort
	// CPUs makes the server run one thread pinned to each listed CPU. If it is empty, the server runs
	// one unpinned thread.
	CPUs []int
}

// serverOps returns the operations of a backend server. The server does minimal work so that the
// load balancer dominates the measurement.
//
// Each CPU has a thread with its own listeners and epoll loop, which accepts the connections opened
// on that CPU. The CPUs are therefore equally loaded, whichever backend the load balancer selects.
// Giving each backend its own CPU would penalize load balancers that select backends by hash,
// because a hash is never perfectly even.
func serverOps() ops {
	return ops{"serve": op(func(p serveParams) (empty, error) {
		cpus := p.CPUs
		if len(cpus) == 0 {
			cpus = []int{-1}
		}
		for _, cpu := range cpus {
			s, err := newServer(p, cpu)
			if err != nil {
				return empty{}, err
			}
			go s.run(cpu)
		}
		return empty{}, nil
	})}
}

type server struct {
	poll      int
	big       int
	listeners map[int32]bool // by file descriptor; true if the listener replies with its own IP address
	conns     map[int32]*serverConn
	buf       [16 << 10]byte
}

type serverConn struct {
	fd       int
	identity bool
	part     []byte // partially received request
	// remaining is the number of bytes of the large body that are still to be sent.
	remaining int
}

func newServer(p serveParams, cpu int) (*server, error) {
	s := &server{listeners: map[int32]bool{}, conns: map[int32]*serverConn{}}
	var err error
	if s.poll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		return nil, err
	}
	if s.big, err = unix.MemfdCreate("big", unix.MFD_CLOEXEC); err != nil {
		return nil, err
	}
	if _, err := unix.Write(s.big, bytes.Repeat([]byte("y"), bigSize)); err != nil {
		return nil, err
	}
	for identity, ats := range map[bool][]netip.AddrPort{false: p.HTTP, true: p.Identity} {
		for _, at := range ats {
			if err := s.listen(at, identity, cpu); err != nil {
				return nil, fmt.Errorf("listening on %s: %w", at, err)
			}
		}
	}
	return s, nil
}

func (s *server) listen(at netip.AddrPort, identity bool, cpu int) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	if cpu >= 0 {
		if err := errors.Join(
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1),
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_INCOMING_CPU, cpu),
		); err != nil {
			return err
		}
	}
	// Accepted sockets inherit TCP_NODELAY.
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1); err != nil {
		return err
	}
	if err := unix.Bind(fd, sockaddr(at)); err != nil {
		return err
	}
	if err := unix.Listen(fd, 4096); err != nil {
		return err
	}
	s.listeners[int32(fd)] = identity
	return unix.EpollCtl(s.poll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

func (s *server) run(cpu int) {
	runtime.LockOSThread()
	pin(cpu)
	var events [128]unix.EpollEvent
	for {
		n, err := unix.EpollWait(s.poll, events[:], -1)
		if err == unix.EINTR {
			continue
		} else if err != nil {
			fatal(err)
		}
		for _, e := range events[:n] {
			if identity, ok := s.listeners[e.Fd]; ok {
				s.accept(int(e.Fd), identity)
			} else if c := s.conns[e.Fd]; c != nil && !s.advance(c) {
				delete(s.conns, e.Fd)
				unix.Close(c.fd)
			}
		}
	}
}

func (s *server) accept(from int, identity bool) {
	for range 64 {
		fd, _, err := unix.Accept4(from, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		c := &serverConn{fd: fd, identity: identity}
		if identity {
			local, err := unix.Getsockname(fd)
			if err == nil {
				a := local.(*unix.SockaddrInet4).Addr
				_, err = unix.Write(fd, a[:])
			}
			if err != nil {
				unix.Close(fd)
				continue
			}
		}
		s.conns[int32(fd)] = c
		unix.EpollCtl(s.poll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: connEvents, Fd: int32(fd)})
	}
}

// connEvents is the edge-triggered epoll event mask for connections.
const connEvents = unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLET

// advance reads and writes on a connection until it would block. It returns false if the connection
// should be closed.
func (s *server) advance(c *serverConn) bool {
	for {
		if c.remaining > 0 {
			if done, ok := s.sendBig(c); !done {
				return ok
			}
		}
		n, err := unix.Read(c.fd, s.buf[:])
		if err == unix.EAGAIN {
			return true
		}
		if err != nil || n == 0 {
			return false
		}
		if c.identity {
			continue
		}
		request := s.buf[:n]
		if len(c.part) > 0 || !bytes.HasSuffix(request, []byte("\r\n\r\n")) {
			c.part = append(c.part, request...)
			if !bytes.HasSuffix(c.part, []byte("\r\n\r\n")) {
				if len(c.part) > len(s.buf) {
					return false
				}
				continue
			}
			request, c.part = c.part, nil
		}
		switch {
		case bytes.HasPrefix(request, []byte("GET "+closePath+" ")):
			unix.Write(c.fd, closeResponse)
			return false
		case bytes.HasPrefix(request, []byte("GET "+bigPath+" ")):
			if _, err := unix.Write(c.fd, bigHead); err != nil {
				return false
			}
			c.remaining = bigSize
		default:
			if _, err := unix.Write(c.fd, smallResponse); err != nil {
				return false
			}
		}
	}
}

// sendBig continues sending the large body. done reports whether the body is complete. ok is false
// if the connection failed.
func (s *server) sendBig(c *serverConn) (done, ok bool) {
	for c.remaining > 0 {
		at := int64(bigSize - c.remaining)
		n, err := unix.Sendfile(c.fd, s.big, &at, c.remaining)
		if err == unix.EAGAIN {
			return false, true
		}
		if err != nil {
			return false, false
		}
		c.remaining -= n
	}
	return true, true
}

func sockaddr(a netip.AddrPort) *unix.SockaddrInet4 {
	return &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
}

// pin binds the calling thread to a CPU. It does nothing if cpu is negative.
func pin(cpu int) {
	if cpu < 0 {
		return
	}
	var set unix.CPUSet
	set.Set(cpu)
	if err := unix.SchedSetaffinity(0, &set); err != nil {
		fatal(err)
	}
}
