package nftables

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
)

// hostAddresses owns the load balancer addresses that the data plane adds to the host. An address is
// on the host while its element in vips has host references. Dataplane.mu guards it.
type hostAddresses struct {
	log   *slog.Logger
	owner hostaddr.Owner
	ports addressEditor
	// listOwned is owner.List. Like the methods of ports, it must run through inNamespace.
	listOwned   func() (map[netip.Addr]bool, error)
	inNamespace func(func() error) error
	vips        *refSet[netip.Addr]

	owned map[netip.Addr]bool
	// pending holds the addresses that may need to be added or removed.
	pending map[netip.Addr]struct{}
	// kept is the argument of the last call to keep.
	kept map[netip.Addr]bool
}

// addressEditor is the part of hostports.Table that adds and removes addresses.
type addressEditor interface {
	AddAddress(hostaddr.Owner, netip.Addr) error
	CloseAddress(hostaddr.Owner, netip.Addr) error
	RemoveAddress(hostaddr.Owner, netip.Addr) error
}

// newHostAddresses returns the tracker that adds load balancer addresses (vips) to this host, and removes
// those that it added when they are no longer needed.
func newHostAddresses(o Options, inNamespace func(func() error) error, vips *refSet[netip.Addr]) *hostAddresses {
	owner := hostaddr.NFTablesOwner(o.Table)
	return &hostAddresses{
		log:         o.Logger,
		owner:       owner,
		ports:       o.Ports,
		listOwned:   owner.List,
		inNamespace: inNamespace,
		vips:        vips,
		owned:       map[netip.Addr]bool{},
		pending:     map[netip.Addr]struct{}{},
	}
}

// KeepAddresses replaces the addresses that the data plane adds to the host for another data plane's
// listeners. The next Apply adds the missing ones, and unused ones are removed in the background. The
// caller must not modify the map afterward.
func (d *Dataplane) KeepAddresses(addresses map[netip.Addr]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if released := d.addresses.keep(addresses); released {
		d.drains.requestScan()
	}
}

// keep replaces the addresses that stay on the host for another data plane's listeners, although no frontend
// in nftables uses them. It reports whether it has released any, which the caller must then have removed.
func (h *hostAddresses) keep(addresses map[netip.Addr]bool) (released bool) {
	for a := range addresses {
		if !h.kept[a] {
			h.vips.ref(a, 1, 1)
		}
	}
	for a := range h.kept {
		if !addresses[a] {
			h.vips.ref(a, -1, -1)
			released = true
		}
	}
	h.kept = addresses
	return released
}

// restoreRefs adds the references of the kept addresses again after vips was reset.
func (h *hostAddresses) restoreRefs() {
	for a := range h.kept {
		h.vips.ref(a, 1, 1)
	}
}

// load finds the addresses that a previous process added to the host.
func (h *hostAddresses) load() error {
	clear(h.owned)
	host, err := h.list()
	if err != nil {
		return err
	}
	for a, ours := range host {
		if ours {
			h.owned[a] = true
			h.vips.touch(a)
			h.pending[a] = struct{}{}
		}
	}
	return nil
}

// list returns all addresses of the host. The map value is true if a data plane with
// the same table name added the address.
func (h *hostAddresses) list() (host map[netip.Addr]bool, err error) {
	err = h.inNamespace(func() (err error) {
		host, err = h.listOwned()
		return err
	})
	return host, err
}

// sync adds missing load balancer addresses to the host and removes those that are no
// longer needed. It checks the changed addresses and those that failed earlier, and returns the error
// for each address that it could not add.
func (h *hostAddresses) sync(changed []netip.Addr) (failed map[netip.Addr]error) {
	for _, a := range changed {
		h.pending[a] = struct{}{}
	}

	var toAdd, toRemove []netip.Addr
	for a := range h.pending {
		v := h.vips.elements[a]
		wanted := v != nil && v.hostRefs > 0
		switch {
		case wanted:
			toAdd = append(toAdd, a)
		case h.owned[a]:
			toRemove = append(toRemove, a)
		default:
			delete(h.pending, a)
		}
	}
	if len(toAdd)+len(toRemove) == 0 {
		return nil
	}

	err := h.inNamespace(func() error {
		failed = h.add(toAdd)
		h.remove(toRemove)
		return nil
	})
	if err != nil {
		h.log.Error("failed to update the host's addresses", "err", err)
	}
	return failed
}

// add adds addresses to the host. An address that fails stays pending and is retried.
// Like remove, it must run in the data plane's network namespace.
func (h *hostAddresses) add(addresses []netip.Addr) map[netip.Addr]error {
	failed := map[netip.Addr]error{}
	listHost := sync.OnceValues(h.listOwned)
	for _, a := range addresses {
		if err := h.addOne(a, listHost); err != nil {
			failed[a] = err
			continue
		}
		delete(h.pending, a)
	}
	return failed
}

// addOne adds a to the host unless the host has it. If this data plane added it earlier, addOne only makes sure that
// its unused ports are closed, so that it exposes no daemon of the host.
func (h *hostAddresses) addOne(a netip.Addr, listHost func() (map[netip.Addr]bool, error)) error {
	if h.owned[a] {
		return h.ports.CloseAddress(h.owner, a)
	}
	host, err := listHost()
	if err != nil {
		return err
	}
	if _, exists := host[a]; exists { // Another program added the address, so never remove it.
		return nil
	}

	if err := h.ports.AddAddress(h.owner, a); err != nil {
		return err
	}
	h.owned[a] = true
	h.log.Info("added address to the host", "address", a.String())
	return nil
}

// remove takes load balancer addresses that are no longer needed off this host. An address that cannot be
// removed stays pending, so the next sync tries again.
func (h *hostAddresses) remove(addresses []netip.Addr) {
	for _, a := range addresses {
		if err := h.ports.RemoveAddress(h.owner, a); err != nil {
			h.log.Error("failed to remove address from the host", "address", a.String(), "err", err)
			continue
		}
		delete(h.owned, a)
		delete(h.pending, a)
		h.log.Info("removed address from the host", "address", a.String())
	}
}

// removeAll removes every address that this data plane has added to the host, in this process or an earlier one.
func (h *hostAddresses) removeAll() error {
	if err := h.load(); err != nil {
		return err
	}
	return h.inNamespace(func() error {
		var errs []error
		for a := range h.owned {
			if err := h.ports.RemoveAddress(h.owner, a); err != nil {
				errs = append(errs, err)
				continue
			}
			delete(h.owned, a)
		}
		return errors.Join(errs...)
	})
}
