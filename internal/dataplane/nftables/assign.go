package nftables

import (
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/hostaddr"
)

// hostAddressState tracks the load balancer addresses that the data plane added to the host.
type assigned struct {
	owner hostaddr.Owner
	ours  map[netip.Addr]bool
	// pending holds the addresses that may need to be added or removed.
	look map[netip.Addr]struct{}
}

func newAssigned(table string) assigned {
	return assigned{owner: hostaddr.OwnerOf("nftables " + table), ours: map[netip.Addr]bool{}, look: map[netip.Addr]struct{}{}}
}

// loadHostAddresses finds the addresses that a previous process added to the host.
func (d *Dataplane) readAssigned() error {
	clear(d.assigned.ours)
	host, err := d.addresses()
	if err != nil {
		return err
	}
	for a, ours := range host {
		if ours {
			d.assigned.ours[a] = true
			d.use(a, 0, 0)
			d.assigned.look[a] = struct{}{}
		}
	}
	return nil
}

// listHostAddresses returns all addresses of the host. The map value is true if a data plane with
// the same table name added the address.
func (d *Dataplane) addresses() (host map[netip.Addr]bool, err error) {
	err = d.ns.do(func() (err error) {
		host, err = d.assigned.owner.List()
		return err
	})
	return host, err
}

// syncHostAddresses adds missing load balancer addresses to the host and removes those that are no
// longer needed.
func (d *Dataplane) assign() {
	var put, take []netip.Addr
	for a := range d.assigned.look {
		v := d.vips[a]
		wanted := v != nil && v.assigners > 0
		switch {
		case wanted && !d.assigned.ours[a]:
			put = append(put, a)
		case !wanted && d.assigned.ours[a]:
			take = append(take, a)
		default:
			delete(d.assigned.look, a)
		}
	}
	if len(put)+len(take) == 0 {
		return
	}
	err := d.ns.do(func() error {
		d.put(put)
		d.take(take)
		return nil
	})
	if err != nil {
		d.log.Error("failed to update the host's addresses", "err", err)
	}
}

// addHostAddresses adds addresses to the host. An address that fails stays pending and is retried.
// Like removeHostAddresses, it must run in the data plane's network namespace.
func (d *Dataplane) put(addresses []netip.Addr) {
	if len(addresses) == 0 {
		return
	}
	host, err := d.assigned.owner.List()
	for _, a := range addresses {
		if _, there := host[a]; there { // Another program added the address, so never remove it.
			delete(d.assigned.look, a)
			continue
		}
		failed := err
		if failed == nil {
			failed = d.assigned.owner.Put(a)
		}
		if failed != nil {
			d.refuseAddress(a, failed)
			continue
		}
		d.assigned.ours[a] = true
		delete(d.assigned.look, a)
		d.log.Info("added address to the host", "address", a.String())
	}
}

func (d *Dataplane) take(addresses []netip.Addr) {
	for _, a := range addresses {
		if err := d.assigned.owner.Take(a); err != nil {
			d.log.Error("failed to remove address from the host", "address", a.String(), "err", err)
			continue
		}
		delete(d.assigned.ours, a)
		delete(d.assigned.look, a)
		d.log.Info("removed address from the host", "address", a.String())
	}
}

func (d *Dataplane) unassignAll() error {
	if err := d.readAssigned(); err != nil {
		return err
	}
	return d.ns.do(func() error {
		var errs []error
		for a := range d.assigned.ours {
			if err := d.assigned.owner.Take(a); err != nil {
				errs = append(errs, err)
				continue
			}
			delete(d.assigned.ours, a)
		}
		return errors.Join(errs...)
	})
}

// rejectAddress rejects the frontends that need address a on the host.
func (d *Dataplane) refuseAddress(a netip.Addr, err error) {
	for id, f := range d.frontends {
		if id.Address == a && f.f.Assign {
			d.refuse(id, reasonAddressNotLocal, fmt.Sprintf("failed to add address %s to the proxy host: %v; contact the load balancer administrator", a, err))
		}
	}
}
