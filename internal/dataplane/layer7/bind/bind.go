// Package bind opens and tests the listening sockets of HTTP data planes, and explains failures.
//
// Envoy and nginx report a failure to bind only as text, so their data planes call Probe to get the error, and
// Problem to report it on the LoadBalancer.
package bind

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Listen listens with SO_REUSEPORT, so that it can share the port with sockets of the same user that
// are still closing.
func Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var err error
		return errors.Join(c.Control(func(fd uintptr) { err = share(int(fd)) }), err)
	}}
	config.SetMultipathTCP(false)
	return config.Listen(ctx, "tcp", addr.String())
}

// Probe returns the error that Listen would return, by binding a socket that never receives a connection. Envoy
// and nginx report a failure to bind only as text, so their data planes call it to find the cause.
func Probe(addr netip.AddrPort) error {
	var sockaddr unix.Sockaddr = &unix.SockaddrInet6{Addr: addr.Addr().As16(), Port: int(addr.Port())}
	family := unix.AF_INET6
	if addr.Addr().Is4() {
		family, sockaddr = unix.AF_INET, &unix.SockaddrInet4{Addr: addr.Addr().As4(), Port: int(addr.Port())}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := share(fd); err != nil {
		return err
	}
	return unix.Bind(fd, sockaddr)
}

func share(fd int) error {
	return errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1))
}

// Problem reports that the listener is not served because of err.
func Problem(l *layer7.Listener, err error) lb.Problem {
	return layer7.BindProblem(l.ID, l.Bind.Addr(), err)
}
