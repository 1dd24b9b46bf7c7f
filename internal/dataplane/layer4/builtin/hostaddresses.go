package builtin

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
)

// hostAddresses adds frontend addresses to this host and reference-counts them. An address is
// present from before its first listener opens until its last connection ends.
type hostAddresses struct {
	log   *slog.Logger
	owner hostaddr.Owner
	ports *hostports.Table

	mu   sync.Mutex
	refs map[netip.Addr]int
	// owned holds the IP addresses that this proxy process or a previous one added to the host.
	owned map[netip.Addr]bool
	// host caches the host's addresses during one Apply. It is nil until they are listed.
	host map[netip.Addr]bool
	// recovered holds the IP addresses that the previous proxy process was configured to add to the
	// host.
	recovered map[netip.Addr]bool
}

func newHostAddresses(log *slog.Logger, ports *hostports.Table) *hostAddresses {
	return &hostAddresses{
		log:       log,
		owner:     hostaddr.BuiltinOwner(),
		ports:     ports,
		refs:      map[netip.Addr]int{},
		owned:     map[netip.Addr]bool{},
		recovered: map[netip.Addr]bool{},
	}
}

func (a *hostAddresses) acquire(addr netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refs[addr]++
}

// release decrements the reference count of addr, and removes addr from the host when the count
// reaches zero.
func (a *hostAddresses) release(addr netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refs[addr]--
	if a.refs[addr] > 0 {
		return
	}
	delete(a.refs, addr)
	a.removeLocked(addr)
}

// removeLocked removes addr from the host if the proxy added it. The caller must hold a.mu.
func (a *hostAddresses) removeLocked(addr netip.Addr) {
	if !a.owned[addr] {
		return
	}
	delete(a.owned, addr)
	delete(a.host, addr)
	if err := a.ports.RemoveAddress(a.owner, addr); err != nil {
		a.log.Error("failed to remove address from host", "address", addr.String(), "err", err)
		return
	}
	a.log.Info("removed address from host", "address", addr.String())
}

// ensure adds a load balancer address to this host if it is missing, so that a listener can bind it. The
// address's other ports are blocked first, because they would expose the host's daemons. ensure takes over an
// address that a previous proxy process added, and leaves one from another program alone.
func (a *hostAddresses) ensure(addr netip.Addr) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.owned[addr] {
		return nil
	}
	if a.host == nil {
		var err error
		if a.host, err = a.owner.List(); err != nil {
			return err
		}
	}
	if owned, exists := a.host[addr]; exists {
		if !owned {
			return nil // Another program added the address, so the proxy never removes or closes it.
		}
		// A previous proxy process added the address.
		if err := a.ports.CloseAddress(a.owner, addr); err != nil {
			return err
		}
		a.owned[addr] = true
		return nil
	}
	if err := a.ports.AddAddress(a.owner, addr); err != nil {
		return err
	}
	a.owned[addr], a.host[addr] = true, true
	a.log.Info("added address to host", "address", addr.String())
	return nil
}

// markRecovered records that the previous proxy process was configured to add addr to this host, so
// that prune can remove addr if it is no longer used.
func (a *hostAddresses) markRecovered(addr netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.recovered[addr] = true
}

// prune removes the addresses that the previous proxy process added and that no frontend uses now.
// It also clears the cached list of host addresses.
func (a *hostAddresses) prune() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for addr := range a.recovered {
		if a.refs[addr] > 0 {
			continue
		}
		if a.host == nil {
			var err error
			if a.host, err = a.owner.List(); err != nil {
				a.log.Error("failed to list host addresses to clean up after the previous process", "err", err)
				break
			}
		}
		if a.host[addr] {
			a.owned[addr] = true
			a.removeLocked(addr)
		}
	}
	clear(a.recovered)
	a.host = nil
}

// Purge removes all addresses that the builtin data plane added to this host, including those left
// behind by a killed proxy.
func (d *Dataplane) Purge() error {
	host, err := d.hostAddresses.owner.List()
	if err != nil {
		return err
	}
	var errs []error
	for addr, owned := range host {
		if owned {
			errs = append(errs, d.hostAddresses.owner.Remove(addr))
		}
	}
	return errors.Join(errs...)
}

// assign updates f's reference to its load balancer address after f was created or its AssignAddress setting
// changed. The address stays on this host while any frontend refers to it, including a draining one. The last
// release removes it, and applyListeners adds a missing one.
func (d *Dataplane) assign(f *frontend) {
	want := f.config.Load().AssignAddress
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.assigned == want || f.retired {
		return
	}
	f.assigned = want
	if addr := BindAddress(d.opts.BindAs, f.id.Address); want {
		d.hostAddresses.acquire(addr)
		if l := d.listeners[f.id.Socket()]; l != nil {
			d.unbound[l] = lb.Problem{} // applyListeners adds the address.
		}
	} else {
		d.hostAddresses.release(addr)
	}
}

// assignProblem converts a failure to add a frontend's address to the host into a Problem.
func (o *Options) assignProblem(id lb.FrontendID, err error) lb.Problem {
	addr := BindAddress(o.BindAs, id.Address)
	if hostaddr.IsPermission(err) {
		return problem(id, "status.addresses", reasonAddressNotLocal,
			fmt.Sprintf("the proxy is not permitted to add address %s to its host; grant it CAP_NET_ADMIN, or add the address manually", addr))
	}
	return problem(id, "status.addresses", reasonAddressNotLocal,
		fmt.Sprintf("the proxy failed to add address %s to its host and will retry: %v", addr, err))
}
