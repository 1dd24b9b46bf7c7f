package builtin

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/hostaddr"
	"fairlead.dev/fairlead/internal/lb"
)

// hostAddresses adds frontend addresses to this host and reference-counts them. An address is
// present from before its first listener opens until its last connection ends.
type assigned struct {
	log   *slog.Logger
	owner hostaddr.Owner

	mu   sync.Mutex
	refs map[netip.Addr]int
	// owned holds the addresses that this process or a previous one added.
	ours map[netip.Addr]bool
	// host caches the host's addresses during one Apply. It is nil until they are listed.
	host map[netip.Addr]bool
	// recovered holds the addresses in the Config of the previous process.
	former map[netip.Addr]bool
	// yielded is true once a new process has taken over the addresses in a hot restart.
	yielded bool
}

func newAssigned(log *slog.Logger) *assigned {
	return &assigned{log: log, owner: hostaddr.OwnerOf(Name), refs: map[netip.Addr]int{}, ours: map[netip.Addr]bool{}, former: map[netip.Addr]bool{}}
}

func (a *assigned) hold(at netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refs[at]++
}

// release drops a reference to an address and removes the address if it was the last one.
func (a *assigned) release(at netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.refs[at]--; a.refs[at] > 0 {
		return
	}
	delete(a.refs, at)
	a.take(at)
}

// removeLocked removes an owned address from the host. The caller must hold a.mu.
func (a *assigned) take(at netip.Addr) {
	if !a.ours[at] || a.yielded {
		return
	}
	delete(a.ours, at)
	delete(a.host, at)
	if err := a.owner.Take(at); err != nil {
		a.log.Error("failed to remove address from host", "address", at.String(), "err", err)
		return
	}
	a.log.Info("removed address from host", "address", at.String())
}

// ensure adds an address to this host if it is not already present.
func (a *assigned) ensure(at netip.Addr) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ours[at] {
		return nil
	}
	if a.host == nil {
		var err error
		if a.host, err = a.owner.List(); err != nil {
			return err
		}
	}
	if ours, there := a.host[at]; there {
		if ours {
			a.ours[at] = true // A previous proxy process added it.
		}
		return nil // An address that another program added is never removed.
	}
	if err := a.owner.Put(at); err != nil {
		return err
	}
	a.ours[at], a.host[at] = true, true
	a.log.Info("added address to host", "address", at.String())
	return nil
}

// markRecovered records an address of the previous process, so that prune can remove it if it is no
// longer used.
func (a *assigned) remember(at netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.former[at] = true
}

// prune removes recovered addresses that no frontend uses and clears the host address cache.
func (a *assigned) settle() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for at := range a.former {
		if a.refs[at] > 0 || a.yielded {
			continue
		}
		if a.host == nil {
			var err error
			if a.host, err = a.owner.List(); err != nil {
				a.log.Error("failed to list host addresses to clean up after the previous process", "err", err)
				break
			}
		}
		if a.host[at] {
			a.ours[at] = true
			a.take(at)
		}
	}
	clear(a.former)
	a.host = nil
}

// Purge removes all addresses that the builtin data plane added to this host, including those left
// behind by a killed proxy.
func (d *Dataplane) Purge() error {
	host, err := d.assigned.owner.List()
	if err != nil {
		return err
	}
	var errs []error
	for at, ours := range host {
		if ours {
			errs = append(errs, d.assigned.owner.Take(at))
		}
	}
	return errors.Join(errs...)
}

func (a *assigned) yield() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.yielded = true
}

// assign acquires or releases the host address of f to match its AssignAddress setting.
func (d *Dataplane) assign(f *frontend) {
	want := f.config.Load().Assign
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.assigned == want || f.retired {
		return
	}
	f.assigned = want
	if at := d.o.bindAddress(f.id.Address); want {
		d.assigned.hold(at)
	} else {
		d.assigned.release(at)
	}
}

// assignProblem converts a failure to add a frontend's address to the host into a Problem.
func (o *Options) assignProblem(id lb.FrontendID, err error) lb.Problem {
	at := o.bindAddress(id.Address)
	if hostaddr.Forbidden(err) {
		return problem(id, "status.addresses", reasonAddressNotLocal,
			fmt.Sprintf("the proxy is not permitted to add address %s to its host; grant it CAP_NET_ADMIN, or add the address manually", at))
	}
	return problem(id, "status.addresses", reasonAddressNotLocal,
		fmt.Sprintf("the proxy failed to add address %s to its host and will retry: %v", at, err))
}
