package builtin

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sock is a connected TCP socket. It avoids the per-connection overhead of net.TCPConn: setting
// options that are already inherited from the listener, looking up socket names, and starting a
// goroutine per dial.
type sock struct {
	*os.File
	raw syscall.RawConn
}

// newSock takes ownership of fd, which must be a non-blocking socket.
func newSock(fd int) (*sock, error) {
	f := os.NewFile(uintptr(fd), "tcp")
	raw, err := f.SyscallConn()
	if err != nil {
		f.Close()
		return nil, err
	}
	return &sock{f, raw}, nil
}

// CloseWrite shuts down the sending side of the connection.
func (s *sock) CloseWrite() {
	s.raw.Control(func(fd uintptr) { syscall.RawSyscall(syscall.SYS_SHUTDOWN, fd, syscall.SHUT_WR, 0) })
}

// reset closes the connection with an RST instead of a FIN.
func (s *sock) reset() {
	s.raw.Control(func(fd uintptr) {
		unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})
	s.Close()
}

// isClosed reports whether the socket is in the TCP CLOSE state, for example after a reset or
// timeout. Errors alone are not enough: a splice error does not identify the socket, and the kernel
// reports a reset only once.
func (s *sock) isClosed() bool {
	state, failed := 0, error(nil)
	err := s.raw.Control(func(fd uintptr) {
		// The first byte of TCP_INFO is the connection state.
		state, failed = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	})
	return err != nil || failed != nil || state&0xff == unix.BPF_TCP_CLOSE
}

// undelivered returns the number of written bytes that the peer has not acknowledged, or 0 if it never will.
func (s *sock) undelivered() (bytes int) {
	s.raw.Control(func(fd uintptr) {
		bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // This fails only for a listener.
	})
	if bytes > 0 && s.isClosed() {
		return 0
	}
	return bytes
}

// dialTCP opens the connection to a target for one proxied client. It runs for every client, so it uses system
// calls directly to avoid the overhead of net.Dialer.
func dialTCP(to netip.AddrPort, timeout time.Duration) (*sock, error) {
	family := unix.AF_INET
	if !to.Addr().Is4() {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := setTCPOptions(fd); err != nil {
		unix.Close(fd)
		return nil, os.NewSyscallError("setsockopt", err)
	}
	err = rawConnect(fd, to)
	if err != nil && !isConnectPending(err) {
		unix.Close(fd)
		return nil, os.NewSyscallError("connect", err)
	}
	s, failed := newSock(fd)
	if failed != nil || err == nil {
		return s, failed
	}
	s.SetWriteDeadline(time.Now().Add(timeout))
	// Calling connect again returns the result of the pending attempt.
	failed = s.raw.Write(func(fd uintptr) bool {
		err = rawConnect(int(fd), to)
		return !isConnectPending(err)
	})
	switch {
	case failed != nil:
		err = failed
	case err == unix.EISCONN:
		err = nil
	}
	if err != nil {
		s.Close()
		return nil, os.NewSyscallError("connect", err)
	}
	s.SetWriteDeadline(time.Time{})
	return s, nil
}

// rawRead and rawWrite access a non-blocking socket without notifying the Go scheduler. These calls
// can take several microseconds, which is long enough for the scheduler to needlessly hand the
// processor to another thread.
func rawRead(fd uintptr, b []byte) (int, error) { return rawIO(syscall.SYS_READ, fd, b) }

func rawWrite(fd uintptr, b []byte) (int, error) { return rawIO(syscall.SYS_WRITE, fd, b) }

// rawIO calls read(2) or write(2) on a proxied connection, and retries after EINTR. It does not notify the Go
// scheduler, which saves a switch of threads, so fd must be non-blocking.
func rawIO(call, fd uintptr, b []byte) (int, error) {
	for {
		n, _, failed := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)))
		switch failed {
		case 0:
			return int(n), nil
		case syscall.EINTR:
		default:
			return 0, failed
		}
	}
}

// rawConnect calls connect(2) without notifying the Go scheduler. See rawRead.
func rawConnect(fd int, to netip.AddrPort) error {
	port := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, to.Port()))
	var failed syscall.Errno
	if to.Addr().Is4() {
		a := unix.RawSockaddrInet4{Family: unix.AF_INET, Port: port, Addr: to.Addr().As4()}
		_, _, failed = syscall.RawSyscall(syscall.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&a)), unsafe.Sizeof(a))
	} else {
		a := unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: port, Addr: to.Addr().As16(), Scope_id: zoneOf(to.Addr())}
		_, _, failed = syscall.RawSyscall(syscall.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&a)), unsafe.Sizeof(a))
	}
	if failed != 0 {
		return failed
	}
	return nil
}

// isConnectPending reports whether a non-blocking connect is still in progress.
func isConnectPending(err error) bool {
	return err == unix.EINPROGRESS || err == unix.EALREADY || err == unix.EINTR
}

func setTCPOptions(fd int) error {
	return errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(keepAlive.Idle/time.Second)),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, int(keepAlive.Interval/time.Second)),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAlive.Count),
	)
}

func addrPortOf(sa unix.Sockaddr) netip.AddrPort {
	switch a := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
