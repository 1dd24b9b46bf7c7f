package nftables

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
)

// sourceList is an immutable list of allowed client ranges. Ports with the same ranges share one,
// so the table grows with the sum of ports and ranges instead of their product.
type sourceList struct {
	id uint32
	sourceRanges
	// users counts the routes in the kernel that refer to the list.
	users     int
	installed bool
}

// sourceRanges is the comparable content of a sourceList.
type sourceRanges struct {
	family *family
	// bounds holds the first and last address of each range, in ascending order.
	bounds string
}

// sourceListKey identifies a sourceList in the kernel.
type sourceListKey struct {
	family *family
	id     uint32
}

// sourceLists holds the lists that are in the kernel or about to be added.
type sourceLists struct {
	byKey    map[sourceListKey]*sourceList
	byRanges map[sourceRanges]*sourceList
	// added holds the lists that were created or read since the last commit. They may be unused.
	added  []*sourceList
	nextID uint32
	// The ports of a LoadBalancer are planned in sequence, so remember the last conversion.
	lastPrefixes []netip.Prefix
	lastRanges   sourceRanges
}

// newSourceLists rebuilds the lists of allowed client ranges from the kernel's table, and counts the ports that use
// each.
func newSourceLists(r *kernelState) *sourceLists {
	all := &sourceLists{byKey: map[sourceListKey]*sourceList{}, byRanges: map[sourceRanges]*sourceList{}, nextID: 1}
	for k, ranges := range r.sources {
		slices.Sort(ranges)
		all.add(k.id, sourceRanges{k.family, strings.Join(ranges, "")}).installed = true
	}
	for _, s := range r.sockets {
		if k := s.sources; k.family != nil {
			if all.byKey[k] == nil {
				all.add(k.id, sourceRanges{family: k.family})
			}
			all.byKey[k].users++
		}
	}
	return all
}

func (all *sourceLists) add(id uint32, ranges sourceRanges) *sourceList {
	l := &sourceList{id: id, sourceRanges: ranges}
	all.byKey[l.key()], all.byRanges[ranges], all.added = l, l, append(all.added, l)
	return l
}

// ensure returns the list for the prefixes of family f, and creates it if necessary.
func (all *sourceLists) ensure(f *family, prefixes []netip.Prefix) *sourceList {
	if all.lastRanges.family != f || !slices.Equal(all.lastPrefixes, prefixes) {
		all.lastPrefixes, all.lastRanges = prefixes, sourceRangesOf(f, prefixes)
	}
	if l := all.byRanges[all.lastRanges]; l != nil {
		return l
	}
	for all.byKey[sourceListKey{f, all.nextID}] != nil {
		all.nextID++
	}
	return all.add(all.nextID, all.lastRanges)
}

// sourceRangesOf converts a frontend's allowed client prefixes to the sorted ranges of an nftables set. It skips
// prefixes of another IP family, and those that another prefix contains, so that no ranges overlap.
func sourceRangesOf(f *family, prefixes []netip.Prefix) sourceRanges {
	var matching []netip.Prefix
	for _, p := range prefixes {
		if p.IsValid() && p.Addr().BitLen() == 8*int(f.AddressLen) {
			matching = append(matching, p.Masked())
		}
	}
	slices.SortFunc(matching, netip.Prefix.Compare)
	var bounds []byte
	var previous netip.Prefix
	for _, p := range matching {
		if previous.Contains(p.Addr()) {
			continue
		}
		last := p.Addr().AsSlice()
		for i := p.Bits(); i < p.Addr().BitLen(); i++ {
			last[i/8] |= 0x80 >> (i % 8)
		}
		bounds, previous = append(append(bounds, p.Addr().AsSlice()...), last...), p
	}
	return sourceRanges{f, string(bounds)}
}

// key returns the zero value if l is nil.
func (l *sourceList) key() sourceListKey {
	if l == nil {
		return sourceListKey{}
	}
	return sourceListKey{l.family, l.id}
}

// pending returns how committing the sockets changes the number of users of each affected list,
// and one socket that needs each list.
func (all *sourceLists) pending(sockets map[*socket]struct{}) (map[*sourceList]int, map[*sourceList]*socket) {
	deltas, owners := map[*sourceList]int{}, map[*sourceList]*socket{}
	for _, l := range all.added {
		deltas[l] = 0
	}
	for s := range sockets {
		if s.have != nil {
			deltas[s.have.sources]--
		}
		if s.want != nil {
			deltas[s.want.sources]++
			owners[s.want.sources] = s
		}
	}
	delete(deltas, nil)
	return deltas, owners
}

// appendDiff adds to c the client ranges of each list that gains its first port when sockets are committed, and
// deletes those of each list that loses its last.
func (all *sourceLists) appendDiff(c *change, sockets map[*socket]struct{}) {
	deltas, owners := all.pending(sockets)
	for l, delta := range deltas {
		if used := l.users+delta > 0; used == l.installed {
			continue
		}
		update := c.addRange
		if l.installed {
			update = c.deleteRange
		}
		id, n := binary.BigEndian.AppendUint32(nil, l.id), int(l.family.AddressLen)
		for r := range slices.Chunk([]byte(l.bounds), 2*n) {
			update(l.family.sources, owner{socket: owners[l]}, slices.Concat(id, r[:n]), slices.Concat(id, r[n:]))
		}
	}
}

// markCommitted updates how many ports use each list after a transaction, and forgets the unused lists. It compares
// the old and new routes of sockets, so it must run before their have fields are updated.
func (all *sourceLists) markCommitted(sockets map[*socket]struct{}) {
	deltas, _ := all.pending(sockets)
	for l, delta := range deltas {
		l.users += delta
		l.installed = l.users > 0
		if !l.installed {
			delete(all.byKey, l.key())
			if all.byRanges[l.sourceRanges] == l {
				delete(all.byRanges, l.sourceRanges)
			}
		}
	}
	all.added = nil
}
