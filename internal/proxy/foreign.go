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

// trackAllocation tells the announcer when an IP address gets its first Address object, or loses its last.
func (l *loop) trackAllocation(c watch.Change) {
	if l.o.Announcer == nil || c.Resource != watch.Addresses {
		return
	}
	key, err := ipam.ParseName(c.Key.Name)
	if err != nil {
		return
	}

	ports, known := l.allocated[key.Address]
	ports = slices.DeleteFunc(ports, func(p ipam.Port) bool { return p == key.Port })
	if c.Object != nil {
		ports = append(ports, key.Port)
	}
	if len(ports) == 0 {
		delete(l.allocated, key.Address)
		l.o.Announcer.Freed(key.Address)
		return
	}

	l.allocated[key.Address] = ports
	if !known && l.knowsEarlierAddresses() {
		l.o.Announcer.Allocated(key.Address)
	}
}

// knowsEarlierAddresses reports whether l.allocated has all addresses that the previous process may have
// served. They come from the checkpoint or, in a proxy that saves none, from the initial sync.
func (l *loop) knowsEarlierAddresses() bool {
	checkpointLoaded := l.o.StateDir != "" && l.store != nil
	return checkpointLoaded || l.source == sourceHub
}

// withoutAddresses returns c without the frontends on the given addresses, or c itself if there are none.
// Their rules would intercept the traffic from this host and its Pods to the hosts that have those addresses.
func withoutAddresses(c *lb.Config, addresses sets.Set[netip.Addr]) *lb.Config {
	if len(addresses) == 0 {
		return c
	}
	// A probe for direct forwarding has to finish, because the manager takes silence for success.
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
