package ipam

import (
	"cmp"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// MaxReplacements is how many foreign addresses a LoadBalancer can give up in one IP family. A host that
// answers for every address would otherwise move it through the whole pool.
const MaxReplacements = 8

// search says how a chooser treats suspect addresses, which are those that a LoadBalancer has given up.
type search int

const (
	// forUnsuspected picks no suspect address, but can share, reclaim or request one.
	forUnsuspected search = iota
	// forAny also picks suspect addresses, so that forged ARP replies cannot exhaust a pool.
	forAny
	// forReplacement does not use a suspect address in any way.
	forReplacement
)

// avoids reports whether the current search must not pick an address.
func (c *chooser) avoids(a netip.Addr) bool {
	return c.search != forAny && c.suspects.Has(a) || slices.Contains(c.Foreign, a)
}

// allocateNew allocates a free address. It first avoids suspects, the addresses that a LoadBalancer had to replace
// because another host seemed to use them. It picks a suspect only if no pool has another address.
func (c *chooser) allocateNew() ([]Step, *diagnostic.Problem) {
	wanted := len(c.wants)
	steps, problem := c.allocateLowest()
	if len(steps) > 0 || len(c.wants) > wanted || len(c.suspects) == 0 || c.search == forReplacement {
		return steps, problem
	}

	c.search = forAny
	defer func() { c.search = forUnsuspected }()
	return c.allocateLowest()
}

// lowestSuspect returns the lowest usable suspect in the allocator's ranges. A suspect is an address that a
// LoadBalancer gave up because another host answered for it. Suspects are the last resort, so that forged ARP
// replies cannot exhaust a pool.
func (c *chooser) lowestSuspect(a *rangeAllocator, usable func(netip.Addr) bool) (lowest netip.Addr, found bool) {
	for at := range c.suspects {
		if a.index(at) >= 0 && !a.skips(at) && usable(at) {
			lowest = minAddr(cmp.Or(lowest, at), at)
		}
	}
	return lowest, lowest.IsValid()
}

// replacedAddresses returns the addresses that the LoadBalancer gave up for the given ones, in order.
func (c *chooser) replacedAddresses(allocated []Entry) (replaced []netip.Addr) {
	for _, e := range allocated {
		h, _ := e.Holder(c.Ref)
		replaced = append(replaced, h.Settings.Replaces...)
	}
	slices.SortFunc(replaced, netip.Addr.Compare)
	return slices.Compact(replaced)
}

// shouldReplace reports whether the LoadBalancer should get a new address because another host on the network
// already answers for kept, one of its allocations in an IP family. It never gives up an address that clients
// already use, and stops after MaxReplacements.
func (c *chooser) shouldReplace(kept Entry, allocated []Entry) bool {
	switch {
	case !slices.Contains(c.Foreign, kept.Address), slices.Contains(c.Published, kept.Address):
		return false
	case kept.IsHostPort(), c.UsesIPAM(kept.Pool): // An IPAM provider would supply the same address again.
		return false
	}
	return len(c.replacedAddresses(allocated)) < MaxReplacements
}

// replace allocates an address in place of old, for which another host on the network answers. The new entries
// record the replacement, so that the next manager completes and counts it.
func (c *chooser) replace(old Entry, allocated []Entry) ([]Step, *diagnostic.Problem) {
	if c.releasable(allocated) == nil {
		return nil, diagnostic.Problemf(clusterv1.ReasonDuplicateAddress,
			"Another host answers for %s, which cannot be replaced during a migration or restore.", old.Address)
	}

	// A tenant at its quota needs a working address too. old counts again until it is released.
	freed := 0
	if !old.ByPort() && len(old.Holders) == 1 {
		freed = 1
	}

	c.search = forReplacement
	c.addUsage(old.Pool, usageDelta{-freed, -freed})
	steps, problem := c.allocateAny()
	c.addUsage(old.Pool, usageDelta{freed, freed})
	c.search = forUnsuspected
	if len(steps) == 0 {
		return nil, diagnostic.Problemf(clusterv1.ReasonDuplicateAddress, "Another host answers for %s. %s", old.Address, problem.Message)
	}

	replaced := append(c.replacedAddresses(allocated), old.Address)
	for i := range steps {
		holders := slices.Clone(steps[i].Entry.Holders)
		at := slices.IndexFunc(holders, func(h Holder) bool { return h.Ref == c.Ref })
		holders[at].Settings.Replaces = replaced
		steps[i].Entry.Holders = holders
		if steps[i].Action == Keep {
			steps[i].Action = Update
		}
	}
	return steps, nil
}
