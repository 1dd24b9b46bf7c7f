package health

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// checkConn is the connection of one check. It does not know its addresses.
type checkConn struct{ *os.File }

func (checkConn) LocalAddr() net.Addr  { return &net.TCPAddr{} }
func (checkConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// newSocket returns a non-blocking TCP socket, and the argument for connecting it. The socket closes
// with a reset, which avoids TIME_WAIT on both sides.
func newSocket(to netip.AddrPort) (fd int, address unix.Sockaddr, err error) {
	family := unix.AF_INET
	if ip := to.Addr().Unmap(); ip.Is4() {
		address = &unix.SockaddrInet4{Addr: ip.As4(), Port: int(to.Port())}
	} else {
		family = unix.AF_INET6
		address = &unix.SockaddrInet6{Addr: ip.As16(), Port: int(to.Port())}
	}

	fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, nil, err
	}
	_ = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	return fd, address, nil
}

// dial opens the connection for a check. It avoids net.Dialer, whose contexts and timers would be most
// of an idle proxy's garbage.
func dial(to netip.AddrPort, check lb.Check) (net.Conn, error) {
	fd, address, err := newSocket(to)
	if err != nil {
		return nil, err
	}

	// Linux then holds the handshake's final ACK back for up to 200 ms, and sends it with the request. A TCP
	// check resets the connection before that, so the application never accepts it. Servers such as MariaDB
	// would count the connection as an error, and block the address that all clients share.
	// The check works without either option.
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0)
	if check.Kind == lb.CheckHTTPS || check.ProxyProtocol != 0 { // These write twice in a row.
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	}
	if err := unix.Connect(fd, address); err != nil && !isConnecting(err) {
		_ = unix.Close(fd)
		return nil, err
	}

	conn := checkConn{os.NewFile(uintptr(fd), "socket")}
	err = conn.awaitHandshake(address, connectTimeout(check))
	if err == nil && localAddress(fd) == to {
		err = unix.ECONNREFUSED // Nothing listens on this local port, and the socket has connected to itself.
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// awaitHandshake waits until the TCP handshake that dial has started for a health check succeeds, fails or
// times out. If this process cannot poll the socket, it returns ENOSPC, which IsLocalError keeps from counting
// against the target.
func (c checkConn) awaitHandshake(address unix.Sockaddr, timeout time.Duration) error {
	if c.SetWriteDeadline(time.Now().Add(timeout)) != nil {
		return unix.ENOSPC // The runtime could not add the socket to its poller.
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}

	var result error
	err = raw.Write(func(fd uintptr) bool {
		result = unix.Connect(int(fd), address) // A repeated call returns the result of the first.
		return !isConnecting(result)
	})
	if err != nil || errors.Is(result, unix.EISCONN) {
		return err
	}
	return result
}

func isConnecting(err error) bool {
	return errors.Is(err, unix.EINPROGRESS) || errors.Is(err, unix.EALREADY) || errors.Is(err, unix.EINTR)
}

// localAddress returns the zero value if the address is unknown.
func localAddress(fd int) netip.AddrPort {
	address, _ := syscall.Getsockname(fd) // The function in package unix makes a second system call.
	switch a := address.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *syscall.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
