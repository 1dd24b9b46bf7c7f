package nftables

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/util/wake"
)

// hostAddressState tracks the load balancer addresses that the data plane added to the host.
type hostAddressState struct {
	owner hostaddr.Owner
	owned map[netip.Addr]bool
	// pending holds the addresses that may need to be added or removed.
	pending map[netip.Addr]struct{}
	// kept is the argument of the last call to KeepAddresses.
	kept map[netip.Addr]bool
}

func newHostAddressState(table string) hostAddressState {
	return hostAddressState{owner: hostaddr.NFTablesOwner(table), owned: map[netip.Addr]bool{}, pending: map[netip.Addr]struct{}{}}
}

// KeepAddresses replaces the addresses that the data plane adds to the host for another data plane's
// listeners. The next Apply adds the missing ones, and unused ones are removed in the background. The
// caller must not modify the map afterward.
func (d *Dataplane) KeepAddresses(addresses map[netip.Addr]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for a := range addresses {
		if !d.assigned.kept[a] {
			d.refVIP(a, 1, 1)
		}
	}
	for a := range d.assigned.kept {
		if !addresses[a] {
			d.refVIP(a, -1, -1)
			wake.Signal(d.scanRequests)
		}
	}
	d.assigned.kept = addresses
}

// loadHostAddresses finds the addresses that a previous process added to the host.
func (d *Dataplane) loadHostAddresses() error {
	clear(d.assigned.owned)
	host, err := d.listHostAddresses()
	if err != nil {
		return err
	}
	for a, ours := range host {
		if ours {
			d.assigned.owned[a] = true
			d.refVIP(a, 0, 0)
			d.assigned.pending[a] = struct{}{}
		}
	}
	return nil
}

// listHostAddresses returns all addresses of the host. The map value is true if a data plane with
// the same table name added the address.
func (d *Dataplane) listHostAddresses() (host map[netip.Addr]bool, err error) {
	err = d.ns.do(func() (err error) {
		host, err = d.assigned.owner.List()
		return err
	})
	return host, err
}

// syncHostAddresses adds missing load balancer addresses to the host and removes those that are no
// longer needed.
func (d *Dataplane) syncHostAddresses() {
	var toAdd, toRemove []netip.Addr
	for a := range d.assigned.pending {
		v := d.vips[a]
		wanted := v != nil && v.hostRefs > 0
		switch {
		case wanted:
			toAdd = append(toAdd, a)
		case d.assigned.owned[a]:
			toRemove = append(toRemove, a)
		default:
			delete(d.assigned.pending, a)
		}
	}
	if len(toAdd)+len(toRemove) == 0 {
		return
	}
	err := d.ns.do(func() error {
		d.addHostAddresses(toAdd)
		d.removeHostAddresses(toRemove)
		return nil
	})
	if err != nil {
		d.log.Error("failed to update the host's addresses", "err", err)
	}
}

// addHostAddresses adds addresses to the host. An address that fails stays pending and is retried.
// Like removeHostAddresses, it must run in the data plane's network namespace.
func (d *Dataplane) addHostAddresses(addresses []netip.Addr) {
	listHost := sync.OnceValues(d.assigned.owner.List)
	for _, a := range addresses {
		if err := d.addHostAddress(a, listHost); err != nil {
			d.rejectAddress(a, err)
			continue
		}
		delete(d.assigned.pending, a)
	}
}

func (d *Dataplane) addHostAddress(a netip.Addr, listHost func() (map[netip.Addr]bool, error)) error {
	if d.assigned.owned[a] {
		return d.o.Ports.CloseAddress(d.assigned.owner, a)
	}
	host, err := listHost()
	if err != nil {
		return err
	}
	if _, exists := host[a]; exists { // Another program added the address, so never remove it.
		return nil
	}

	if err := d.o.Ports.AddAddress(d.assigned.owner, a); err != nil {
		return err
	}
	d.assigned.owned[a] = true
	d.log.Info("added address to the host", "address", a.String())
	return nil
}

func (d *Dataplane) removeHostAddresses(addresses []netip.Addr) {
	for _, a := range addresses {
		if err := d.o.Ports.RemoveAddress(d.assigned.owner, a); err != nil {
			d.log.Error("failed to remove address from the host", "address", a.String(), "err", err)
			continue
		}
		delete(d.assigned.owned, a)
		delete(d.assigned.pending, a)
		d.log.Info("removed address from the host", "address", a.String())
	}
}

func (d *Dataplane) removeAllHostAddresses() error {
	if err := d.loadHostAddresses(); err != nil {
		return err
	}
	return d.ns.do(func() error {
		var errs []error
		for a := range d.assigned.owned {
			if err := d.o.Ports.RemoveAddress(d.assigned.owner, a); err != nil {
				errs = append(errs, err)
				continue
			}
			delete(d.assigned.owned, a)
		}
		return errors.Join(errs...)
	})
}

// rejectAddress reports err as a problem for each frontend that needs address a to be added to the
// host.
func (d *Dataplane) rejectAddress(a netip.Addr, err error) {
	for id, f := range d.frontends {
		if id.Address == a && f.f.AssignAddress {
			d.reject(id, reasonAddressNotLocal, fmt.Sprintf("failed to add address %s to the proxy host: %v; contact the load balancer administrator", a, err))
		}
	}
}
