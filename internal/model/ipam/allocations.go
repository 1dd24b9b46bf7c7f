package ipam

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Allocations is an in-memory index of address pools and Address objects. It is not safe for
// concurrent use.
type Allocations struct {
	entries map[string]Entry
	// byAddress and byPort hold the names of the Address objects that allocate a whole IP address or
	// a single port, respectively.
	byAddress     map[netip.Addr]string
	byPort        map[Key]string
	portEntries   map[netip.Addr]int // number of individually allocated ports on each address
	byHolder      map[Ref]map[string]struct{}
	byKey         map[sharingGroup]map[string]struct{}
	usage         map[string]*Usage
	pools         map[string]*poolState
	frozen        map[string]diagnostic.Problem
	hosts         map[string][]netip.Addr // proxy host addresses, by proxy pool
	inactiveHosts map[string][]netip.Addr // addresses of proxy hosts that are out of service, by proxy pool
	supplies      map[string]*supply      // by pool, for the pools that use IPAM
	// reservations holds each pool's reservations, oldest first. reserved indexes them.
	reservations map[string][]*Reservation
	reserved     map[Key][]*Reservation
	// translated holds the names of the entries with public addresses, by their own and by each public IP address.
	translated map[netip.Addr]map[string]struct{}
	// occupants holds the arguments of SetOccupied.
	occupants map[string]Hosts
	// suspects holds the addresses that any entry has replaced. It outlives those entries, so that a
	// recreated Service does not try the same addresses again.
	suspects sets.Set[netip.Addr]
}

type poolState struct {
	Pool
	v4, v6               *rangeAllocator
	allocated, releasing int64
	outOfRange           int64
	portNumbers          map[addressPort]int // number of per-port entries, by address and port number
	addressesPerPort     map[familyPort]int
	servedBy             map[string]int // number of allocations that each proxy pool serves
	overlaps             []string
	// offered is that of the pool's supply, or nil.
	offered sets.Set[netip.Addr]
	// occupied holds the occupants of the addresses in the pool's ranges, and in offered.
	occupied map[netip.Addr]map[string]struct{}
	// overLimit holds the occupants that claim more addresses than the pool skips for them.
	overLimit sets.Set[string]
}

// addressPort is an address and a port number, regardless of protocol.
type addressPort struct {
	address netip.Addr
	number  int32
}

// familyPort is an IP family and a port, such as IPv4 and TCP/80.
type familyPort struct {
	Family
	Port
}

// Usage counts the allocations of one namespace.
type Usage struct {
	// LoadBalancers counts the LoadBalancers that have an allocated address, and Ports counts their
	// ports. A port counts once even if its LoadBalancer has several addresses.
	LoadBalancers, Ports int
	// Addresses counts the IP addresses that the namespace uses, even if only for one port, including
	// those being released. The proxy hosts' own addresses do not count.
	Addresses int
	// Releasing is the number of Addresses that are being released.
	Releasing int
	// PerPool counts the allocations in each pool. An allocation is an IP address, or a single port
	// if the pool allocates ports individually.
	PerPool map[string]int
	// byPort counts the individually allocated ports of each address.
	byPort map[netip.Addr]portCounts
	moved  movedUsage
}

// movedUsage counts the allocations that stay reserved for LoadBalancers that an administrator
// moved to another hub, where they may still be in use. They count against quotas, each as one
// LoadBalancer, so that a move does not give the tenant extra addresses.
type movedUsage struct {
	entries, addresses, ports int
	perPool                   map[string]int
}

// portCounts counts the allocated ports of one address. The count "all" includes ports that are
// being released. It excludes "moved", the ports reserved for LoadBalancers that moved to another
// hub.
type portCounts struct{ all, releasing, moved int }

// New returns an empty index of allocations.
func New() *Allocations {
	return &Allocations{
		entries: map[string]Entry{}, byAddress: map[netip.Addr]string{}, byPort: map[Key]string{}, portEntries: map[netip.Addr]int{}, byHolder: map[Ref]map[string]struct{}{},
		byKey: map[sharingGroup]map[string]struct{}{}, usage: map[string]*Usage{}, pools: map[string]*poolState{},
		reservations: map[string][]*Reservation{}, reserved: map[Key][]*Reservation{},
		occupants: map[string]Hosts{}, suspects: sets.New[netip.Addr](),
		translated: map[netip.Addr]map[string]struct{}{},
	}
}

// Get returns the entry with the given name.
func (l *Allocations) Get(name string) (Entry, bool) {
	e, ok := l.entries[name]
	return e, ok
}

// At returns the entry that allocates the whole IP address a. It ignores allocations of single
// ports.
func (l *Allocations) At(a netip.Addr) (Entry, bool) { return l.Get(l.byAddress[a.Unmap()]) }

// HoldersOf returns the holders of an address or of its ports. The caller must not modify the result.
func (l *Allocations) HoldersOf(a netip.Addr) (holders []Holder) {
	if l.portEntries[a] == 0 {
		e, _ := l.At(a) // A free address has no holders.
		return e.Holders
	}
	for key, name := range l.byPort {
		if key.Address == a {
			holders = append(holders, l.entries[name].Holders...)
		}
	}
	return holders
}

// NamesAt returns the sorted names of the entries for an address or its ports.
func (l *Allocations) NamesAt(a netip.Addr) (names []string) {
	if e, ok := l.At(a); ok {
		return []string{e.Name}
	}
	for key, name := range l.byPort {
		if key.Address == a {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// HeldBy returns the allocations of LoadBalancer r, oldest first, including those being released.
func (l *Allocations) HeldBy(r Ref) []Entry {
	names := l.byHolder[r]
	if len(names) == 0 {
		return nil
	}
	out := make([]Entry, 0, len(names))
	for name := range names {
		out = append(out, l.entries[name])
	}
	slices.SortFunc(out, compareAges)
	return out
}

// compareAges orders entries oldest first. Entries not yet written to the API server come last.
func compareAges(a, b Entry) int {
	if a.Created.IsZero() != b.Created.IsZero() {
		if a.Created.IsZero() {
			return 1
		}
		return -1
	}
	return cmp.Or(a.Created.Compare(b.Created), a.Address.Compare(b.Address), cmp.Compare(a.Name, b.Name))
}

// All returns the entries sorted by name.
func (l *Allocations) All() []Entry {
	out := slices.Collect(maps.Values(l.entries))
	slices.SortFunc(out, func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// UsageOf returns a copy of a namespace's usage.
func (l *Allocations) UsageOf(namespace string) Usage {
	if u := l.usage[namespace]; u != nil {
		c := *u
		c.PerPool, c.byPort, c.moved = maps.Clone(u.PerPool), nil, movedUsage{}
		return c
	}
	return Usage{}
}

// Set records the allocation e, replacing any entry with the same name. An entry is the in-memory form of an
// Address object. Set only updates the indexes and usage counters from which later allocations are decided,
// and does not check for conflicts.
func (l *Allocations) Set(e Entry) {
	if old, ok := l.entries[e.Name]; ok {
		if old.Key() == e.Key() {
			l.count(old, -1)
		} else {
			l.Delete(e.Name)
		}
	}
	if _, ok := l.entries[e.Name]; !ok {
		was := l.isHeld(e.Address)
		if w := e.Key(); e.ByPort() {
			l.byPort[w] = e.Name
			l.portEntries[e.Address]++
		} else {
			l.byAddress[e.Address] = e.Name
		}
		if p, i, a := l.poolAt(e.Address); !was && p != nil && i >= 0 {
			a.markUsed(e.Address)
		}
	}
	for _, h := range e.Holders {
		l.suspects.Insert(h.Settings.Replaces...)
	}
	l.entries[e.Name] = e
	l.count(e, 1)
	l.updateSpare(e.Address)
}

// Delete removes the entry of the named Address object from the in-memory indexes and usage counters. Its IP
// address can be allocated again unless another entry or a reservation still has it.
func (l *Allocations) Delete(name string) {
	e, ok := l.entries[name]
	if !ok {
		return
	}
	l.count(e, -1)
	delete(l.entries, name)
	if w := e.Key(); e.ByPort() {
		if l.byPort[w] == name {
			delete(l.byPort, w)
		}
		l.portEntries[e.Address]--
		if l.portEntries[e.Address] == 0 {
			delete(l.portEntries, e.Address)
		}
	} else if l.byAddress[e.Address] == name {
		delete(l.byAddress, e.Address)
	}
	if p, i, a := l.poolAt(e.Address); !l.isHeld(e.Address) && p != nil && i >= 0 {
		a.markFree(e.Address)
		l.offer(e.Address)
	}
	l.updateSpare(e.Address)
}

// offer returns an address to the search for free ones, unless it is held or reserved.
func (l *Allocations) offer(address netip.Addr) {
	if p, i, a := l.poolAt(address); p != nil && i >= 0 && !l.isHeld(address) && !l.isReserved(address) {
		a.revisit(i, address)
	}
}

// isHeld reports whether an Address object exists for the IP address a or for any of its ports.
func (l *Allocations) isHeld(a netip.Addr) bool {
	_, whole := l.byAddress[a]
	return whole || l.portEntries[a] > 0
}

// updateIndex adds name to index[key] if sign is 1, and removes it if sign is -1.
func updateIndex[K comparable](index map[K]map[string]struct{}, key K, name string, sign int) {
	switch names := index[key]; {
	case sign > 0 && names == nil:
		index[key] = map[string]struct{}{name: {}}
	case sign > 0:
		names[name] = struct{}{}
	default:
		delete(names, name)
		if len(names) == 0 {
			delete(index, key)
		}
	}
}

// count adds e to the pool and namespace counters if sign is 1, and removes it if sign is -1. Quotas are
// checked against the namespace counters. An address that several LoadBalancers of one namespace share counts
// once. count also updates the indexes by holder and by sharing key.
func (l *Allocations) count(e Entry, sign int) {
	l.indexPublic(e, sign)
	if p := l.pools[e.Pool]; p != nil {
		p.tally(e, int64(sign))
	}
	seen := map[string]bool{}
	for _, h := range e.Holders {
		wasServed, hadPorts := l.holderUsage(h.Ref)
		updateIndex(l.byHolder, h.Ref, e.Name, sign)
		if key := h.Settings.SharingKey; key != "" {
			updateIndex(l.byKey, sharingGroup{h.Namespace, key}, e.Name, sign)
		}
		u := l.usage[h.Namespace]
		if u == nil {
			u = &Usage{PerPool: map[string]int{}, byPort: map[netip.Addr]portCounts{}, moved: movedUsage{perPool: map[string]int{}}}
			l.usage[h.Namespace] = u
		}
		isServed, hasPorts := l.holderUsage(h.Ref)
		u.LoadBalancers += isServed - wasServed
		u.Ports += hasPorts - hadPorts
		perPool, first := u.PerPool, !seen[h.Namespace]
		if e.Phase == Moved {
			perPool = u.moved.perPool
			u.moved.ports += sign * len(h.Ports)
		}
		seen[h.Namespace] = true
		if !first {
			continue
		}
		u.countAddress(e, sign)
		if e.Phase == Moved {
			u.moved.entries += sign
		}
		perPool[e.Pool] += sign
		if perPool[e.Pool] == 0 {
			delete(perPool, e.Pool)
		}
	}
	for _, h := range e.Holders {
		if u := l.usage[h.Namespace]; u != nil && len(u.PerPool) == 0 && u.moved.entries == 0 {
			delete(l.usage, h.Namespace)
		}
	}
}

// countAddress adds the IP address of e to the usage if sign is 1, and subtracts it if sign is -1.
// An address with individually allocated ports counts once, and counts as releasing only if all of
// those ports are being released.
func (u *Usage) countAddress(e Entry, sign int) {
	delta := portCounts{all: sign}
	switch e.Phase {
	case Releasing:
		delta.releasing = sign
	case Moved:
		delta = portCounts{moved: sign}
	}
	switch {
	case e.IsHostPort():
		return
	case !e.ByPort():
		u.Addresses += delta.all
		u.Releasing += delta.releasing
		u.moved.addresses += delta.moved
		return
	}
	was := u.byPort[e.Address]
	is := portCounts{was.all + delta.all, was.releasing + delta.releasing, was.moved + delta.moved}
	if is == (portCounts{}) {
		delete(u.byPort, e.Address)
	} else {
		u.byPort[e.Address] = is
	}
	u.Addresses += min(is.all, 1) - min(was.all, 1)
	u.Releasing += is.onlyReleasing() - was.onlyReleasing()
	u.moved.addresses += is.onlyMoved() - was.onlyMoved()
}

func (p portCounts) onlyMoved() int {
	if p.all > 0 {
		return 0
	}
	return min(p.moved, 1)
}

func (p portCounts) onlyReleasing() int {
	if p.all > 0 && p.all == p.releasing {
		return 1
	}
	return 0
}

// holderUsage returns how much LoadBalancer r contributes to Usage.LoadBalancers (0 or 1) and
// Usage.Ports.
func (l *Allocations) holderUsage(r Ref) (served, ports int) {
	var allocated []Entry
	for name := range l.byHolder[r] {
		if e := l.entries[name]; e.Phase == Allocated {
			allocated = append(allocated, e)
		}
	}
	if len(allocated) == 0 {
		return 0, 0
	}
	return 1, len(portsOf(r, allocated))
}

// usageOf is like UsageOf but does not copy. The caller must not modify the result.
func (l *Allocations) usageOf(namespace string) *Usage {
	if u := l.usage[namespace]; u != nil {
		return u
	}
	return &Usage{}
}

// tally updates the pool's usage counters for one allocation. sign is 1 when e is added, and -1 when it is removed.
func (p *poolState) tally(e Entry, sign int64) {
	p.servedBy[e.ProxyPool] += int(sign)
	if !p.contains(e) {
		p.outOfRange += sign
	}
	if n := (addressPort{e.Address, e.Port.Number}); e.ByPort() {
		p.portNumbers[n] += int(sign)
		if p.portNumbers[n] == 0 {
			delete(p.portNumbers, n)
		}
	}
	if f := (familyPort{FamilyOf(e.Address), e.Port}); e.ByPort() && !e.IsHostPort() && p.contains(e) && !p.v4.skips(e.Address) {
		p.addressesPerPort[f] += int(sign)
		if p.addressesPerPort[f] == 0 {
			delete(p.addressesPerPort, f)
		}
	}
	switch e.Phase {
	case Allocated:
		p.allocated += sign
	default:
		p.releasing += sign
	}
}

// contains reports whether e is within the pool's address ranges or host port range. A pool that uses
// IPAM has no ranges for e to be outside of.
func (p *poolState) contains(e Entry) bool {
	if p.UsesIPAM() {
		return true
	}
	if e.IsHostPort() {
		return p.Hosts == e.ProxyPool && p.HostPorts.Contains(e.Port.Number)
	}
	return p.allocator(e.Address).index(e.Address) >= 0
}
