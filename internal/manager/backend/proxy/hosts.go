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
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
)

// hosts caches, by proxy name, the state that determines which host addresses are published in
// LoadBalancer statuses.
type hosts struct {
	mu      sync.Mutex
	byProxy map[string]host
}

type host struct {
	pool      string
	addresses []netip.Addr
	state     hostState
	// outOfService is independent of state, because a proxy keeps running after it is taken out of service.
	outOfService bool
}

type hostState int

const (
	hostUnreachable hostState = iota
	// hostStarting means that the proxy is live, but has not reported its full state yet.
	hostStarting
	// hostServing means that the proxy has reported its full state, and has neither restarted nor become
	// unreachable since.
	hostServing
)

// nextHostState returns the state of proxy p's host, given its previous state. A serving host stays in that
// state while its later reports lag behind. When the state changes, syncHosts enqueues the LoadBalancers that
// are served on the proxy hosts' own IP addresses, so that their status can list the host.
func nextHostState(previous hostState, p *proxystate.Proxy) hostState {
	switch {
	case !p.Live:
		return hostUnreachable
	case !p.Reported:
		return hostStarting
	case previous == hostServing, p.Renewed && p.ReportsCurrent:
		return hostServing
	}
	return hostStarting
}

func (h host) equal(o host) bool {
	return h.pool == o.pool && h.state == o.state && h.outOfService == o.outOfService && slices.Equal(h.addresses, o.addresses)
}

// syncHosts supports LoadBalancers that use host ports: ports on the proxy hosts' own IP addresses, instead
// of a dedicated address. It passes those addresses to the allocator. If a proxy joined, left, became
// unreachable or started serving, it enqueues such LoadBalancers in its pool, because their status lists the
// hosts.
func (b *Backend) syncHosts() {
	b.hosts.mu.Lock()
	defer b.hosts.mu.Unlock()
	next, changedPools := map[string]host{}, map[string]struct{}{}
	for _, p := range b.Tracker.All() {
		if len(p.Addresses) == 0 {
			continue
		}
		before := b.hosts.byProxy[p.Name]
		now := host{pool: p.Pool, addresses: p.Addresses, state: nextHostState(before.state, p), outOfService: p.OutOfService}
		next[p.Name] = now
		if !now.equal(before) {
			changedPools[p.Pool] = struct{}{}
		}
	}
	for name, h := range b.hosts.byProxy {
		if _, still := next[name]; !still {
			changedPools[h.pool] = struct{}{}
		}
	}
	if len(changedPools) == 0 {
		return
	}
	b.hosts.byProxy = next
	active, inactive := map[string][]netip.Addr{}, map[string][]netip.Addr{}
	for _, name := range slices.Sorted(maps.Keys(next)) {
		h, to := next[name], active
		if h.outOfService {
			to = inactive
		}
		to[h.pool] = append(to[h.pool], h.addresses...)
	}
	b.Allocator.SetHosts(active, inactive)
	for pool := range changedPools {
		for _, ref := range b.Allocator.HostPortHolders(pool) {
			b.enqueue(ref)
		}
	}
}

// hostAddresses returns the proxy host addresses to list in the status of l. It applies to LoadBalancers
// that hold host ports: ports on the proxy hosts' own addresses, instead of a dedicated address.
//
// A host is added once its proxy has applied l and serves enough of its ports (see newHostCoverage). It
// stays listed even if the proxy becomes unreachable, but not if the proxy is out of service. awaited is
// true if another live proxy may still be added.
func hostAddresses(l *clusterv1.LoadBalancer, held []ipam.Entry, need proxystate.Vector, proxies []*proxystate.Proxy) (out []clusterv1.LoadBalancerAddress, awaited bool) {
	coverage := map[ipam.Family]*hostCoverage{}
	for _, e := range held {
		if !e.IsHostPort() {
			continue
		}
		family := ipam.FamilyOf(e.Address)
		if coverage[family] == nil {
			coverage[family] = newHostCoverage(l, held, family, need, proxies)
		}
		for _, p := range proxies {
			for _, a := range p.Addresses {
				switch next := statusAddress(a, e.Pool); {
				case p.OutOfService || !family.Has(a) || slices.Contains(out, next):
				case slices.Contains(l.Status.Addresses, next) || coverage[family].isPublishable(p.Name):
					out = append(out, next)
				case p.Live && !coverage[family].known(p.Name):
					awaited = true
				}
			}
		}
	}
	// Sort the addresses within each IP family, so that the status is deterministic. Do not reorder
	// the families.
	slices.SortStableFunc(out, func(a, b clusterv1.LoadBalancerAddress) int {
		if a.Family != b.Family {
			return 0
		}
		return strings.Compare(a.Value, b.Value)
	})
	return out, awaited
}

// hostCoverage records which host ports of a LoadBalancer each proxy serves in one IP family.
type hostCoverage struct {
	// ports maps a proxy name to the ports that the proxy is known to serve.
	ports map[string][]ipam.Port
	// minPorts is the number of ports that a host must serve to be listed in the LoadBalancer's
	// status.
	minPorts int
}

// newHostCoverage applies to a LoadBalancer l that is served on the proxy hosts' own IP addresses. It
// determines which hosts may be listed in the status of l, so that clients are not sent to a host whose proxy
// has rejected a port. A host qualifies if it serves every port that any other host serves. If no host
// qualifies, every host that serves at least one port may be listed.
func newHostCoverage(l *clusterv1.LoadBalancer, held []ipam.Entry, family ipam.Family, need proxystate.Vector, proxies []*proxystate.Proxy) *hostCoverage {
	var ports []ipam.Port
	for _, e := range held {
		if e.IsHostPort() && family.Has(e.Address) {
			ports = append(ports, e.Port)
		}
	}
	w, servedPorts, assumeComplete := &hostCoverage{ports: map[string][]ipam.Port{}, minPorts: 1}, map[ipam.Port]bool{}, false
	for _, p := range proxies {
		if p.OutOfService || !slices.ContainsFunc(p.Addresses, family.Has) {
			continue
		}
		rejected, known := p.Rejections(l.Namespace, l.Name, need)
		served := slices.DeleteFunc(slices.Clone(ports), func(port ipam.Port) bool { return rejectsPort(rejected, port) })
		switch {
		case known:
			w.ports[p.Name] = served
		case p.Live && publishesAny(l, p.Addresses):
			// The proxy has no current report, but its host is listed in the LoadBalancer's status, so
			// assume that it serves all ports.
			assumeComplete = true
		default:
			continue
		}
		for _, port := range served {
			servedPorts[port] = true
		}
	}
	for _, served := range w.ports {
		if assumeComplete || len(served) == len(servedPorts) {
			w.minPorts = max(len(servedPorts), 1)
		}
	}
	return w
}

func rejectsPort(problems []proxystate.Problem, port ipam.Port) bool {
	return slices.ContainsFunc(problems, func(x proxystate.Problem) bool {
		return x.Port == 0 || x.Port == port.Number && x.Protocol == port.Protocol
	})
}

func publishesAny(l *clusterv1.LoadBalancer, addresses []netip.Addr) bool {
	return slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool {
		return slices.ContainsFunc(addresses, func(addr netip.Addr) bool { return addr.String() == a.Value })
	})
}

func (w *hostCoverage) known(proxy string) bool {
	_, known := w.ports[proxy]
	return known
}

// isPublishable reports whether clients may be sent to the proxy's host.
func (w *hostCoverage) isPublishable(proxy string) bool { return len(w.ports[proxy]) >= w.minPorts }

// keepProgrammed handles a LoadBalancer that is already Programmed, and must stay so while proxies restart or
// lag. It refreshes the proxies' problems in f and, for a LoadBalancer that is served on the proxy hosts' own
// IP addresses, the list of those addresses. It returns false if no proxy host is left in an IP family that
// the LoadBalancer needs. The caller then evaluates Programmed again.
func (b *Backend) keepProgrammed(l *clusterv1.LoadBalancer, f *evaluation) bool {
	ref := ipam.Ref{Namespace: l.Namespace, Name: l.Name}
	need := proxystate.Vector{proxystate.LoadBalancers: b.Versions.Of(l), proxystate.Addresses: f.allocation.Version}
	onHosts := slices.ContainsFunc(f.allocation.Entries, func(e ipam.Entry) bool { return e.IsHostPort() })
	if onHosts { // Subscribe to proxy changes before reading their state, so that none is missed.
		need = b.joining.expect(ref, expectation{l.UID, l.Generation, strings.Join(f.allocation.Addresses(), ","), f.pool, need, b.Now()}).need
	}
	proxies := f.withPublicHosts(b.Tracker.Pool(f.pool))
	hosts, awaited := f.publicHosts(need, proxies)
	if awaited {
		b.joining.setResult(ref, proxystate.EvaluateProgrammed(ref.Namespace, ref.Name, need, proxies))
	} else {
		b.joining.forget(ref)
	}
	f.hosts = hosts
	if f.missingRequiredFamily() != "" {
		return false
	}
	b.pending.forget(ref)
	f.alreadyProgrammed, f.programmed = true, proxystate.EvaluateProgrammed(ref.Namespace, ref.Name, proxystate.Vector{}, proxies)
	f.splitUnpublishedProblems(proxystate.Vector{}, proxies)
	return true
}

// splitUnpublishedProblems sets aside problems that cannot affect clients, by moving them to
// f.unpublishedProblems. These come from proxies whose host address is not listed in the
// LoadBalancer's status. It applies only to LoadBalancers that are served solely on the proxy
// hosts' own addresses.
func (f *evaluation) splitUnpublishedProblems(need proxystate.Vector, proxies []*proxystate.Proxy) {
	published := slices.DeleteFunc(slices.Clone(proxies), func(p *proxystate.Proxy) bool {
		return !slices.ContainsFunc(f.hosts, func(h clusterv1.LoadBalancerAddress) bool {
			return slices.ContainsFunc(p.Addresses, func(addr netip.Addr) bool { return addr.String() == h.Value })
		})
	})
	if len(published) == 0 || slices.ContainsFunc(f.allocation.Entries, func(e ipam.Entry) bool { return !e.IsHostPort() }) {
		return
	}
	all := f.programmed.Problems
	f.programmed.Problems = proxystate.EvaluateProgrammed(f.LoadBalancer.Namespace, f.LoadBalancer.Name, need, published).Problems
	f.unpublishedProblems = slices.DeleteFunc(slices.Clone(all), func(x proxystate.Problem) bool { return slices.Contains(f.programmed.Problems, x) })
	f.anyHostServes = slices.ContainsFunc(published, func(p *proxystate.Proxy) bool {
		rejected, known := p.Rejections(f.LoadBalancer.Namespace, f.LoadBalancer.Name, need)
		return known && slices.ContainsFunc(f.allocation.Entries, func(e ipam.Entry) bool {
			return slices.ContainsFunc(p.Addresses, ipam.FamilyOf(e.Address).Has) && !rejectsPort(rejected, e.Port)
		})
	})
}

func (b *Backend) stopWaiting(ref ipam.Ref) {
	b.pending.forget(ref)
	b.joining.forget(ref)
	b.skipped.Forget(types.NamespacedName{Namespace: ref.Namespace, Name: ref.Name})
}

// missingRequiredFamily returns the IP family that no proxy host serves, if the LoadBalancer
// requires dual-stack or has no other address. Otherwise it returns "".
func (f *evaluation) missingRequiredFamily() ipam.Family {
	missing, served := f.missingFamily()
	if _, required := families(f.LoadBalancer); served && !required {
		return ""
	}
	return missing
}

// missingFamily finds an IP family that clients cannot use: the LoadBalancer should be served on
// the proxy hosts' own addresses, but no host of that family is available. It returns "" if there
// is no such family. served reports whether the LoadBalancer has any usable address.
func (f *evaluation) missingFamily() (missing ipam.Family, served bool) {
	for _, e := range f.allocation.Entries {
		family := ipam.FamilyOf(e.Address)
		if !e.IsHostPort() || slices.ContainsFunc(f.hosts, func(a clusterv1.LoadBalancerAddress) bool { return string(a.Family) == string(family) }) {
			served = true
		} else {
			missing = cmp.Or(missing, family)
		}
	}
	return missing, served
}

func (f *evaluation) missingFamilyMessage(family ipam.Family) string {
	for _, e := range f.allocation.Entries {
		if family.Has(e.Address) && f.isTranslated(e) {
			return fmt.Sprintf("no proxy host with a public %s address serves this load balancer; "+
				"ask the hub administrator to check the proxies and spec.nat of address pool %s", family, e.Pool)
		}
	}
	return fmt.Sprintf("no proxy in pool %s serves this load balancer on an %s host address; ask the hub administrator to start a proxy with an --address of that family", f.pool, family)
}

func statusAddress(a netip.Addr, pool string) clusterv1.LoadBalancerAddress {
	return clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a.String(), Family: clusterv1.IPFamily(ipam.FamilyOf(a)), Pool: pool}
}
