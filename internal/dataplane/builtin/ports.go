package builtin

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"fairlead.dev/fairlead/internal/model/lb"
)

// publicSocket returns the socket of this host at which the listener's clients arrive.
func (d *Dataplane) publicSocket(l *listener) lb.Socket {
	public := l.socket
	public.Address = BindAddress(d.opts.BindAs, public.Address)
	return public
}

// open reserves a port for the listener, and starts accepting clients there.
func (d *Dataplane) open(l *listener, tenant lb.TenantID) error {
	var drainingPort uint16
	if u := d.drainingUDP[l.socket]; u != nil && !u.isClosed() {
		drainingPort = u.port()
	}
	public := d.publicSocket(l)
	address, err := d.opts.Ports.Reserve(tenant, public, drainingPort)
	if err != nil {
		return err
	}

	err = d.bind(l, address)
	if errors.Is(err, syscall.EADDRINUSE) {
		err = d.bindElsewhere(l, public)
	}
	if err != nil {
		d.opts.Ports.Release(public)
	}
	return err
}

func (d *Dataplane) bindElsewhere(l *listener, public lb.Socket) error {
	address, err := d.opts.Ports.Move(public)
	if err != nil {
		return err
	}
	return d.bind(l, address)
}

// releasePort does nothing for a listener that never opened, because another one may have its port.
func (d *Dataplane) releasePort(l *listener) {
	if l.isOpen() {
		d.opts.Ports.Release(d.publicSocket(l))
	}
}

func (d *Dataplane) releasePorts() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, l := range d.listeners {
		d.releasePort(l)
	}
	if err := d.opts.Ports.Sync(); err != nil {
		d.log.Error("failed to remove the redirects of closed listeners", "err", err)
	}
}

func redirectProblem(id lb.FrontendID, err error) lb.Problem {
	public := netip.AddrPortFrom(id.Address, id.Port)
	message := fmt.Sprintf("the proxy failed to redirect %s to its listener and will retry: %v", public, err)
	return problem(id, "spec.ports.port", reasonPending, message)
}
