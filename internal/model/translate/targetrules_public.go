package translate

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

// publicSockets indexes the destinations that lead to a load balancer through NAT or an external load
// balancer. As a target, each could loop, or reach another tenant with the proxy's source address.
//
// A Socket without a port stands for a public address, and one without an address for a node port of the hub.
type publicSockets struct {
	byAddress map[string][]lb.Socket
	counts    map[lb.Socket]int
	// hubUsers holds the namespaces that had a Node of the hub as a target when they were last checked.
	hubUsers map[string]*namespace
}

func newPublicSockets() publicSockets {
	return publicSockets{byAddress: map[string][]lb.Socket{}, counts: map[lb.Socket]int{}, hubUsers: map[string]*namespace{}}
}

// publicSocketsOf returns the other ways to reach the load balancer of Address a, which may be nil: its public IP
// addresses, alone and with each port, and the node ports of its external load balancer, which have no address.
// Targets must not use them, because the traffic would enter a load balancer again.
func publicSocketsOf(a *v1alpha1.Address) (sockets []lb.Socket) {
	if a == nil {
		return nil
	}

	for _, public := range a.Spec.Public {
		ip, err := netip.ParseAddr(public.IP)
		if err != nil {
			continue
		}
		sockets = append(sockets, lb.Socket{Address: ip.Unmap()})
		for _, id := range FrontendsOf(a, nil) {
			sockets = append(sockets, lb.Socket{Address: ip.Unmap(), Protocol: id.Protocol, Port: id.Port})
		}
	}

	if a.Spec.External != nil {
		for _, p := range a.Spec.External.Ports {
			if p.NodePort != 0 {
				sockets = append(sockets, lb.Socket{Protocol: lb.Protocol(p.Protocol), Port: portNumber(p.NodePort)})
			}
		}
	}
	return sockets
}

// setPublicSockets records the public IP addresses and node ports of an Address, or forgets them if a is nil. They
// are forbidden as targets, so the namespaces that could be affected are checked again.
func (b *Builder) setPublicSockets(name string, a *v1alpha1.Address) {
	old, next := b.public.byAddress[name], publicSocketsOf(a)
	if slices.Equal(old, next) {
		return
	}

	for _, s := range next {
		b.public.counts[s]++
		b.targetRules.touch(s.Address)
	}
	for _, s := range old {
		b.public.counts[s]--
		if b.public.counts[s] == 0 {
			delete(b.public.counts, s)
		}
		b.targetRules.touch(s.Address)
	}
	for _, n := range b.public.hubUsers {
		b.targetRules.stale[n.name] = n
	}

	if len(next) == 0 {
		delete(b.public.byAddress, name)
	} else {
		b.public.byAddress[name] = next
	}
}

func (s publicSockets) hasAddress(a netip.Addr) bool { return s.counts[lb.Socket{Address: a}] > 0 }

// reachedBy reports whether the traffic or health checks of p would enter a load balancer at one of the hub's
// Nodes. Some implementations publish the addresses of Nodes, whose other ports remain valid targets.
func (s publicSockets) reachedBy(p *lb.Pool, protocol lb.Protocol, nodes []netip.Addr) bool {
	isPublic := func(a netip.Addr) bool {
		return s.counts[lb.Socket{Address: a, Protocol: protocol, Port: p.Port}] > 0 ||
			s.counts[lb.Socket{Address: a, Protocol: lb.TCP, Port: p.Check.Port}] > 0
	}
	return isPublic(netip.Addr{}) || slices.ContainsFunc(nodes, isPublic)
}

// hubNodeFinder returns a function that reports whether a namespace may use an address as a Node of the hub.
// checkGroup needs to know, because some ports of those Nodes lead back into a load balancer. The function
// parses each Tenant's list only once.
func (b *Builder) hubNodeFinder() func(user string, a netip.Addr) bool {
	nodes := map[string]sets.Set[netip.Addr]{}
	return func(user string, a netip.Addr) bool {
		n := b.namespaces[user]
		if n == nil || n.tenant == nil || len(n.tenant.Status.AllowedHubNodeAddresses) == 0 {
			return false
		}
		if nodes[user] == nil {
			nodes[user] = sets.New(parseAddrs(n.tenant.Status.AllowedHubNodeAddresses)...)
		}
		return nodes[user].Has(a)
	}
}
