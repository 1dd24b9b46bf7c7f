package proxy

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/util/sets"
)

// allocationListener is the part of Announcer that an allocationTracker calls.
type allocationListener interface {
	Allocated(netip.Addr)
	Freed(netip.Addr)
}

// allocationTracker owns the list of allocated IP addresses, from which the announcer learns which ones
// this host has never served. Only the loop's goroutine uses it.
type allocationTracker struct {
	// announcer may be nil.
	announcer allocationListener
	// ports holds the ports of the Address objects of each IP address. A whole address has the zero Port.
	ports map[netip.Addr][]ipam.Port
}

func newAllocationTracker(announcer allocationListener) *allocationTracker {
	return &allocationTracker{announcer: announcer, ports: map[netip.Addr][]ipam.Port{}}
}

// record tells the announcer when an IP address gets its first Address object, or loses its last.
// The announcer treats a new address as never served, and gives it up as foreign if another host
// answers for it. That must not happen to an address in use, because anyone on the subnet can forge a
// conflict. record therefore reports a new address only if knowsEarlierAddresses is true, which means
// that the tracker already has all addresses that the proxy may have served before it restarted.
func (a *allocationTracker) record(c watch.Change, knowsEarlierAddresses bool) {
	if a.announcer == nil || c.Resource != watch.Addresses {
		return
	}
	key, err := ipam.ParseName(c.Key.Name)
	if err != nil {
		return
	}

	ports, known := a.ports[key.Address]
	ports = slices.DeleteFunc(ports, func(p ipam.Port) bool { return p == key.Port })
	if c.Object != nil {
		ports = append(ports, key.Port)
	}
	if len(ports) == 0 {
		delete(a.ports, key.Address)
		a.announcer.Freed(key.Address)
		return
	}

	a.ports[key.Address] = ports
	if !known && knowsEarlierAddresses {
		a.announcer.Allocated(key.Address)
	}
}

// withoutAddresses returns c without the frontends on the given addresses, or c itself if addresses is empty.
// The loop uses it for foreign addresses, which Fairlead has allocated although another host already answers
// for them. Rules for such an address would intercept the traffic from this host and its Pods to that other
// host.
func withoutAddresses(c *lb.Config, addresses sets.Set[netip.Addr]) *lb.Config {
	if len(addresses) == 0 {
		return c
	}
	// Keep the frontends that only test direct forwarding. If the test did not run, the proxy would report no
	// problem, and the manager would conclude that it passed.
	isWithheld := func(f *lb.Frontend) bool { return addresses.Has(f.ID.Address) && f.Forwarding != lb.ForwardProbeDirect }

	out := *c
	out.Tenants = maps.Clone(c.Tenants)
	sockets := sets.New[lb.Socket]()
	for id, t := range c.Tenants {
		if !slices.ContainsFunc(t.Frontends, isWithheld) && !slices.ContainsFunc(t.HTTPFrontends, isWithheld) {
			continue
		}
		for _, f := range t.Frontends {
			if isWithheld(f) {
				sockets.Insert(f.ID.Socket())
			}
		}

		narrowed := *t
		narrowed.Frontends = slices.DeleteFunc(slices.Clone(t.Frontends), isWithheld)
		narrowed.HTTPFrontends = slices.DeleteFunc(slices.Clone(t.HTTPFrontends), isWithheld)
		out.Tenants[id] = &narrowed
	}
	out.Listeners = slices.DeleteFunc(slices.Clone(c.Listeners), func(l *lb.Listener) bool { return sockets.Has(l.Socket) })
	return &out
}
