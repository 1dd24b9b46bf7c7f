package nftables

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/direct"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

const (
	limitInterval = 250 * time.Millisecond
	// limitTimeout is how long a tenant stays blocked if this process exits.
	limitTimeout = 30 * time.Second
	// usageInterval is the minimum time between counts that only update the metrics.
	usageInterval = 15 * time.Second
	// The pause after a count is a multiple of its CPU time. The factor depends on whether a tenant is
	// at its limit, could be at its limit, or neither.
	blockedPauseFactor, suspectPauseFactor, usagePauseFactor = 10, 50, 500
)

// limiter enforces the tenants' connection limits. Counting in the rules (ct count) would walk a
// list for each new connection. Instead, the limiter polls the size of the conntrack table, counts
// entries by mark when a tenant could be at its limit, and adds that tenant's marks to a set that
// refuses new connections.
//
// The limiter owns these counts. Only the goroutine that calls run accesses them. Other goroutines read
// the atomic fields.
type limiter struct {
	log    *slog.Logger
	layout *layout
	table  limitedTable
	direct directCounter
	flood  *floodProtection
	// counts is for dumps, and evictions deletes entries while a dump is in progress.
	counts, evictions *nl.Conn
	// conntrackMax is Options.ConntrackMax.
	conntrackMax int

	// lastUsage and sourcePorts hold the last results. sourcePorts is never nil.
	lastUsage   atomic.Pointer[map[lb.TenantID]dataplane.Usage]
	sourcePorts atomic.Pointer[sourcePortUsage]

	// open holds each tenant's connections at the last count. used is their sum plus the entries of
	// other programs.
	open map[lb.TenantID]int
	used int
	// counted and took are the end and the CPU time of the last count. lowest is the smallest size of
	// the table since then.
	counted time.Time
	took    time.Duration
	lowest  int
	// blocked holds the last counter value of each mark in the set. It is nil until the set is read.
	blocked map[mark]uint64
}

// limitedTable is what the limiter needs from the main table. sharedTable implements it.
type limitedTable interface {
	config() *lb.Config
	tenantsByMark() map[mark]lb.TenantID
	serves(lb.Socket) bool
	commit(*change) error
}

// directCounter is the part of direct.Forwarder that counts refused flows.
type directCounter interface {
	Counts() (tenants map[lb.TenantID]direct.TenantCounts, denied uint64)
}

func newLimiter(o Options, main *layout, conns *connections, table limitedTable, direct directCounter) *limiter {
	l := &limiter{
		log:          o.Logger,
		layout:       main,
		table:        table,
		direct:       direct,
		flood:        newFloodProtection(o.Logger, main, conns, table),
		counts:       conns.counts,
		evictions:    conns.evictions,
		conntrackMax: o.ConntrackMax,
	}
	l.sourcePorts.Store(&sourcePortUsage{})
	return l
}

var _ dataplane.Limiter = (*Dataplane)(nil)

// Usage implements dataplane.Limiter. Directly forwarded flows count only if their rate limit refuses them.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage { return d.limiter.usage() }

// CountConnections implements dataplane.ConnectionCounter. It omits UDP flows, which continue on
// another proxy, the host's own connections, which always use this proxy, incomplete handshakes,
// and dead connections.
func (d *Dataplane) CountConnections() (n int64, err error) {
	var local lb.LocalAddresses
	if err := d.conns.ns.do(func() (err error) {
		local, err = hostaddr.Local()
		return err
	}); err != nil {
		return 0, err
	}
	err = dumpFlows(d.conns.counts, markBase, markMask, func(f *flow) {
		if f.protocol == unix.IPPROTO_UDP || f.isClosed() || f.isHandshake() || local.Contains(f.client.Addr()) {
			return
		}
		if !f.mark.isTerminated() && !d.silence.isDead(f, time.Now()) {
			n++
		}
	})
	return n, err
}

func (l *limiter) usage() map[lb.TenantID]dataplane.Usage {
	usage := map[lb.TenantID]dataplane.Usage{}
	if last := l.lastUsage.Load(); last != nil {
		maps.Copy(usage, *last)
	}

	counts, _ := l.direct.Counts()
	for id, c := range counts {
		if u, ok := usage[id]; ok || c.Limited > 0 {
			u.Rejected += c.Limited
			usage[id] = u
		}
	}
	return usage
}

// run enforces the limits until done is closed.
func (l *limiter) run(done <-chan struct{}) {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	l.counted = time.Now()
	errorLog := rate.Sometimes{Interval: time.Minute}
	tick := time.NewTicker(limitInterval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		// ENOENT means that another program deleted the table, which checkDrift repairs.
		if err := l.step(); err != nil && !errors.Is(err, nl.ErrInterrupted) && !errors.Is(err, unix.ENOENT) {
			errorLog.Do(func() { l.log.Warn("failed to enforce connection limits", "err", err) })
		}
	}
}

func (l *limiter) step() error {
	config := l.table.config()
	if config == nil {
		return nil
	}
	entries, capacity, err := l.tableSize()
	if err != nil {
		return err
	}
	return errors.Join(l.flood.step(config, entries), l.limitTenants(config, entries, capacity))
}

// limitTenants updates the tenants' usage, and blocks those that are at their limit. entries and capacity
// are the current and the maximum size of the conntrack table.
func (l *limiter) limitTenants(config *lb.Config, entries, capacity int) (err error) {
	// No tenant can be at its share until the table is as full as a lone tenant could make it.
	crowded := entries >= dataplane.TenantShare(capacity, 0)
	suspect := crowded || entries >= l.layout.sourcePorts.exhaustedAt()
	for _, t := range config.Tenants {
		suspect = suspect || entries >= dataplane.ConnectionLimit(t.Limits, capacity)
	}
	l.lowest = min(l.lowest, entries)
	pause := max(usageInterval, usagePauseFactor*l.took)
	switch {
	case crowded && entries-l.lowest > max((capacity-entries)/4, capacity/100):
		pause = 0 // The table is filling up.
	case len(l.blocked) > 0:
		pause = blockedPauseFactor * l.took
	case suspect:
		pause = suspectPauseFactor * l.took
	}
	if time.Since(l.counted) >= pause {
		if err := l.count(capacity, crowded); err != nil {
			return err
		}
	}

	var previous map[lb.TenantID]dataplane.Usage
	if last := l.lastUsage.Load(); last != nil {
		previous = *last
	}
	usage, atLimit := make(map[lb.TenantID]dataplane.Usage, len(config.Tenants)), map[lb.TenantID]bool{}
	for id, t := range config.Tenants {
		open := min(l.open[id], entries) // The count may be outdated.
		// The lower bound keeps small tenants unblocked if another one overshoots its share.
		share := max(dataplane.TenantShare(capacity, l.used-l.open[id]), capacity/100)
		limit := dataplane.ConnectionLimit(t.Limits, share)
		usage[id] = dataplane.Usage{Open: open, Limit: limit, Rejected: previous[id].Rejected}
		if open >= limit {
			atLimit[id] = true
		}
	}
	if l.blocked == nil || len(l.blocked)+len(atLimit) > 0 {
		err = l.block(atLimit, usage)
	}
	l.lastUsage.Store(&usage)
	return err
}

// tableSize returns the current and the maximum number of conntrack entries.
func (l *limiter) tableSize() (entries, capacity int, err error) {
	const ctGetStats, ctaEntries, ctaMaxEntries = 5, 1, 2
	err = l.counts.Get(nl.Conntrack<<8|ctGetStats, nl.Header(unix.AF_UNSPEC, 0), nil, nl.HeaderLen, func(_ []byte, a nl.Attrs) {
		for t, v := range a.All() {
			switch t {
			case ctaEntries:
				entries = int(binary.BigEndian.Uint32(v))
			case ctaMaxEntries:
				capacity = int(binary.BigEndian.Uint32(v))
			}
		}
	})
	return entries, cmp.Or(l.conntrackMax, capacity, math.MaxInt32), err
}

// count counts each tenant's open connections. Closed connections do not count, but their entries
// take up space, so in a crowded table a tenant keeps only enough of them to fill a twentieth.
// Incomplete handshakes do not count either, because anyone can forge them. floodProtection limits those.
func (l *limiter) count(capacity int, crowded bool) error {
	began := threadCPUTime()
	defer func() { l.counted, l.took = time.Now(), threadCPUTime()-began }()
	tenants, open, closed := l.table.tenantsByMark(), map[lb.TenantID]int{}, map[lb.TenantID]int{}
	var allOpen, allClosed int
	ports := sourcePortCounter{}
	err := dumpFlows(l.counts, markBase, markMask, func(f *flow) {
		ports.add(f)
		switch id := tenants[f.mark.withoutState()]; {
		case f.isHandshake():
		case !f.isClosed():
			open[id]++
			allOpen++
		case crowded && closed[id] >= capacity/20 && f.delete(l.evictions) == nil:
		default:
			closed[id]++
			allClosed++
		}
	})
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		return fmt.Errorf("listing conntrack entries: %w", err)
	}
	l.sourcePorts.Store(ports.usage(tenants))

	l.lowest, _, err = l.tableSize()
	// Other programs count for at most half of the table, so that a flood of the host's own addresses
	// does not block every tenant.
	l.open, l.used = open, allOpen+min(max(l.lowest-allOpen-allClosed, 0), capacity/2)
	return err
}

// block makes the set contain the marks of the given tenants, and adds the connections that the set
// has refused to usage.
func (l *limiter) block(atLimit map[lb.TenantID]bool, usage map[lb.TenantID]dataplane.Usage) error {
	have := map[mark]nft.Element{}
	if err := l.layout.table.Elements(l.counts, l.layout.limited, func(e nft.Element) { have[markOf(e.Key)] = e }); err != nil {
		return fmt.Errorf("reading set %s: %w", l.layout.limited.Name, err)
	}
	tenants, c, blocked := l.table.tenantsByMark(), newChange(l.layout), map[mark]uint64{}
	for m, e := range have {
		if u, ok := usage[tenants[m]]; ok {
			u.Rejected += e.Packets - min(l.blocked[m], e.Packets)
			usage[tenants[m]] = u
		}
		blocked[m] = e.Packets
		if !atLimit[tenants[m]] || e.Expires < limitTimeout/2 {
			c.delete(l.layout.limited, owner{}, markKey(m))
			delete(have, m)
		}
	}
	for m, id := range tenants {
		if _, ok := have[m]; !ok && atLimit[id] {
			c.add(l.layout.limited, owner{}, markKey(m), nil, "")
			blocked[m] = 0
		}
	}
	l.blocked = blocked
	return l.table.commit(c)
}
