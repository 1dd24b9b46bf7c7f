package proxy

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/ipam"
)

// hosts caches, by proxy name, the state that determines which host addresses are published in
// LoadBalancer statuses.
type hosts struct {
	mu   sync.Mutex
	said map[string]host
}

type host struct {
	pool      string
	addresses []netip.Addr
	out, live bool
	// serving is true if the proxy has reported its full state, and has neither restarted nor become
	// unreachable since.
	serves bool
}

func (h host) equal(o host) bool {
	return h.pool == o.pool && h.out == o.out && h.live == o.live && h.serves == o.serves && slices.Equal(h.addresses, o.addresses)
}

// syncHosts passes the proxies' host addresses to the allocator. If a proxy joined, left, became
// unreachable or started serving, it enqueues the LoadBalancers that use host ports in its pool.
func (b *Backend) lookAtHosts() {
	b.hosts.mu.Lock()
	defer b.hosts.mu.Unlock()
	next, differ := map[string]host{}, map[string]struct{}{}
	for _, p := range b.Fleet.All() {
		if len(p.Addresses) == 0 {
			continue
		}
		before := b.hosts.said[p.Name]
		now := host{p.Pool, p.Addresses, p.Out, p.Live, p.Live && p.Reported && (before.serves || p.Renewed && p.Settled)}
		if next[p.Name] = now; !now.equal(before) {
			differ[p.Pool] = struct{}{}
		}
	}
	for name, h := range b.hosts.said {
		if _, still := next[name]; !still {
			differ[h.pool] = struct{}{}
		}
	}
	if len(differ) == 0 {
		return
	}
	b.hosts.said = next
	own, away := map[string][]netip.Addr{}, map[string][]netip.Addr{}
	for _, name := range slices.Sorted(maps.Keys(next)) {
		h, to := next[name], own
		if h.out {
			to = away
		}
		to[h.pool] = append(to[h.pool], h.addresses...)
	}
	b.Keeper.SetHosts(own, away)
	for pool := range differ {
		for _, ref := range b.Keeper.OnHosts(pool) {
			b.enqueue(ref)
		}
	}
}

// hostAddresses returns the proxy host addresses to publish in the status of l. A host is added
// once its proxy has applied the versions in need and serves as many ports as the others. It stays
// published even if the proxy becomes unreachable or a better one joins. awaited is true if a live
// proxy on an unpublished host has not reported on l yet.
func hostAddresses(l *clusterv1.LoadBalancer, held []ipam.Entry, need ack.Vector, proxies []*ack.Proxy) (out []clusterv1.LoadBalancerAddress, awaited bool) {
	words := map[ipam.Family]*words{}
	for _, e := range held {
		if !e.OfHosts() {
			continue
		}
		family := ipam.FamilyOf(e.Address)
		if words[family] == nil {
			words[family] = hear(l, held, family, need, proxies)
		}
		for _, p := range proxies {
			for _, a := range p.Addresses {
				switch next := statusAddress(a, e.Pool); {
				case p.Out || !family.Has(a) || slices.Contains(out, next):
				case slices.Contains(l.Status.Addresses, next) || words[family].good(p.Name):
					out = append(out, next)
				case p.Live && !words[family].known(p.Name):
					awaited = true
				}
			}
		}
	}
	// Keep the order of the families, and sort within each for a deterministic status.
	slices.SortStableFunc(out, func(a, b clusterv1.LoadBalancerAddress) int {
		if a.Family != b.Family {
			return 0
		}
		return strings.Compare(a.Value, b.Value)
	})
	return out, awaited
}

// hostCoverage records which host ports of a LoadBalancer each proxy serves in one IP family.
type words struct {
	// ports maps a proxy name to the ports that the proxy is known to serve.
	serves map[string][]ipam.Port
	// minPorts is the number of ports that a host must serve to be published.
	enough int
}

// newHostCoverage determines which hosts may be published. A host must serve every port that any
// other host serves. If no host does, one port is enough.
func hear(l *clusterv1.LoadBalancer, held []ipam.Entry, family ipam.Family, need ack.Vector, proxies []*ack.Proxy) *words {
	var ports []ipam.Port
	for _, e := range held {
		if e.OfHosts() && family.Has(e.Address) {
			ports = append(ports, e.Port)
		}
	}
	w, somewhere, kept := &words{serves: map[string][]ipam.Port{}, enough: 1}, map[ipam.Port]bool{}, false
	for _, p := range proxies {
		if p.Out || !slices.ContainsFunc(p.Addresses, family.Has) {
			continue
		}
		refused, known := p.Refuses(l.Namespace, l.Name, need)
		served := slices.DeleteFunc(slices.Clone(ports), func(port ipam.Port) bool { return refuses(refused, port) })
		switch {
		case known:
			w.serves[p.Name] = served
		case p.Live && showsOne(l, p.Addresses):
			kept = true // Assume that a published host without a current report still serves all ports.
		default:
			continue
		}
		for _, port := range served {
			somewhere[port] = true
		}
	}
	for _, served := range w.serves {
		if kept || len(served) == len(somewhere) {
			w.enough = max(len(somewhere), 1)
		}
	}
	return w
}

// rejectsPort reports whether any of the problems applies to port.
func refuses(problems []ack.Problem, port ipam.Port) bool {
	return slices.ContainsFunc(problems, func(x ack.Problem) bool {
		return x.Port == 0 || x.Port == port.Number && x.Protocol == port.Protocol
	})
}

// publishesAny reports whether the status of l lists any of the addresses.
func showsOne(l *clusterv1.LoadBalancer, addresses []netip.Addr) bool {
	return slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool {
		return slices.ContainsFunc(addresses, func(own netip.Addr) bool { return own.String() == a.Value })
	})
}

func (w *words) known(proxy string) bool {
	_, known := w.serves[proxy]
	return known
}

// isPublishable reports whether clients may be sent to the proxy's host.
func (w *words) good(proxy string) bool { return len(w.serves[proxy]) >= w.enough }

// keepProgrammed updates f for a LoadBalancer that is already programmed. It returns false if no
// proxy host is left in an IP family that the LoadBalancer needs.
func (b *Backend) keep(l *clusterv1.LoadBalancer, f *facts) bool {
	ref := ipam.Ref{Namespace: l.Namespace, Name: l.Name}
	need := ack.Vector{ack.LoadBalancers: b.Versions.Of(l), ack.Addresses: f.grant.Version}
	onHosts := slices.ContainsFunc(f.grant.Held, func(e ipam.Entry) bool { return e.OfHosts() })
	if onHosts { // Register before reading the proxies, so that no change is missed.
		need = b.joining.ask(ref, question{l.UID, l.Generation, strings.Join(f.grant.Addresses(), ","), f.pool, need, b.Now()}).need
	}
	proxies := b.Fleet.Pool(f.pool)
	hosts, awaited := hostAddresses(l, f.grant.Held, need, proxies)
	if awaited {
		b.joining.answered(ref, ack.JudgeProgrammed(ref.Namespace, ref.Name, need, proxies))
	} else {
		b.joining.forget(ref)
	}
	if f.hosts = hosts; f.homeless() != "" {
		return false
	}
	b.pending.forget(ref)
	f.kept, f.programmed = true, ack.JudgeProgrammed(ref.Namespace, ref.Name, ack.Vector{}, proxies)
	f.setAside(ack.Vector{}, proxies)
	return true
}

// splitUnpublishedProblems moves the problems of unpublished hosts out of f.programmed, because no
// client connects to those hosts. It also records whether any published host serves a port. It only
// applies to LoadBalancers that use host ports exclusively.
func (f *facts) setAside(need ack.Vector, proxies []*ack.Proxy) {
	shown := slices.DeleteFunc(slices.Clone(proxies), func(p *ack.Proxy) bool {
		return !slices.ContainsFunc(f.hosts, func(h clusterv1.LoadBalancerAddress) bool {
			return slices.ContainsFunc(p.Addresses, func(own netip.Addr) bool { return own.String() == h.Value })
		})
	})
	if len(shown) == 0 || slices.ContainsFunc(f.grant.Held, func(e ipam.Entry) bool { return !e.OfHosts() }) {
		return
	}
	all := f.programmed.Problems
	f.programmed.Problems = ack.JudgeProgrammed(f.LoadBalancer.Namespace, f.LoadBalancer.Name, need, shown).Problems
	f.aside = slices.DeleteFunc(slices.Clone(all), func(x ack.Problem) bool { return slices.Contains(f.programmed.Problems, x) })
	f.somewhere = slices.ContainsFunc(shown, func(p *ack.Proxy) bool {
		refused, known := p.Refuses(f.LoadBalancer.Namespace, f.LoadBalancer.Name, need)
		return known && slices.ContainsFunc(f.grant.Held, func(e ipam.Entry) bool {
			return slices.ContainsFunc(p.Addresses, ipam.FamilyOf(e.Address).Has) && !refuses(refused, e.Port)
		})
	})
}

// stopWaiting stops tracking the proxies' progress for a LoadBalancer.
func (b *Backend) unasked(ref ipam.Ref) {
	b.pending.forget(ref)
	b.joining.forget(ref)
}

// missingRequiredFamily returns the IP family that no proxy host serves, if the LoadBalancer
// requires dual-stack or has no other address. Otherwise it returns "".
func (f *facts) homeless() ipam.Family {
	missed, served := f.missed()
	if _, required := families(f.LoadBalancer); served && !required {
		return ""
	}
	return missed
}

// missingFamily returns the first IP family that has allocated host ports but no published host, or
// "". served reports whether the LoadBalancer has any usable address.
func (f *facts) missed() (missed ipam.Family, served bool) {
	for _, e := range f.grant.Held {
		family := ipam.FamilyOf(e.Address)
		if !e.OfHosts() || slices.ContainsFunc(f.hosts, func(a clusterv1.LoadBalancerAddress) bool { return string(a.Family) == string(family) }) {
			served = true
		} else {
			missed = cmp.Or(missed, family)
		}
	}
	return missed, served
}

func (f *facts) missedText(family ipam.Family) string {
	return fmt.Sprintf("no proxy in pool %s serves this load balancer on an %s host address; ask the hub's operator to start a proxy with an --address of that family", f.pool, family)
}

func statusAddress(a netip.Addr, pool string) clusterv1.LoadBalancerAddress {
	return clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a.String(), Family: clusterv1.IPFamily(ipam.FamilyOf(a)), Pool: pool}
}
