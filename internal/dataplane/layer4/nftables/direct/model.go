package direct

import (
	"cmp"
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

const (
	// defaultCacheSize applies to a tenant without a connection quota. maxCacheSize caps the quota.
	defaultCacheSize = 1 << 16
	maxCacheSize     = 1 << 20
	// closingFactor is the size of the set of closing flows, relative to that of the open ones.
	closingFactor = 4

	// counterLimited counts the flows that exceeded the connection rate, and counterUncached the packets
	// whose flow did not fit the cache.
	counterLimited  = "limited"
	counterUncached = "uncached"
)

// model is the desired state of direct forwarding. It does not write to the kernel, but records in dirty what
// kernelTable must write.
type model struct {
	layout *layout
	nodes  *nodeSet
	dirty  *dirty

	// config is nil before the first Apply.
	config    *lb.Config
	frontends map[lb.Socket]*frontend
	byPool    index[dataplane.PoolRef, *frontend]
	byTarget  index[netip.Addr, *group]
	caches    map[cacheKey]*cache
	cacheIDs  idPool
	// unserved holds the frontends for which no ID was left, and probed those with lb.ForwardProbeDirect.
	unserved, probed map[lb.FrontendID]*lb.Frontend
	// draining holds the caches that may have a drain to report.
	draining map[*cache]struct{}
	// unsettled holds the profiles that have pending slots.
	unsettled map[*profile]struct{}
	// delegationChanges holds the sockets for which the result of LocalNode may have changed.
	delegationChanges []lb.Socket
}

func newModel(l *layout, h *hostReader) *model {
	d := &dirty{}
	m := &model{layout: l, dirty: d, nodes: &nodeSet{host: h, dirty: d, wakeProber: make(chan struct{}, 1)}}
	m.reset()
	return m
}

// reset empties the model, and requests a rebuild of the table.
func (m *model) reset() {
	m.config = nil
	m.frontends = map[lb.Socket]*frontend{}
	m.byPool = index[dataplane.PoolRef, *frontend]{}
	m.byTarget = index[netip.Addr, *group]{}
	m.caches = map[cacheKey]*cache{}
	m.cacheIDs = idPool{limit: cacheIDs}
	m.unserved = map[lb.FrontendID]*lb.Frontend{}
	m.probed = map[lb.FrontendID]*lb.Frontend{}
	m.draining = map[*cache]struct{}{}
	m.unsettled = map[*profile]struct{}{}

	m.nodes.reset()
	m.dirty.take()
	m.dirty.table = true
}

func (m *model) isInUse() bool { return len(m.caches)+len(m.probed)+len(m.unserved) > 0 }

// dirty holds what the next transaction must write.
type dirty struct {
	// table is true if the whole table must be rebuilt.
	table              bool
	caches             map[*cache]struct{}
	profiles           map[*profile]struct{}
	frontends          map[*frontend]struct{}
	newNodes, oldNodes []*node
}

// take returns the dirty objects, and forgets them. It does not change d.table.
func (d *dirty) take() dirty {
	taken := *d
	*d = dirty{table: d.table, caches: map[*cache]struct{}{}, profiles: map[*profile]struct{}{}, frontends: map[*frontend]struct{}{}}
	return taken
}

type cacheKey struct {
	tenant lb.TenantID
	family *family
}

// cache holds the flows of one tenant and IP family, so that a tenant cannot evict another's.
type cache struct {
	cacheKey
	mark   mark
	limits lb.Limits
	// flows maps the open flows to their nodes. closing holds the connections whose client has sent a FIN or
	// a reset, and learned holds the displaced flows of other proxies.
	flows, closing, learned *nft.Set
	// datagrams holds the tenant's keys in family.fragments, which limits their number.
	datagrams *nft.Set
	// heavy holds the clients whose new flows are not cached, and heavyClients mirrors it.
	heavy        *nft.Set
	heavyClients map[netip.Prefix]bool
	installed    bool

	profiles   map[profileKey]*profile
	profileIDs idPool
	groups     map[lb.GroupID]*group
	// closed holds the removed frontends that may still have connections.
	closed map[*frontend]struct{}

	// completeAt is the time from which the cache has every open flow that this host would get.
	completeAt time.Time
	// uncached and limited are the last values of the counters, and overflowedAt is when uncached last rose.
	uncached, limited uint64
	overflowedAt      time.Time
	totals            TenantCounts
	// scanAt is the time of the next scan, or zero if none is needed.
	scanAt time.Time
	// displaced holds the displaced flows of the last two scans, because a scan can skip entries.
	displaced [2][]dataplane.Flow
	// learnedEntries mirrors what was last written to learned.
	learnedEntries map[flowKey]mark
}

// newCache returns the model of an empty flow cache for one tenant and IP family. In the kernel, the cache
// remembers the Node of each directly forwarded flow, so that the flow stays there when the slots change. id
// becomes part of the packet mark that leads the tenant's packets to this cache.
func newCache(key cacheKey, id int) *cache {
	return &cache{
		cacheKey:   key,
		mark:       mark(id) << cacheShift,
		profiles:   map[profileKey]*profile{},
		profileIDs: idPool{limit: profileIDs},
		groups:     map[lb.GroupID]*group{},
		closed:     map[*frontend]struct{}{},
	}
}

// name returns the name of one of the cache's chains, sets or counters.
func (c *cache) name(object string) string { return cacheObjectName(c.mark, object) }

func cacheObjectName(m mark, object string) string {
	return fmt.Sprintf("cache%d_%s", m&markCache>>cacheShift, object)
}

// setLimits records a tenant's limits, and sizes the cache's sets for its connection quota. The sets in the
// kernel change only when the cache is written again.
func (c *cache) setLimits(limits lb.Limits) {
	c.limits = limits
	size := uint32(min(cmp.Or(limits.Connections, defaultCacheSize), maxCacheSize))
	describe := func(name string, size uint32, timeout time.Duration) *nft.Set {
		s := toMark(c.name(name), c.family.flowType(), c.family.flowLen())
		s.Size = size
		s.Timeout = timeout
		return s
	}
	c.flows = describe(setFlows, size, tcpTimeout)
	c.closing = describe(setClosing, closingFactor*size, finTimeout)
	c.learned = describe(setLearned, size, tcpTimeout)

	f := c.family
	c.datagrams = &nft.Set{Name: c.name("datagrams"), KeyType: f.datagramType(), KeyLen: f.datagramLen(), Timeout: fragmentTimeout}
	c.heavy = f.addressSet(c.name("heavy"), 0)
}

// Names of the sets of a cache. The next process reads them.
const (
	setFlows   = "flows"
	setClosing = "closing"
	setLearned = "learned"
)

// sets returns the cache's sets of flows in the order in which the rules search them.
func (c *cache) sets() []*nft.Set { return []*nft.Set{c.flows, c.closing, c.learned} }

func (c *cache) allSets() []*nft.Set { return append(c.sets(), c.datagrams, c.heavy) }

func (c *cache) hasDisplacedFlows() bool { return len(c.displaced[0])+len(c.displaced[1]) > 0 }

// scanBy schedules a scan no later than t.
func (c *cache) scanBy(t time.Time) {
	if c.scanAt.IsZero() || t.Before(c.scanAt) {
		c.scanAt = t
	}
}

// group holds the targets that some profiles of a cache share.
type group struct {
	*lb.Group
	profiles map[*profile]struct{}
	// serving holds the addresses of the targets that are not draining.
	serving map[netip.Addr]bool
	drains  map[netip.Addr]*drain
	// localTarget is the target that is this host, or the zero value.
	localTarget netip.Addr
}

// profileKey holds the settings that frontends must share to use the same slots. Frontends that were removed
// share the zero key.
type profileKey struct {
	lb.TableKey
	drainTimeout time.Duration
	// sources is the text of the allowed client ranges.
	sources string
}

// profile is a table of slots, together with the clients that may use it.
type profile struct {
	key   profileKey
	cache *cache
	mark  mark
	// group and pool are nil in the profile of removed frontends.
	group     *group
	pool      *lb.Pool
	sources   []netip.Prefix
	frontends map[*frontend]struct{}

	// want holds the node for the new flows of each slot.
	want [slotCount]mark
	// slots and pending mirror the kernel's maps, if the profile is installed.
	installed bool
	slots     [slotCount]mark
	pending   map[int]pendingSlot
}

type pendingSlot struct {
	node  mark
	since time.Time
}

// frontend is a socket whose packets are forwarded directly.
type frontend struct {
	*lb.Frontend
	// profile is nil once the frontend has to be deleted from the kernel.
	profile *profile
	// installed is the frontend's value in the kernel, or 0.
	installed mark
	// countedFor is the owner of the frontend's counters in the kernel, or empty.
	countedFor string
	// closed is set after the frontend has left the configuration.
	closed *drain
}

// localNode returns the frontend's target that is this host, or the zero value.
func (f *frontend) localNode() netip.Addr {
	if f == nil || f.profile == nil || f.profile.group == nil {
		return netip.Addr{}
	}
	return f.profile.group.localTarget
}

// idPool allocates numbers from 1 to limit-1. It reuses a number as late as possible.
type idPool struct {
	limit, last int
	used        map[int]bool
}

// allocate returns the next free number after the one that it returned last, or 0 if all are in use.
func (p *idPool) allocate() int {
	if len(p.used) == p.limit-1 {
		return 0
	}
	if p.used == nil {
		p.used = map[int]bool{}
	}

	for {
		p.last = p.last%(p.limit-1) + 1
		if !p.used[p.last] {
			p.used[p.last] = true
			return p.last
		}
	}
}

func (p *idPool) free(id int) { delete(p.used, id) }

// index maps a key to a set of values.
type index[K, V comparable] map[K]map[V]struct{}

func (x index[K, V]) add(key K, value V) {
	if x[key] == nil {
		x[key] = map[V]struct{}{}
	}
	x[key][value] = struct{}{}
}

func (x index[K, V]) remove(key K, value V) {
	delete(x[key], value)
	if len(x[key]) == 0 {
		delete(x, key)
	}
}
