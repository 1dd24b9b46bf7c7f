package hostports

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
)

// choosePort returns the private port that a new listener for public must bind. It keeps the port of the
// previous proxy process, so that the listeners of an Envoy that is still running do not change. Otherwise it
// fails if public is taken, and uses preferred if that is free, or a new port within the tenant's share.
func (t *Table) choosePort(tenant lb.TenantID, public lb.Socket, preferred uint16) (uint16, error) {
	existing, exists := t.redirects[public]
	switch {
	case existing.inherited:
		return existing.port, nil
	case exists:
		return 0, fmt.Errorf("another listener has %s: %w", public, unix.EADDRINUSE)
	}

	if err := t.checkNoDaemonIsHidden(public); err != nil {
		return 0, err
	}
	if preferred != 0 && !t.reserved[withPort(public, preferred)] {
		return preferred, nil
	}
	if err := t.shares.check(tenant, public, t.o.portCount()); err != nil {
		return 0, err
	}
	return t.freePort(public)
}

func (o Options) portCount() int { return int(o.LastPort) - int(o.FirstPort) + 1 }

// checkNoDaemonIsHidden returns an error if redirecting public would take the clients of a daemon on the host, such
// as sshd on port 22 of the host's own address. Only the addresses of network interfaces can have such clients.
func (t *Table) checkNoDaemonIsHidden(public lb.Socket) error {
	if t.closed[public.Address] {
		return nil
	}
	bindErr := tryBind(public, ignoreConnections)
	if bindErr == nil {
		return nil
	}

	local, err := hostaddr.Local()
	if err != nil {
		return err
	}
	if onInterface := local.IPs[public.Address]; onInterface {
		return bindErr
	}
	return nil
}

// freePort returns a private port that has no socket. A port whose connections are still draining is
// not free, so they cannot pass to another load balancer.
func (t *Table) freePort(public lb.Socket) (uint16, error) {
	first, count := int(t.o.FirstPort), t.o.portCount()
	for i := range count {
		// Starting at the public port usually finds a free one at once.
		private := withPort(public, uint16(first+(int(public.Port)+i)%count))
		// The kernel does not mark a connection as redirected if its port stays, so it would be refused.
		if t.reserved[private] || private == public {
			continue
		}

		err := tryBind(private, exclusive)
		if err == nil {
			return private.Port, nil
		}
		if !errors.Is(err, unix.EADDRINUSE) {
			return 0, err
		}
	}
	return 0, fmt.Errorf("all %d private ports of %s are in use; ask the hub administrator to extend --private-ports", count, public.Address)
}

// bindMode says which other sockets make tryBind fail.
type bindMode int

const (
	exclusive bindMode = iota
	// ignoreConnections conflicts only with TCP sockets that listen, and with UDP sockets.
	ignoreConnections
)

// tryBind tests whether a socket is free by binding it and closing it again. It returns EADDRINUSE if it is
// taken. Callers use it to find a free private port, and to detect a daemon of the host whose clients a
// redirect would take.
func tryBind(s lb.Socket, mode bindMode) error {
	family := unix.AF_INET6
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: s.Address.As16(), Port: int(s.Port)}
	if s.Address.Is4() {
		family = unix.AF_INET
		address = &unix.SockaddrInet4{Addr: s.Address.As4(), Port: int(s.Port)}
	}
	kind := unix.SOCK_STREAM
	if s.Protocol == lb.UDP {
		kind = unix.SOCK_DGRAM
	}

	// A child process that starts now would keep the port bound until it has called exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	if mode == ignoreConnections && s.Protocol == lb.TCP {
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return err
		}
	}
	return unix.Bind(fd, address)
}
