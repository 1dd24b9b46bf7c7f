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

// announcements caches the subnets and the yielded addresses of each proxy pool.
type announcements struct {
	mu     sync.Mutex
	byPool map[string][]proxystate.Subnet
	yields map[string]proxystate.Yields
}

func newAnnouncements() *announcements {
	return &announcements{byPool: map[string][]proxystate.Subnet{}, yields: map[string]proxystate.Yields{}}
}

// syncAnnouncers enqueues the LoadBalancers of a pool if its announcing proxies changed.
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

// announcedBy returns the value of status.announcedBy.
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
