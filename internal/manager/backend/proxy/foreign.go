package proxy

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newAddressPeriod is how long after its allocation an address can be replaced. A proxy knows only what its
// own host has served, so an older address may have worked through hosts that are gone.
const newAddressPeriod = 15 * time.Minute

// neighbors caches what the proxies report about the hosts on their subnets.
type neighbors struct {
	mu sync.Mutex
	// occupied is the result of proxystate.HostsAndGateways.
	occupied []netip.Addr
	// foreign holds the result of proxystate.ForeignAddresses for each proxy pool. The sets are immutable.
	foreign map[string]sets.Set[netip.Addr]
}

// syncOccupied passes the addresses of the proxies and their gateways to the allocator.
func (b *Backend) syncOccupied() {
	b.neighbors.mu.Lock()
	defer b.neighbors.mu.Unlock()

	if occupied := proxystate.HostsAndGateways(b.Tracker.All()); !slices.Equal(occupied, b.neighbors.occupied) {
		b.neighbors.occupied = occupied
		b.Allocator.SetOccupied("proxies or their gateways", ipam.Hosts{Trusted: occupied})
	}
}

// syncForeign enqueues the LoadBalancers whose addresses have become foreign, or no longer are.
func (b *Backend) syncForeign(pool string) {
	b.neighbors.mu.Lock()
	defer b.neighbors.mu.Unlock()

	foreign := proxystate.ForeignAddresses(b.Tracker.Pool(pool))
	for a := range foreign.SymmetricDifference(b.neighbors.foreign[pool]) {
		for _, holder := range b.Allocator.HoldersOf(a) {
			b.enqueue(holder.Ref)
		}
	}
	b.neighbors.foreign[pool] = foreign
}

// replaceableAddresses returns the addresses of a request that the allocator may exchange for others.
// Another host answers for each, it was allocated recently, and nothing but a status refers to it.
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

// remainsNewFor returns the rest of an allocation's newAddressPeriod.
func (b *Backend) remainsNewFor(e ipam.Entry) time.Duration {
	return e.Created.Add(newAddressPeriod).Sub(b.Now()) //wallclock: only limits what the proxies' reports allow
}

// holdersCanMove reports whether all LoadBalancers on an address can get another one, and so keep sharing.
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

// canMove reports whether nothing but the status of l refers to its address.
func canMove(l *clusterv1.LoadBalancer, address netip.Addr) bool {
	switch v1alpha1.OriginOf(l).Kind {
	case v1alpha1.OriginService, v1alpha1.OriginIngresses, v1alpha1.OriginGateway:
		named := parseAddresses(slices.Concat(l.Spec.Addresses, l.Spec.PublishedAddresses))
		return !slices.Contains(named, address)
	}
	return translate.AwaitsPublication(l) // Otherwise, the address may be a control plane endpoint.
}

// reportReplacement adds a warning to s while a replacement address is new. Agents turn it into an event.
func (b *Backend) reportReplacement(f *evaluation, s *backend.Status) {
	for _, e := range f.allocation.Entries {
		h, _ := e.Holder(f.Ref())
		remaining := b.remainsNewFor(e)
		if len(h.Settings.Replaces) == 0 || remaining <= 0 || s.Degraded != nil {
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
