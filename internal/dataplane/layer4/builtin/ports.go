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

// open reserves a private port for the listener, and starts accepting clients there. nftables redirects the
// load balancer's port to it after the next Ports.Sync.
//
// A removed UDP listener keeps its socket until its flows end. If the same listener is added again meanwhile,
// open asks for that socket's port, so that the new listener can take over the socket and its flows.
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

// bindElsewhere binds the listener to a new private port, because another program has taken the reserved one.
func (d *Dataplane) bindElsewhere(l *listener, public lb.Socket) error {
	address, err := d.opts.Ports.Move(public)
	if err != nil {
		return err
	}
	return d.bind(l, address)
}

// releasePort ends the reservation of a listener's port, so that the next Ports.Sync removes its redirect. It
// does nothing for a listener that never opened, because another one may have its port.
func (d *Dataplane) releasePort(l *listener) {
	if l.isOpen() {
		d.opts.Ports.Release(d.publicSocket(l))
	}
}

// releasePorts removes the redirects of all listeners. Close calls it last, because UDP flows need their
// redirects until they end.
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

// redirectProblem returns the problem to report for a frontend whose listener is open, but gets no clients
// because the redirect to its private port is missing.
func redirectProblem(id lb.FrontendID, err error) lb.Problem {
	public := netip.AddrPortFrom(id.Address, id.Port)
	message := fmt.Sprintf("the proxy failed to redirect %s to its listener and will retry: %v", public, err)
	return problem(id, "spec.ports.port", reasonPending, message)
}
