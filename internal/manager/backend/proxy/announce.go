package proxy

import (
	"slices"
	"strings"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
)

// announcements caches what is needed to compute which proxy announces an address. For each proxy pool, it
// holds the subnets with their announcing proxies, and the addresses that proxies have yielded to their
// peers.
type announcements struct {
	mu     sync.Mutex
	byPool map[string][]proxystate.Subnet
	yields map[string]proxystate.Yields
}

func newAnnouncements() *announcements {
	return &announcements{byPool: map[string][]proxystate.Subnet{}, yields: map[string]proxystate.Yields{}}
}

// syncAnnouncers updates the cache for a proxy pool, and enqueues the LoadBalancers whose
// status.announcedBy may have changed as a result.
func (b *Backend) syncAnnouncers(pool string) {
	proxies := b.Tracker.Pool(pool)
	subnets := proxystate.Subnets(proxies)
	b.announcements.mu.Lock()
	defer b.announcements.mu.Unlock()

	yields := proxystate.YieldsOf(proxies)
	for _, a := range yields.Changed(b.announcements.yields[pool]) {
		for _, holder := range b.Allocator.HoldersOf(a) {
			b.refreshStatus(holder.Ref)
		}
	}
	b.announcements.yields[pool] = yields

	// A restart of the only proxy moves nothing, so it should not rewrite every status twice.
	restarting := len(subnets) == 0 && slices.ContainsFunc(proxies, func(p *proxystate.Proxy) bool { return p.Live && !p.OutOfService && len(p.Subnets) > 0 })
	if restarting || slices.EqualFunc(subnets, b.announcements.byPool[pool], proxystate.Subnet.Equal) {
		return
	}
	b.announcements.byPool[pool] = subnets
	for _, ref := range b.Allocator.HoldersIn(pool) {
		b.refreshStatus(ref)
	}
}

// announcedBy returns the comma-separated names of the proxies that answer ARP or NDP for the
// LoadBalancer's addresses. It computes them from the proxies' reported subnets and yielded addresses. The
// result is empty if the class does not use layer 2 announcement, or if a proxy reports that an address is
// not announced or is a duplicate.
func (b *Backend) announcedBy(f *evaluation) string {
	if translate.AnnounceMode(f.Class) != lb.AnnounceLayer2 || slices.ContainsFunc(f.programmed.Degraded, func(p proxystate.Problem) bool {
		return p.Reason == clusterv1.ReasonNotAnnounced || p.Reason == clusterv1.ReasonDuplicateAddress
	}) {
		return ""
	}
	b.announcements.mu.Lock()
	defer b.announcements.mu.Unlock()
	var names []string
	for _, e := range f.allocation.Entries {
		announcers := proxystate.Announcers(b.announcements.byPool[f.pool], e.Address)
		name := lb.Owner(e.Address, b.announcements.yields[f.pool].Candidates(e.Address, announcers))
		if name != "" && !e.IsHostPort() && e.External == nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}
