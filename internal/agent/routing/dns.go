package routing

// Any user can name a host whose DNS server never answers. Lookups therefore run in the background, and
// reconciles wait for them only briefly.

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/utils/lru"
)

const (
	// HostRefresh is how often the agent resolves a host again.
	HostRefresh = 30 * time.Second
	// lookupPoll is when to ask again for an answer that is pending.
	lookupPoll    = 2 * time.Second
	lookupTimeout = 10 * time.Second
	// maxLookupWait limits the time that all reconciles together wait for DNS in each HostRefresh.
	maxLookupWait = 3 * time.Second
	// maxLookups limits the concurrent lookups for one namespace.
	maxLookups     = 32
	maxCachedHosts = 4096
)

// Answer is what the agent knows about a host.
type Answer struct {
	// Addresses is sorted, with IPv4 first. It outlasts a failure of the DNS server.
	Addresses []netip.Addr
	// Known is false until a DNS server has returned addresses, or has said that there are none.
	Known bool
	// RequeueAfter is when to ask again.
	RequeueAfter time.Duration
}

type resolveFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// hostCache resolves DNS names. It is safe for concurrent use.
type hostCache struct {
	resolve resolveFunc

	mu sync.Mutex
	// entries holds a *hostEntry for each name.
	entries *lru.Cache
	// running counts the lookups of each namespace.
	running map[string]int
	// waited is the time that callers have waited since periodStart.
	waited      time.Duration
	periodStart time.Time
}

type hostEntry struct {
	answer     Answer
	resolvedAt time.Time
	// done is nil unless a lookup is running, and is closed when that ends.
	done chan struct{}
}

// newHostCache uses the system's resolver if resolve is nil.
func newHostCache(resolve resolveFunc) *hostCache {
	if resolve == nil {
		resolve = net.DefaultResolver.LookupNetIP
	}
	return &hostCache{resolve: resolve, entries: lru.New(maxCachedHosts), running: map[string]int{}}
}

// Lookup resolves a DNS name or IP address for an object in namespace.
func (r *Resolver) Lookup(ctx context.Context, namespace, host string) Answer {
	if address, err := netip.ParseAddr(host); err == nil {
		return Answer{Addresses: []netip.Addr{address.Unmap().WithZone("")}, Known: true, RequeueAfter: HostRefresh}
	}
	return r.hosts.lookup(ctx, namespace, host)
}

// lookup returns the cached addresses of host, and refreshes them in the background if they are stale. It waits only
// briefly for that, so that an unresponsive DNS server cannot block the reconciles of other objects.
func (c *hostCache) lookup(ctx context.Context, namespace, host string) Answer {
	entry, done, maxWait := c.refresh(ctx, namespace, host)
	var waited time.Duration
	if done != nil && maxWait > 0 {
		start := time.Now()
		select {
		case <-done:
		case <-ctx.Done():
		case <-time.After(maxWait):
		}
		waited = time.Since(start)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.waited += waited

	answer := entry.answer
	answer.RequeueAfter = HostRefresh
	if entry.isStale() {
		answer.RequeueAfter = lookupPoll
	}
	return answer
}

func (e *hostEntry) isStale() bool { return time.Since(e.resolvedAt) >= HostRefresh }

// refresh starts a background DNS lookup if the cached answer for host is stale, unless namespace already has
// maxLookups running. done is nil if none is running for host. The caller may wait up to maxWait, which all
// reconciles share, so that one user's unresponsive DNS server cannot stall the agent.
func (c *hostCache) refresh(ctx context.Context, namespace, host string) (_ *hostEntry, done <-chan struct{}, maxWait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	cached, _ := c.entries.Get(host)
	entry, ok := cached.(*hostEntry)
	if !ok {
		entry = &hostEntry{}
		c.entries.Add(host, entry)
	}
	if entry.isStale() && entry.done == nil && c.running[namespace] < maxLookups {
		entry.done = make(chan struct{})
		c.running[namespace]++
		go c.update(context.WithoutCancel(ctx), entry, namespace, host)
	}

	if time.Since(c.periodStart) >= HostRefresh {
		c.periodStart = time.Now()
		c.waited = 0
	}
	return entry, entry.done, maxLookupWait - c.waited
}

// update performs one DNS lookup for a host that a route names, such as that of an ExternalName Service. It
// stores the answer in entry, wakes the waiting callers, and stops counting the lookup against namespace. If
// the DNS server fails, the previous addresses stay in use.
func (c *hostCache) update(ctx context.Context, entry *hostEntry, namespace, host string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	// The final dot keeps the search domains of the agent's own namespace out.
	addresses, err := c.resolve(ctx, "ip", host+".")
	for i := range addresses {
		addresses[i] = addresses[i].Unmap()
	}
	slices.SortFunc(addresses, netip.Addr.Compare)

	c.mu.Lock()
	defer c.mu.Unlock()
	var failure *net.DNSError
	if err == nil || (errors.As(err, &failure) && failure.IsNotFound) {
		entry.answer = Answer{Addresses: slices.Compact(addresses), Known: true}
	}
	entry.resolvedAt = time.Now()
	close(entry.done)
	entry.done = nil

	c.running[namespace]--
	if c.running[namespace] == 0 {
		delete(c.running, namespace)
	}
}
