// Package bind opens and tests the listening sockets of HTTP data planes, and explains failures.
package bind

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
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

// Probe returns the error that Listen would return. It never receives a connection.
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
	switch {
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return l.Problem("PortNotPermitted",
			fmt.Sprintf("the proxy is not permitted to bind %s; use a port above 1023, or grant the proxy CAP_NET_BIND_SERVICE", l.Bind))
	case errors.Is(err, unix.EADDRINUSE):
		return l.Problem("PortInUse",
			fmt.Sprintf("another process on the proxy host is listening on %s; stop it, or use another port", l.Bind))
	case errors.Is(err, unix.EADDRNOTAVAIL):
		return l.Problem("AddressNotLocal",
			fmt.Sprintf("address %s is not configured on the proxy host; add it there, or start the proxy with --bind-as", l.Bind.Addr()))
	}
	return l.Problem("DataplaneUnavailable", fmt.Sprintf("the proxy failed to listen on %s and will retry: %v", l.Bind, err))
}
