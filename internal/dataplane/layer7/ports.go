package layer7

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/lb"
)

const reasonPortInUse = "PortInUse"

// publicSocket returns the socket of this host at which the frontend's clients arrive.
func (d *Dataplane) publicSocket(id lb.FrontendID) lb.Socket {
	return lb.Socket{Address: d.o.Bind(id.Address), Protocol: lb.TCP, Port: id.Port}
}

// socketOf returns the socket that the frontend's listener binds.
func (d *Dataplane) socketOf(id lb.FrontendID) (at netip.AddrPort, reserved bool) {
	at, reserved = d.sockets[d.publicSocket(id)]
	return at, reserved
}

// reservePort gives the frontend a socket, unless it has one. The caller must hold d.mu.
func (d *Dataplane) reservePort(id lb.FrontendID) error {
	if _, reserved := d.socketOf(id); reserved {
		return nil
	}
	public := d.publicSocket(id)
	at, err := d.o.Ports.Reserve(id.Tenant, public, d.formerPort(id))
	if err != nil {
		return err
	}
	d.sockets[public] = at
	return nil
}

// formerPort returns the port of a removed frontend that may still have connections, or 0. If the frontend
// returns there, those stop draining.
func (d *Dataplane) formerPort(id lb.FrontendID) uint16 {
	for x := range d.drains {
		if !x.isTarget && x.frontend == id {
			return x.at.Port()
		}
	}
	return d.opened[id].Port()
}

// releaseOtherPorts frees the private ports of the frontends that have been removed. The caller must hold d.mu.
func (d *Dataplane) releaseOtherPorts(keep []*lb.Frontend) {
	kept := make(map[lb.Socket]bool, len(keep))
	for _, f := range keep {
		kept[d.publicSocket(f.ID)] = true
	}
	for public := range d.sockets {
		if !kept[public] {
			d.o.Ports.Release(public)
			delete(d.sockets, public)
		}
	}
}

// moveBlockedListeners replaces the private ports that other programs have taken, for example while Envoy
// was not running. It reports whether it replaced any.
func (d *Dataplane) moveBlockedListeners(c *Config) (moved bool) {
	blocked := map[lb.ObjectRef]bool{}
	for _, p := range d.problems {
		if p.Reason == reasonPortInUse {
			blocked[p.Object] = true
		}
	}
	if len(blocked) == 0 {
		return false
	}

	for _, l := range c.Listeners {
		if !blocked[l.object()] {
			continue
		}
		public := d.publicSocket(l.ID)
		if at, err := d.o.Ports.Move(public); err == nil {
			d.sockets[public] = at
			moved = true
		}
	}
	return moved
}

// BindProblem reports that a frontend is not served, because listening on a local address failed with err.
func BindProblem(id lb.FrontendID, local netip.Addr, err error) lb.Problem {
	l := &Listener{ID: id}
	public := netip.AddrPortFrom(local, id.Port)
	switch {
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return l.Problem("PortNotPermitted",
			fmt.Sprintf("the proxy is not permitted to bind %s; use a port above 1023, or grant the proxy CAP_NET_BIND_SERVICE", public))
	case errors.Is(err, unix.EADDRINUSE):
		return l.Problem(reasonPortInUse,
			fmt.Sprintf("another process on the proxy host is listening on %s; stop it, or use another port", public))
	case errors.Is(err, unix.EADDRNOTAVAIL):
		return l.Problem("AddressNotLocal",
			fmt.Sprintf("address %s is not configured on the proxy host; add it to a network interface", local))
	}
	return l.Problem("DataplaneUnavailable", fmt.Sprintf("the proxy failed to listen on %s and will retry: %v", public, err))
}
