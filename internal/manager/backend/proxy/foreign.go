package proxy

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newAddressPeriod is how long after its allocation an address can be replaced. Only an address that has
// never served traffic may be replaced. A proxy knows only what its own host has served, so an older
// address may have served traffic through proxies that no longer exist.
const newAddressPeriod = 15 * time.Minute

// neighbors caches what the proxies report about the hosts on their subnets. An AddressPool can mistakenly
// include the address of such a host.
type neighbors struct {
	mu sync.Mutex
	// occupied lists the addresses of the proxy hosts and their gateways, which must not be allocated.
	occupied []netip.Addr
	// foreign holds the foreign addresses of each proxy pool. An address is foreign if it is allocated, but
	// no proxy has served it because another host on the network answers for it. The sets are immutable.
	foreign map[string]sets.Set[netip.Addr]
	// unique holds the result of proxystate.UniqueAddresses for each proxy pool. The sets are immutable.
	unique map[string]sets.Set[netip.Addr]
}

// syncOccupied tells the allocator not to allocate the addresses of the proxy hosts and their gateways.
func (b *Backend) syncOccupied() {
	b.neighbors.mu.Lock()
	defer b.neighbors.mu.Unlock()

	if occupied := proxystate.HostsAndGateways(b.Tracker.All()); !slices.Equal(occupied, b.neighbors.occupied) {
		b.neighbors.occupied = occupied
		b.Allocator.SetOccupied("proxies or their gateways", ipam.Hosts{Trusted: occupied})
	}
}

// syncProbeResults updates the foreign and unique addresses of a proxy pool. It enqueues the LoadBalancers whose
// addresses entered or left those sets, so that their reconcile can replace an address or report it as final.
func (b *Backend) syncProbeResults(pool string) {
	b.neighbors.mu.Lock()
	defer b.neighbors.mu.Unlock()

	replace := func(byPool map[string]sets.Set[netip.Addr], next sets.Set[netip.Addr]) {
		for a := range next.SymmetricDifference(byPool[pool]) {
			for _, holder := range b.Allocator.HoldersOf(a) {
				b.enqueue(holder.Ref)
			}
		}
		byPool[pool] = next
	}
	proxies := b.Tracker.Pool(pool)
	replace(b.neighbors.foreign, proxystate.ForeignAddresses(proxies))
	replace(b.neighbors.unique, proxystate.UniqueAddresses(proxies))
}

// requireProbes keeps a control plane LoadBalancer from being Programmed until a proxy has probed each of its
// addresses with ARP or NDP. A Programmed address is copied into certificates and kubeconfigs, and cannot be
// replaced afterward. A probe that found another host also ends the wait, because Degraded then reports it.
// It reports whether the LoadBalancer must wait.
func (f *evaluation) requireProbes(s *backend.Status, proxies []*proxystate.Proxy) (mustWait bool) {
	isAddressFailure := func(p proxystate.Problem) bool { return translate.IsAddressFailure(p.Reason) }
	if !s.Programmed.OK || !f.needsProbes() || slices.ContainsFunc(f.programmed.Degraded, isAddressFailure) {
		return false
	}
	if !slices.ContainsFunc(proxies, func(p *proxystate.Proxy) bool { return p.Announces && !p.OutOfService }) {
		return false // The network routes the addresses to the proxies.
	}

	unique := proxystate.UniqueAddresses(proxies)
	for _, e := range f.allocation.Entries {
		if e.IsHostPort() || e.External != nil || unique.Has(e.Address) {
			continue
		}
		s.AlreadyProgrammed = false
		s.RequeueAfter = waitingStatusInterval
		s.Programmed = backend.Unmet(clusterv1.ReasonWaitingForProxies, fmt.Sprintf(
			"waiting for a proxy to confirm that no other host has the address %s; if this lasts, check that the proxies "+
				"in pool %s reach each other or their router, and upgrade them, because older versions do not confirm it", e.Address, f.pool))
		return true
	}
	return false
}

// needsProbes reports whether the LoadBalancer's addresses are announced by ARP or NDP, and may be about to
// become a control plane's endpoint.
func (f *evaluation) needsProbes() bool {
	l := f.LoadBalancer
	if l.Spec.Role != clusterv1.RoleControlPlane || translate.AnnounceMode(f.Class) != lb.AnnounceLayer2 {
		return false
	}

	switch {
	case l.Annotations[v1alpha1.AnnotationAwaitsPublication] == "true":
		return true
	case meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished) != nil:
		return translate.EndpointPublishFailure(l) != nil
	}
	// Without a Cluster in the hub, nothing records the publication. A restart of the proxies must not affect
	// an address that may be in use.
	return !f.alreadyProgrammed
}

// replaceableAddresses returns the addresses of a LoadBalancer that the allocator should try to replace
// because another host on the network already uses them. A replacement would break clients that know the
// address. An address therefore qualifies only within newAddressPeriod of its allocation, and only if all
// of its holders can move.
func (b *Backend) replaceableAddresses(ctx context.Context, n ipam.Request) (addresses []netip.Addr) {
	b.neighbors.mu.Lock()
	foreign := b.neighbors.foreign[n.ProxyPool]
	b.neighbors.mu.Unlock()
	if len(foreign) == 0 {
		return nil
	}

	for _, e := range b.Allocator.HeldBy(n.Ref) {
		if e.ProxyPool == n.ProxyPool && foreign.Has(e.Address) && b.remainsNewFor(e) > 0 && b.holdersCanMove(ctx, e) {
			addresses = append(addresses, e.Address)
		}
	}
	return addresses
}

// remainsNewFor returns how much of newAddressPeriod is left for e. It is negative once the period is over.
func (b *Backend) remainsNewFor(e ipam.Entry) time.Duration {
	return e.Created.Add(newAddressPeriod).Sub(b.Now()) //wallclock: only limits what the proxies' reports allow
}

// holdersCanMove reports whether every LoadBalancer that shares e can move to another address. If only some
// of them moved, they would stop sharing an address. A holder that cannot be read counts as unable to move.
func (b *Backend) holdersCanMove(ctx context.Context, e ipam.Entry) bool {
	for _, h := range e.Holders {
		l := &clusterv1.LoadBalancer{}
		err := b.Client.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, l)
		isFixed := func(a netip.Addr) bool { return !canMove(l, a) }
		if err != nil || isFixed(e.Address) || slices.ContainsFunc(e.PublicIPs(), isFixed) {
			return false
		}
	}
	return true
}

// canMove reports whether l can give up an address without breaking anything that refers to it. The
// LoadBalancer of a Service, Ingress or Gateway can, unless its spec names the address. Any other
// LoadBalancer can only while it waits to become the endpoint of a Cluster.
func canMove(l *clusterv1.LoadBalancer, address netip.Addr) bool {
	switch v1alpha1.OriginOf(l).Kind {
	case v1alpha1.OriginService, v1alpha1.OriginIngresses, v1alpha1.OriginGateway:
		named := parseAddresses(slices.Concat(l.Spec.Addresses, l.Spec.PublishedAddresses))
		return !slices.Contains(named, address)
	}
	return translate.AwaitsPublication(l)
}

// reportReplacement tells the user that a foreign address was replaced. It sets s.Degraded until
// newAddressPeriod has passed for the new address, unless that would hide a present problem. Agents turn
// the warning into an event.
func (b *Backend) reportReplacement(f *evaluation, s *backend.Status) {
	for _, e := range f.allocation.Entries {
		h, _ := e.Holder(f.Ref())
		remaining := b.remainsNewFor(e)
		if len(h.Settings.Replaces) == 0 || remaining <= 0 || s.Degraded != nil || len(s.Ignored) > 0 {
			continue
		}

		var replaced []string
		for _, a := range h.Settings.Replaces {
			replaced = append(replaced, a.String())
		}
		s.Degraded = diagnostic.Problemf(clusterv1.ReasonAddressReplaced,
			"the address %s replaces %s because another host answered there; "+
				"ask the hub administrator to remove the addresses of other hosts from the pool",
			e.Address, diagnostic.List(replaced, ipam.MaxReplacements))
		if s.RequeueAfter == 0 {
			s.RequeueAfter = remaining
		}
	}
}
