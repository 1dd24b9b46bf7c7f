package report

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// addReleasing reports this proxy's drain progress for each Address that is being released, in the
// ProxyReport of every namespace that used the Address.
func addReleasing(s *State, in func(string) *content) {
	forEachRelease(s, func(a *v1alpha1.Address, e v1alpha1.ReportedAddress) {
		seen := map[string]bool{}
		for _, h := range a.Spec.Holders {
			if !seen[h.Namespace] {
				seen[h.Namespace] = true
				c := in(h.Namespace)
				c.Addresses = append(c.Addresses, e)
			}
		}
	})
}

// drainingAddresses returns the Proxy's status.drainingAddresses. It does not depend on which namespaces
// exist, because the manager may learn of a deletion before this proxy does.
func drainingAddresses(s *State) (names []string) {
	forEachRelease(s, func(a *v1alpha1.Address, e v1alpha1.ReportedAddress) {
		if e.State == v1alpha1.ReportedDraining && len(names) < v1alpha1.MaxDrainingAddresses {
			names = append(names, a.Name)
		}
	})
	return names
}

// forEachRelease calls visit with the drain progress of each Address that is being released, oldest first.
// The state is Gone once the proxy has no listeners or connections on the IP address, or on the port if the
// Address allocates only one port.
func forEachRelease(s *State, visit func(*v1alpha1.Address, v1alpha1.ReportedAddress)) {
	if len(s.Releasing) == 0 {
		return
	}
	closing := map[netip.Addr][]lb.FrontendID{}
	for f := range s.Observation.Closing {
		closing[f.Address] = append(closing[f.Address], f)
	}
	others := &hostAllocations{served: s}
	for _, a := range oldestFirst(s.Releasing) {
		e := v1alpha1.ReportedAddress{Name: a.Name, UID: string(a.UID), State: v1alpha1.ReportedGone}
		addBlocker := func(f lb.FrontendID) {
			if !others.belongsToOther(f, a) {
				e.State, e.OpenConnections = v1alpha1.ReportedDraining, e.OpenConnections+s.Observation.Closing[f]
			}
		}
		whole, sockets := translate.ServedAt(a, s.HostAddresses)
		for _, at := range whole {
			s.forEachFrontend(lb.Socket{Address: at}, func(x lb.Socket) bool { return x.Address == at }, addBlocker)
			for _, f := range closing[at] {
				addBlocker(f)
			}
		}
		for _, at := range sockets {
			s.forEachFrontend(at, func(x lb.Socket) bool { return x == at }, addBlocker)
			for _, f := range closing[at.Address] {
				if f.Socket() == at {
					addBlocker(f)
				}
			}
		}
		visit(a, e)
	}
}

// oldestFirst sorts Addresses by spec.releasingSince. All proxies in a pool compute the same order.
func oldestFirst(all []*v1alpha1.Address) []*v1alpha1.Address {
	return slices.SortedStableFunc(slices.Values(all), func(a, b *v1alpha1.Address) int { // The input is sorted by name, which breaks ties.
		return releasingSince(a).Compare(releasingSince(b))
	})
}

func releasingSince(a *v1alpha1.Address) time.Time {
	if a.Spec.ReleasingSince == nil {
		return time.Time{}
	}
	return a.Spec.ReleasingSince.Time
}

// forEachFrontend calls visit for each frontend in a range of the listeners, which are sorted by
// socket. The range starts at the socket from and ends before the first socket for which match
// returns false. It also visits the matching HTTP frontends.
func (s *State) forEachFrontend(from lb.Socket, match func(lb.Socket) bool, visit func(lb.FrontendID)) {
	i, _ := slices.BinarySearchFunc(s.Config.Listeners, from, func(l *lb.Listener, at lb.Socket) int { return l.Socket.Compare(at) })
	for ; i < len(s.Config.Listeners) && match(s.Config.Listeners[i].Socket); i++ {
		for _, f := range s.Config.Listeners[i].Frontends {
			visit(f)
		}
	}
	for _, t := range s.Config.Tenants {
		for _, f := range t.HTTPFrontends {
			if match(f.ID.Socket()) {
				visit(f.ID)
			}
		}
	}
}

// hostAllocations finds the Address objects that allocate this host's own IPs. Two objects can
// cover the same frontend: one that allocates the whole IP, and one that allocates a port on every
// proxy host.
type hostAllocations struct {
	served     *State
	byFrontend map[lb.FrontendID][]*v1alpha1.Address
}

// belongsToOther reports whether a different Address object covers frontend f. If so, the given
// Address can be released while f keeps serving.
func (o *hostAllocations) belongsToOther(f lb.FrontendID, a *v1alpha1.Address) bool {
	if !slices.Contains(o.served.HostAddresses, f.Address) {
		return false
	}
	if o.byFrontend == nil {
		o.byFrontend = map[lb.FrontendID][]*v1alpha1.Address{}
		for _, x := range slices.Concat(o.served.HostAllocations, o.served.Releasing) {
			for _, id := range translate.FrontendsOf(x, o.served.HostAddresses) {
				o.byFrontend[id] = append(o.byFrontend[id], x)
			}
		}
	}
	return slices.ContainsFunc(o.byFrontend[f], func(x *v1alpha1.Address) bool {
		// Ignore x if it is also being released and f's LoadBalancer used Address a. Otherwise both
		// Addresses could be freed while frontend f still serves traffic.
		return x.Name != a.Name && (x.Spec.Phase != v1alpha1.AddressReleasing || !isHolder(a, f))
	})
}

func isHolder(a *v1alpha1.Address, f lb.FrontendID) bool {
	return slices.ContainsFunc(a.Spec.Holders, func(h v1alpha1.Holder) bool {
		return h.Namespace == string(f.Tenant) && h.Name == f.LoadBalancer
	})
}

// truncateAddresses keeps at most MaxEntries addresses, preferring fully drained and then older
// ones. It does not mark the report as truncated, because omitting an Address only delays its
// release.
func (c *content) truncateAddresses() {
	if len(c.Addresses) > MaxEntries {
		slices.SortStableFunc(c.Addresses, func(a, b v1alpha1.ReportedAddress) int { return cmp.Compare(priority(a.State), priority(b.State)) })
		c.Addresses = c.Addresses[:MaxEntries]
	}
	slices.SortFunc(c.Addresses, func(a, b v1alpha1.ReportedAddress) int { return cmp.Compare(a.Name, b.Name) })
}
