package nftables

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/direct"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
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
// entries by mark when a tenant could be at its limit, and adds the users that the arbiter chooses
// to sets that refuse new connections.
//
// The limiter owns these counts. Only the goroutine that calls run accesses them. Other goroutines read
// the atomic fields.
type limiter struct {
	log     *slog.Logger
	layout  *layout
	table   limitedTable
	direct  directCounter
	flood   *floodProtection
	arbiter *arbiter
	// counts is for dumps, and evictions deletes entries while a dump is in progress.
	counts, evictions *nl.Conn
	// conntrackMax is Options.ConntrackMax.
	conntrackMax int

	// stepMu is held during each step, so that Purge can wait for its end. A step that has found a flood
	// would otherwise create the table of the SYN proxy again. It is taken before Dataplane.mu.
	stepMu sync.Mutex

	// lastUsage and sourcePorts hold the last results. sourcePorts is never nil.
	lastUsage   atomic.Pointer[map[lb.TenantID]dataplane.Usage]
	sourcePorts atomic.Pointer[sourcePortUsage]

	shortages dataplane.Shortages

	// open holds each tenant's connections at the last count. used is their sum plus the entries of
	// other programs, and allOpen the sum alone.
	open          map[lb.TenantID]int
	used, allOpen int
	// counted and took are the end and the CPU time of the last count. lowest is the smallest size of
	// the table since then.
	counted time.Time
	took    time.Duration
	lowest  int
	// own bounds the part of the table that is Fairlead's.
	own ownEntries
	// heavy is the arbiter's last decision. blocked is the content of the sets, and nil until they are read.
	heavy      blockList
	blocked    map[blockKey]blocked
	refusalLog rate.Sometimes
}

// blockKey is an element of a set that refuses new connections.
type blockKey struct {
	set *nft.Set
	key string
}

// blockCause says who is refused. The load balancer has no name if that is a whole tenant, and client is
// invalid unless it is one client.
type blockCause struct {
	loadBalancer lb.ObjectRef
	client       netip.Prefix
	resource     string
}

type blockList map[blockKey]blockCause

// blocked is an element in the kernel, and the last value of its counter.
type blocked struct {
	blockCause
	packets uint64
}

// limitedTable is what the limiter needs from the main table. sharedTable implements it.
type limitedTable interface {
	config() *lb.Config
	tenantsByMark() map[mark]lb.TenantID
	owners() map[lb.Socket]lb.FrontendID
	serves(lb.Socket) bool
	commit(*change) error
}

// directCounter is the part of direct.Forwarder that counts refused flows.
type directCounter interface {
	Counts() (tenants map[lb.TenantID]direct.TenantCounts, denied uint64)
}

// newLimiter returns the limiter, which enforces the tenants' connection limits by polling conntrack, and also
// runs the SYN flood protection. It does nothing until run is called.
func newLimiter(o Options, main *layout, conns *connections, table limitedTable, direct directCounter, done <-chan struct{}) *limiter {
	l := &limiter{
		log:          o.Logger,
		layout:       main,
		table:        table,
		direct:       direct,
		flood:        newFloodProtection(o.Logger, main, conns, table),
		counts:       conns.counts,
		evictions:    conns.evictions,
		conntrackMax: o.ConntrackMax,
		refusalLog:   rate.Sometimes{Interval: time.Minute},
	}
	l.arbiter = &arbiter{
		layout:     main,
		table:      table,
		counts:     conns.counts,
		evictions:  conns.evictions,
		terminator: &terminator{log: o.Logger, conn: conns.evictions, probe: conns.probes.probe, done: done},
		shortages:  &l.shortages,
	}
	l.sourcePorts.Store(&sourcePortUsage{})
	return l
}

var _ dataplane.Limiter = (*Dataplane)(nil)

// Usage implements dataplane.Limiter. Directly forwarded flows count only if their rate limit refuses them.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage { return d.limiter.usage() }

var _ dataplane.ShortageReporter = (*Dataplane)(nil)

// Shortages implements dataplane.ShortageReporter.
func (d *Dataplane) Shortages() map[lb.ObjectRef]bool { return d.limiter.shortages.Recent() }

// CountConnections implements dataplane.ConnectionCounter. The result tells whether a draining proxy can stop
// without breaking connections. It therefore omits UDP flows, which continue on another proxy, the host's own
// connections, which always use this proxy, incomplete handshakes, and dead connections.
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

// usage returns each tenant's connection usage from the last count, plus the directly forwarded flows that were
// refused. It is safe for concurrent use.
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

// run periodically enforces the tenants' connection limits and updates the SYN flood protection, until done is
// closed.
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

// step runs one periodic round of the limiter. It reads the size of the conntrack table, and then updates the SYN
// flood protection and the connection limits.
func (l *limiter) step() error {
	l.stepMu.Lock()
	defer l.stepMu.Unlock()

	config := l.table.config()
	if config == nil {
		return nil
	}
	entries, capacity, err := l.tableSize()
	if err != nil {
		return err
	}
	l.arbiter.terminator.reprobe(nil, time.Now(), &scanResult{})
	l.own.observe(entries)
	return errors.Join(l.flood.step(config, entries, l.own.atMost(entries)), l.limitTenants(config, entries, capacity))
}

// ownEntries estimates how many conntrack entries can be Fairlead's. Reading the size of the table is cheap, but a count
// makes the kernel walk the entries of all programs. On a busy host, the size alone would always call for one.
type ownEntries struct {
	// counted is the result of the last count, if isCounted is true.
	counted   int
	isCounted bool
	// These are the extremes of the table's size since just before that count.
	smallest, largest int
}

func (o *ownEntries) observe(entries int) {
	o.smallest = min(o.smallest, entries)
	o.largest = max(o.largest, entries)
}

// atMost takes the size of the table. It assumes that any change of the size, even a decline, stands for new entries
// of Fairlead. Those remain hidden only while other entries expire at the same rate, and at most until the periodic count.
func (o *ownEntries) atMost(entries int) int {
	if !o.isCounted {
		return entries
	}
	return min(entries, o.counted+o.largest-o.smallest)
}

// limitTenants updates the tenants' usage, and blocks the heaviest users of those that are at their limit.
// entries and capacity are the current and the maximum size of the conntrack table.
func (l *limiter) limitTenants(config *lb.Config, entries, capacity int) (err error) {
	l.lowest = min(l.lowest, entries)
	if time.Since(l.counted) >= l.pause(config, entries, capacity) {
		if err := l.recount(config, entries, capacity); err != nil {
			return err
		}
	}

	usage := l.currentUsage(config, entries, capacity)
	want := blockList{}
	maps.Copy(want, l.heavy)
	// The users that the arbiter admits could fill the rest of the table before the next count.
	if entries >= capacity-capacity/20 {
		for m, id := range l.table.tenantsByMark() {
			if u, known := usage[id]; known && u.Open >= u.Limit {
				want[blockKey{l.layout.limited, string(markKey(m))}] = blockCause{loadBalancer: lb.ObjectRef{Namespace: string(id)}}
			}
		}
	}

	if l.blocked == nil || len(l.blocked)+len(want) > 0 {
		err = l.block(want, usage)
	}
	l.lastUsage.Store(&usage)
	return err
}

// isCrowded reports whether the table is as full as a lone tenant could make it. No tenant can be at its
// share before that.
func isCrowded(entries, capacity int) bool { return entries >= dataplane.TenantShare(capacity, 0) }

// pause returns the time from the last count of conntrack entries to the next. A count walks the whole table, so
// counts are rare unless a tenant, the table or the source ports may be near their limit.
func (l *limiter) pause(config *lb.Config, entries, capacity int) time.Duration {
	ports := l.layout.sourcePorts
	own := l.own.atMost(entries)
	suspect := isCrowded(entries, capacity) || own >= ports.limit()
	for _, t := range config.Tenants {
		suspect = suspect || own >= dataplane.ConnectionLimit(t.Limits, capacity)
	}

	// All new entries may have the same target port.
	growth := entries - l.lowest
	busiestPath := l.sourcePorts.Load().busiest + growth

	switch {
	case isCrowded(entries, capacity) && growth > max((capacity-entries)/4, capacity/100):
		return 0 // The table is filling up.
	case busiestPath >= ports.exhaustedAt() && growth > ports.size()/100:
		return evictionPauseFactor * l.took
	case len(l.blocked) > 0, busiestPath >= ports.limit():
		return blockedPauseFactor * l.took
	case suspect, !l.own.isCounted && entries >= tunnelFloodHandshakes:
		return suspectPauseFactor * l.took
	}
	return max(usageInterval, usagePauseFactor*l.took)
}

// currentUsage returns the usage at the last count, with the limits of config.
func (l *limiter) currentUsage(config *lb.Config, entries, capacity int) map[lb.TenantID]dataplane.Usage {
	var previous map[lb.TenantID]dataplane.Usage
	if last := l.lastUsage.Load(); last != nil {
		previous = *last
	}

	usage := make(map[lb.TenantID]dataplane.Usage, len(config.Tenants))
	for id, t := range config.Tenants {
		// The lower bound keeps small tenants unblocked if another one overshoots its share.
		share := max(dataplane.TenantShare(capacity, l.used-l.open[id]), capacity/100)
		u := previous[id]
		u.Open = min(l.open[id], entries) // The count may be outdated.
		u.Limit = dataplane.ConnectionLimit(t.Limits, share)
		usage[id] = u
	}
	return usage
}

// recount counts each tenant's conntrack entries, and lets the arbiter choose whom to refuse and which connections to
// close where a limit is reached. It records its CPU time, from which pause derives the time of the next count.
func (l *limiter) recount(config *lb.Config, entries, capacity int) error {
	began := threadCPUTime()
	defer func() { l.counted, l.took = time.Now(), threadCPUTime()-began }()
	tenants := l.table.tenantsByMark()
	ports, err := l.count(tenants, entries, capacity)
	if err != nil {
		return err
	}

	overflow := l.allOpen - (capacity - capacity/10)
	excesses := l.arbiter.excesses(l.currentUsage(config, l.lowest, capacity), overflow)
	heavy, err := l.arbiter.settle(excesses, ports)
	if err != nil {
		return err
	}
	l.heavy = heavy
	l.sourcePorts.Store(ports.usage(tenants))

	entries, _, err = l.tableSize()
	l.lowest = min(l.lowest, entries)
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
func (l *limiter) count(tenants map[mark]lb.TenantID, entries, capacity int) (sourcePortCounter, error) {
	crowded := isCrowded(entries, capacity)
	open, closed := map[lb.TenantID]int{}, map[lb.TenantID]int{}
	var all, allOpen, allClosed int
	ports := sourcePortCounter{}
	err := dumpFlows(l.counts, markBase, markMask, func(f *flow) {
		all++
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
		return nil, fmt.Errorf("listing conntrack entries: %w", err)
	}

	l.own = ownEntries{counted: all, isCounted: err == nil, smallest: entries, largest: entries}
	l.lowest, _, err = l.tableSize()
	// Other programs count for at most half of the table, so that a flood of the host's own addresses
	// does not block every tenant.
	l.open, l.used = open, allOpen+min(max(l.lowest-allOpen-allClosed, 0), capacity/2)
	l.allOpen = allOpen
	return ports, err
}

// block updates the nftables sets that refuse new connections of tenants, ports and clients at a limit, so
// that they contain want. Their elements expire in case this process exits, so it renews those that are half
// expired. It also adds the connections that the sets have refused to usage.
func (l *limiter) block(want blockList, usage map[lb.TenantID]dataplane.Usage) error {
	have := map[blockKey]nft.Element{}
	v4, v6 := l.layout.v4, l.layout.v6
	for _, s := range []*nft.Set{l.layout.limited, v4.limitedPorts, v4.limitedClients, v6.limitedPorts, v6.limitedClients} {
		if err := l.layout.table.Elements(l.counts, s, func(e nft.Element) { have[blockKey{s, string(e.Key)}] = e }); err != nil {
			return fmt.Errorf("reading set %s: %w", s.Name, err)
		}
	}

	c, next := newChange(l.layout), map[blockKey]blocked{}
	for k, e := range have {
		previous := l.blocked[k]
		if e.Packets > previous.packets {
			l.countRefusals(previous.blockCause, e.Packets-previous.packets, usage)
		}
		if cause, isWanted := want[k]; isWanted && e.Expires >= limitTimeout/2 {
			next[k] = blocked{blockCause: cause, packets: e.Packets}
		} else {
			c.delete(k.set, owner{}, []byte(k.key))
		}
	}
	for k, cause := range want {
		if _, stays := next[k]; !stays {
			c.add(k.set, owner{}, []byte(k.key), nil, "")
			next[k] = blocked{blockCause: cause}
		}
	}

	if err := l.table.commit(c); err != nil {
		l.keepCounters(have)
		return err
	}
	l.blocked = next
	return nil
}

// keepCounters records the counters of elements that a failed transaction has left in place.
func (l *limiter) keepCounters(have map[blockKey]nft.Element) {
	for k, previous := range l.blocked {
		previous.packets = have[k].Packets
		l.blocked[k] = previous
	}
}

// countRefusals adds the connections that one blocking set element has refused to its tenant's usage. If the element
// is for one load balancer or client, it also records a shortage for that load balancer, and logs the cause.
func (l *limiter) countRefusals(cause blockCause, refusals uint64, usage map[lb.TenantID]dataplane.Usage) {
	tenant := lb.TenantID(cause.loadBalancer.Namespace)
	u, known := usage[tenant]
	if !known {
		return
	}

	u.Rejected += refusals
	if cause.loadBalancer.Name != "" {
		u.Selective += refusals
		l.shortages.Record(cause.loadBalancer)
		l.refusalLog.Do(func() { l.logRefusal(cause) })
	}
	usage[tenant] = u
}

func (l *limiter) logRefusal(cause blockCause) {
	clients := "all"
	if cause.client.IsValid() {
		clients = cause.client.String()
	}
	l.log.Warn("refusing new connections of the heaviest user of a resource that has run out", "resource", cause.resource,
		"namespace", cause.loadBalancer.Namespace, "loadBalancer", cause.loadBalancer.Name, "clients", clients)
}
