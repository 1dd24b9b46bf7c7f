package resolve

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	"github.com/prometheus/client_golang/prometheus"
)

// Defaults for Options.
const (
	DefaultInterval          = 10 * time.Second
	DefaultRetention         = 30 * time.Second
	DefaultTimeout           = 5 * time.Second
	DefaultConcurrency       = 32
	DefaultMaxNamesPerTenant = 256
)

const (
	// initialBackoff is the first retry delay for a name that has no addresses yet. It doubles with
	// each failure.
	initialBackoff = time.Second
	// maxBackoffIntervals caps the retry delay, as a multiple of Options.Interval.
	maxBackoffIntervals = 3
	// maxAddresses limits the addresses kept per name, because an untrusted DNS zone can return
	// thousands.
	maxAddresses = 256
)

// Lookup returns the IPv4 and IPv6 addresses of a name, in any order.
type Lookup func(ctx context.Context, name string) ([]netip.Addr, error)

// Options configures a Resolver. Zero values select the defaults.
type Options struct {
	Logger *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
	// Interval is the time between lookups of a name, with 10% jitter.
	Interval time.Duration
	// Retention is how long an address stays in use after it last appeared in a DNS answer.
	Retention time.Duration
	// Timeout limits each lookup.
	Timeout time.Duration
	// Concurrency limits the number of concurrent lookups. Each tenant can use at most a quarter of
	// the limit.
	Concurrency int
	// MaxNamesPerTenant limits the number of names resolved for one tenant.
	MaxNamesPerTenant int
	// File is the path of a cache that preserves resolved addresses across restarts. If it is empty,
	// nothing is saved.
	File string
	// Lookup resolves a name. It defaults to the system resolver.
	Lookup Lookup
}

// lookup uses the system resolver. Names with a dot are treated as fully qualified. Other names are
// left unchanged, so that they can match /etc/hosts.
func lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	if strings.Contains(name, ".") {
		name = strings.TrimSuffix(name, ".") + "."
	}
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
}

// Resolver keeps the addresses of a set of DNS names up to date. It is safe for concurrent use.
type Resolver struct {
	opts    Options
	metrics *metrics
	limiter *limiter
	changed chan struct{}

	mu     sync.Mutex
	closed bool
	names  map[string]*state
	// overLimit holds an error for each DNS name that is not resolved because its tenant exceeds
	// MaxNamesPerTenant.
	overLimit map[string]error
	// addresses caches the result of Addresses. It is set to nil when it becomes stale.
	addresses map[string][]netip.Addr
	// cached holds the addresses loaded from the cache file. An entry is used and removed when its
	// name is first passed to SetNames.
	cached map[string][]netip.Addr
	// savePending is true while a write of the cache file is scheduled.
	savePending bool
}

// state holds the lookup results for one name.
type state struct {
	stop context.CancelFunc
	// tenant is the tenant that this DNS name is counted for when per-tenant limits are enforced.
	tenant lb.TenantID
	// seen records when each address last appeared in a DNS answer.
	seen      map[netip.Addr]time.Time
	addresses []netip.Addr
	err       error
}

// New returns a Resolver with no names.
func New(o Options) *Resolver {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Interval <= 0 {
		o.Interval = DefaultInterval
	}
	if o.Retention <= 0 {
		o.Retention = DefaultRetention
	}
	if o.Timeout <= 0 {
		o.Timeout = DefaultTimeout
	}
	if o.Concurrency <= 0 {
		o.Concurrency = DefaultConcurrency
	}
	if o.MaxNamesPerTenant <= 0 {
		o.MaxNamesPerTenant = DefaultMaxNamesPerTenant
	}
	if o.Lookup == nil {
		o.Lookup = lookup
	}
	r := &Resolver{
		opts: o, metrics: newMetrics(o.Registerer),
		limiter: newLimiter(o.Concurrency), changed: make(chan struct{}, 1),
		names: map[string]*state{}, addresses: map[string][]netip.Addr{},
	}
	var err error
	if r.cached, err = readFile(o.File); err != nil {
		o.Logger.Warn("failed to read DNS cache file; starting with an empty cache", "err", err)
	}
	return r
}

// SetNames replaces the set of names to resolve. Existing names keep their state and schedule. New
// names are resolved immediately, up to each tenant's limit. SetNames itself does not signal
// Changed.
func (r *Resolver) SetNames(names map[lb.TenantID][]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	owners := ownersOf(names)
	for name, s := range r.names {
		if _, ok := owners[name]; !ok {
			s.stop()
			delete(r.names, name)
			if len(s.addresses) > 0 {
				r.addresses = nil
				r.scheduleSave()
			}
		}
	}
	counts := map[lb.TenantID]int{}
	var fresh []string
	for name, tenant := range owners {
		if s := r.names[name]; s != nil {
			s.tenant = tenant
			counts[tenant]++
		} else {
			fresh = append(fresh, name)
		}
	}
	// Names in the cache file take priority, because their targets may already be serving traffic.
	slices.SortFunc(fresh, func(a, b string) int {
		return cmp.Or(cmp.Compare(len(r.cached[b]), len(r.cached[a])), strings.Compare(a, b))
	})
	r.overLimit = map[string]error{}
	for _, name := range fresh {
		tenant := owners[name]
		counts[tenant]++
		if counts[tenant] > r.opts.MaxNamesPerTenant {
			r.overLimit[name] = fmt.Errorf("lookup skipped because the tenant's targets exceed the limit of %d DNS names; use fewer names, or use IP addresses", r.opts.MaxNamesPerTenant)
			continue
		}
		r.track(name, tenant)
	}
	r.metrics.names.Set(float64(len(r.names)))
}

// track starts resolving a name. The caller must hold r.mu.
func (r *Resolver) track(name string, tenant lb.TenantID) {
	ctx, stop := context.WithCancel(context.Background())
	s := &state{stop: stop, tenant: tenant, seen: map[netip.Addr]time.Time{}}
	r.names[name] = s
	if known := r.cached[name]; len(known) > 0 {
		s.markSeen(known, time.Now())
		s.updateAddresses()
		r.addresses = nil
		delete(r.cached, name)
	}
	go r.poll(ctx, name, s)
}

// ownersOf returns the tenant whose limits each DNS name counts against. For a name that several
// tenants use, it is the tenant with the fewest names.
func ownersOf(names map[lb.TenantID][]string) map[string]lb.TenantID {
	out := map[string]lb.TenantID{}
	for tenant, tenantNames := range names {
		for _, name := range tenantNames {
			other, ok := out[name]
			if !ok || cmp.Or(cmp.Compare(len(tenantNames), len(names[other])), cmp.Compare(tenant, other)) < 0 {
				out[name] = tenant
			}
		}
	}
	return out
}

// Addresses returns the sorted, unique addresses of each name. Names without addresses are omitted.
// The map is immutable, and the same map is returned until an address changes.
func (r *Resolver) Addresses() map[string][]netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshot()
}

// snapshot implements Addresses. The caller must hold r.mu.
func (r *Resolver) snapshot() map[string][]netip.Addr {
	if r.addresses == nil {
		r.addresses = make(map[string][]netip.Addr, len(r.names))
		for name, s := range r.names {
			if len(s.addresses) > 0 {
				r.addresses[name] = s.addresses
			}
		}
	}
	return r.addresses
}

// Changed returns a channel that is signaled when a lookup changes the result of Addresses or Err.
// Signals are coalesced.
func (r *Resolver) Changed() <-chan struct{} { return r.changed }

// Err returns why the last lookup of a name failed or was skipped. It returns nil if the lookup
// succeeded, none has finished, or the name was not requested.
func (r *Resolver) Err(name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.names[name]; s != nil {
		return s.err
	}
	return r.overLimit[name]
}

// Close writes pending changes to the cache file and cancels all lookups without waiting for them.
func (r *Resolver) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.savePending {
		r.write()
	}
	r.closed = true
	for _, s := range r.names {
		s.stop()
	}
}

// poll resolves the DNS name of a target periodically until ctx is done. After a failure it backs off,
// starting with a short delay if the name has no addresses yet.
func (r *Resolver) poll(ctx context.Context, name string, s *state) {
	failures := 0
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		done, ok := r.limiter.acquire(ctx, r.tenantOf(s))
		if !ok {
			return
		}
		found, err := r.lookup(ctx, name)
		done()
		if ctx.Err() != nil {
			return
		}
		wait := r.opts.Interval
		if known := r.recordResult(name, s, found, err); known && err == nil {
			failures = 0
		} else {
			from := initialBackoff
			if known {
				from = r.opts.Interval
			}
			wait = backoff.Exponential(from, maxBackoffIntervals*r.opts.Interval, failures)
			failures++
		}
		timer.Reset(backoff.Jitter(wait, 0.9, 1.1))
	}
}

func (r *Resolver) tenantOf(s *state) lb.TenantID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return s.tenant
}

func (r *Resolver) lookup(ctx context.Context, name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, r.opts.Timeout)
	defer cancel()
	found, err := r.opts.Lookup(ctx, name)
	return found, err
}

// recordResult applies the result of a lookup and reports whether the name has any addresses. A failed lookup
// keeps the known addresses. An address that is missing from an answer stays for Options.Retention, because a
// DNS server may return a different subset each time.
func (r *Resolver) recordResult(name string, s *state, found []netip.Addr, err error) bool {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.metrics.count(err)
	if r.names[name] != s {
		return true
	}
	if (err == nil) != (s.err == nil) {
		r.notify()
	}
	s.err = err
	if err != nil {
		r.opts.Logger.Debug("DNS lookup failed", "name", name, "err", err)
		return len(s.addresses) > 0
	}
	s.markSeen(found, now)
	maps.DeleteFunc(s.seen, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > r.opts.Retention })
	if before := s.addresses; s.updateAddresses() {
		r.opts.Logger.Debug("resolved addresses changed", "name", name, "addresses", s.addresses, "previous", before)
		r.addresses = nil
		r.scheduleSave()
		r.notify()
	}
	return len(s.addresses) > 0
}

func (r *Resolver) notify() {
	wake.Signal(r.changed)
}

// markSeen records the addresses in a DNS answer. Above maxAddresses it keeps the most recently
// seen, and breaks ties in favor of addresses already in use.
func (s *state) markSeen(found []netip.Addr, now time.Time) {
	for _, a := range found {
		a = a.Unmap().WithZone("")
		if a.IsValid() {
			s.seen[a] = now
		}
	}
	if len(s.seen) <= maxAddresses {
		return
	}
	used := make(map[netip.Addr]int, len(s.addresses))
	for _, a := range s.addresses {
		used[a] = 1
	}
	all := slices.SortedFunc(maps.Keys(s.seen), func(a, b netip.Addr) int {
		return cmp.Or(s.seen[b].Compare(s.seen[a]), cmp.Compare(used[b], used[a]), a.Compare(b))
	})
	for _, a := range all[maxAddresses:] {
		delete(s.seen, a)
	}
}

// updateAddresses rebuilds s.addresses from s.seen and reports whether it changed.
func (s *state) updateAddresses() bool {
	next := slices.SortedFunc(maps.Keys(s.seen), netip.Addr.Compare)
	if slices.Equal(next, s.addresses) {
		return false
	}
	s.addresses = next
	return true
}
