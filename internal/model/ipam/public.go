package ipam

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// maxPublicAddresses is the maximum length of an Address's spec.public.
const maxPublicAddresses = 16

// PublicIPs returns the IP addresses in e.Public.
func (e *Entry) PublicIPs() (out []netip.Addr) {
	for _, public := range e.Public {
		if a, err := netip.ParseAddr(public.IP); err == nil {
			out = append(out, a.Unmap())
		}
	}
	return out
}

// indexPublic adds e to l.translated if sign is 1, and removes it if sign is -1.
func (l *Allocations) indexPublic(e Entry, sign int) {
	if len(e.Public) == 0 || e.IsHostPort() {
		return
	}
	for a := range sets.New(e.PublicIPs()...).Insert(e.Address) {
		updateIndex(l.translated, a, e.Name, sign)
	}
}

// DesiredPublic returns the value for an Address's spec.public: the addresses that clients connect to if a
// one-to-one NAT is in front of its pool. It returns e.Public unchanged if an external load balancer supplies
// them, or if the pool is missing or its NAT is invalid.
func (l *Allocations) DesiredPublic(e Entry) []v1alpha1.PublicAddress {
	p := l.pools[e.Pool]
	if p == nil || p.NAT.Invalid || p.ExternalLoadBalancer || e.External != nil {
		return e.Public
	}
	if e.IsHostPort() {
		return l.publicHosts(e, p.NAT)
	}
	if public, ok := p.NAT.Public(e.Address); ok && !e.IsExternal() {
		return []v1alpha1.PublicAddress{{IP: public.String()}}
	}
	return nil
}

// publicHosts returns the public side of the NAT for e, a port that is allocated on the proxy hosts' own
// addresses. Proxies refuse those public addresses as targets, because the traffic would enter a load balancer
// again.
func (l *Allocations) publicHosts(e Entry, nat NAT) (out []v1alpha1.PublicAddress) {
	if !nat.Translates(e.Address) {
		return nil
	}
	hosts := slices.Concat(l.hosts[e.ProxyPool], l.inactiveHosts[e.ProxyPool])
	if len(hosts) == 0 {
		return e.Public // The hosts may not be known yet.
	}

	slices.SortFunc(hosts, netip.Addr.Compare)
	for _, host := range slices.Compact(hosts) {
		if public, ok := nat.Public(host); ok && public != host && host.Is4() == e.Address.Is4() {
			out = append(out, v1alpha1.PublicAddress{IP: public.String()})
		}
	}
	return out[:min(len(out), maxPublicAddresses)]
}

// storeNAT updates the steps so that each Address records the public address to which its pool's one-to-one
// NAT maps it. A changed mapping turns a Keep step into an Update.
func (c *chooser) storeNAT(steps []Step) {
	for i := range steps {
		s := &steps[i]
		want := c.DesiredPublic(s.Entry)
		if slices.Equal(want, s.Entry.Public) {
			continue
		}
		s.Entry.Public = want
		if s.Action == Keep {
			s.Action = Update
		}
	}
}

// Resolve replaces the public addresses in a request with the addresses that the pools allocate for them.
// Behind NAT or an external load balancer, users know only the public addresses, and so request those.
func (l *Allocations) Resolve(n Request) Request {
	resolved := n
	resolved.Addresses, resolved.Published = nil, nil
	for _, a := range n.Addresses {
		resolved.Addresses = append(resolved.Addresses, l.privateOf(n, a))
	}

	// An external load balancer chooses its own address, so waiting would never bring back a previous one.
	choosesAddresses := func(pool string) bool { return !l.HasExternalLoadBalancer(pool) }
	canWait := len(n.Pools) == 0 || slices.ContainsFunc(n.Pools, choosesAddresses)
	for _, a := range n.Published {
		if private := l.privateOf(n, a); canWait || private != a {
			resolved.Published = append(resolved.Published, private)
		}
	}

	if len(n.Excluded) > 0 {
		resolved.Excluded = sets.New[netip.Addr]()
		for a := range n.Excluded {
			// Excluding an external load balancer that exists would only make the hub pay for another.
			resolved.Excluded.Insert(l.behindNAT(n.Pools, a))
		}
	}
	return resolved
}

// privateOf translates a public address that request n names to the internal address behind it, which is the
// one that a pool allocates. It tries the NAT of the request's pools, then the LoadBalancer's own allocations,
// and then others in those pools. It returns a if none of them translates it.
func (l *Allocations) privateOf(n Request, a netip.Addr) netip.Addr {
	if private := l.behindNAT(n.Pools, a); private != a {
		return private
	}

	names := l.translated[a]
	for name := range l.byHolder[n.Ref] {
		if _, ok := names[name]; ok {
			return l.entries[name].Address
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if e := l.entries[name]; slices.Contains(n.Pools, e.Pool) {
			return e.Address
		}
	}
	return a
}

func (l *Allocations) behindNAT(pools []string, a netip.Addr) netip.Addr {
	for _, pool := range pools {
		if private, ok := l.NATOf(pool).Private(a); ok {
			return private
		}
	}
	return a
}

// publicMessage replaces the pools' addresses in a message for the owner of n with the public ones. It keeps
// those that n names, and the name of an Address that the administrator should delete.
func (l *Allocations) publicMessage(n Request, message string) string {
	parts := strings.Split(message, " ")
	for i, word := range parts {
		text := strings.TrimRight(word, ".,;")
		a, err := netip.ParseAddr(text)
		isObjectName := i >= 2 && parts[i-2] == "delete"
		if err == nil && !isObjectName && !slices.Contains(n.Addresses, a) && !slices.Contains(n.Published, a) {
			parts[i] = l.publicName(a) + word[len(text):]
		}
	}
	return strings.Join(parts, " ")
}

// publicName returns how a message to the user names the internal address a: by its public IP address or hostname if
// it is behind NAT or an external load balancer, or as "<pending>" if that load balancer has none yet.
func (l *Allocations) publicName(a netip.Addr) string {
	if names := slices.Sorted(maps.Keys(l.translated[a])); len(names) > 0 {
		public := l.entries[names[0]].Public[0]
		return cmp.Or(public.IP, public.Hostname)
	}

	p, _, _ := l.poolAt(a)
	if p == nil {
		return a.String()
	}
	if p.ExternalLoadBalancer {
		return "<pending>"
	}
	if public, ok := p.NAT.Public(a); ok {
		return public.String()
	}
	return a.String()
}
