package layer7

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/lb"
)

// prepareListeners records the listeners of c, and adds the addresses that they need to the host. It
// returns a problem for each listener whose address it could not add.
func (d *Dataplane) prepareListeners(in *lb.Config, c *Config) []lb.Problem {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted = map[netip.Addr]bool{}
	d.listeners = nil
	d.synced = false

	var problems []lb.Problem
	listHost := sync.OnceValues(d.owner.List)
	for _, l := range c.Listeners {
		d.listeners = append(d.listeners, l.Bind)
		d.opened[l.ID] = l.Bind
		if !assignsAddress(in, l.ID) {
			continue
		}

		address := l.Bind.Addr()
		d.wanted[address] = true
		host, err := listHost()
		if _, present := host[address]; err == nil && !present {
			err = d.owner.Add(address)
		}
		if err != nil {
			problems = append(problems, addressProblem(l, err))
		}
	}
	return problems
}

func assignsAddress(in *lb.Config, id lb.FrontendID) bool {
	return slices.ContainsFunc(in.Tenants[id.Tenant].HTTPFrontends, func(f *lb.Frontend) bool {
		return f.ID == id && f.AssignAddress
	})
}

func addressProblem(l *Listener, err error) lb.Problem {
	message := fmt.Sprintf("the proxy cannot add the address to its host: %v; ask the hub administrator to grant it CAP_NET_ADMIN", err)
	p := l.Problem("AddressNotLocal", message)
	p.Field = "status.addresses"
	return p
}

// syncAddresses removes unused addresses from the host, and restores missing ones. The caller must
// hold d.mu.
//
// An address can also have layer 4 ports. It then belongs to the data plane that added it first,
// which may remove it. d.synced stays false while that is possible, so that the check is repeated.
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
			errs = append(errs, d.owner.Add(address))
		} else if !owned {
			d.synced = false
		}
	}

	for address, owned := range host {
		switch {
		case !owned, d.wanted[address], d.mayHaveConnections(address):
		case d.usedByLayer4(address):
			d.synced = false
		default:
			errs = append(errs, d.owner.Remove(address))
		}
	}
	return errors.Join(errs...)
}

// mayHaveConnections reports whether a removed listener on address is draining, or may still be open.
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
	return latest != nil && slices.ContainsFunc(latest.Listeners, func(l lb.Listener) bool {
		return d.o.Bind(l.Socket.Address) == address
	})
}
