package layer7

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
)

// prepareListeners adds the addresses that the HTTP frontends need to the host, and reserves their ports.
// It returns a problem for each frontend for which that fails.
func (d *Dataplane) prepareListeners(in *lb.Config) []lb.Problem {
	var frontends []*lb.Frontend
	for _, id := range slices.Sorted(maps.Keys(in.Tenants)) {
		frontends = append(frontends, in.Tenants[id].HTTPFrontends...)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted = map[netip.Addr]bool{}
	d.listeners = nil
	d.synced = false
	d.releaseOtherPorts(frontends)

	var problems []lb.Problem
	listHost := sync.OnceValues(d.owner.List)
	for _, f := range frontends {
		if err := d.ensureAddress(f, listHost); err != nil {
			problems = append(problems, addressProblem(f.ID, err))
		} else if err := d.reservePort(f.ID); err != nil {
			problems = append(problems, BindProblem(f.ID, d.o.Bind(f.ID.Address), err))
		}

		if at, ok := d.socketOf(f.ID); ok {
			d.o.Ports.SetExternal(d.publicSocket(f.ID), f.External)
			d.listeners = append(d.listeners, at)
			d.opened[f.ID] = at
		}
	}
	return problems
}

// ensureAddress adds the frontend's address to the host if the frontend asks for that, so that a listener can bind
// it. If an HTTP data plane has already added the address, it only makes sure that the host's own ports are closed
// there.
func (d *Dataplane) ensureAddress(f *lb.Frontend, listHost func() (map[netip.Addr]bool, error)) error {
	if !f.AssignAddress {
		return nil
	}
	address := d.o.Bind(f.ID.Address)
	d.wanted[address] = true
	host, err := listHost()
	if err != nil {
		return err
	}

	owned, present := host[address]
	switch {
	case !present:
		return d.o.Ports.AddAddress(d.owner, address)
	case owned:
		return d.o.Ports.CloseAddress(d.owner, address)
	}
	return nil
}

func addressProblem(id lb.FrontendID, err error) lb.Problem {
	message := fmt.Sprintf("the proxy cannot add the address to its host: %v", err)
	if hostaddr.IsPermission(err) {
		message += "; ask the hub administrator to grant it CAP_NET_ADMIN"
	}
	p := (&Listener{ID: id}).Problem("AddressNotLocal", message)
	p.Field = "status.addresses"
	return p
}

// syncAddresses removes the load balancer addresses from the host that no HTTP listener or draining connection
// needs anymore, and restores missing ones. The caller must hold d.mu.
//
// An address can also have layer 4 ports. It then belongs to the data plane that added it first, which may
// remove it. d.synced stays false while that is possible, so that the check is repeated.
func (d *Dataplane) syncAddresses() error {
	d.synced = true
	host, err := d.owner.List()
	if err != nil {
		return err
	}

	var errs []error
	for address := range d.wanted {
		owned, present := host[address]
		if !present {
			errs = append(errs, d.o.Ports.AddAddress(d.owner, address))
		} else if !owned {
			d.synced = false
		}
	}

	for address, owned := range host {
		switch {
		case !owned, d.wanted[address], d.mayHaveConnections(address):
		case d.usedByLayer4(address):
			errs = append(errs, d.o.Ports.CloseAddress(d.owner, address))
			d.synced = false
		default:
			errs = append(errs, d.o.Ports.RemoveAddress(d.owner, address))
		}
	}
	return errors.Join(errs...)
}

// mayHaveConnections reports whether a removed listener on address is draining, or may still be open. syncAddresses
// keeps such an address on the host, because removing it would break those connections.
func (d *Dataplane) mayHaveConnections(address netip.Addr) bool {
	for x := range d.drains {
		if x.at.Addr() == address {
			return true
		}
	}
	for _, at := range d.opened {
		if at.Addr() == address && !slices.Contains(d.listeners, at) {
			return true
		}
	}
	return false
}

func (d *Dataplane) usedByLayer4(address netip.Addr) bool {
	latest := d.latest.Load()
	return latest != nil && slices.ContainsFunc(latest.Listeners, func(l *lb.Listener) bool {
		return d.o.Bind(l.Socket.Address) == address
	})
}
