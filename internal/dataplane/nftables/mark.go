package nftables

// A connection's mark (ct mark) says that it is ours, which spread chose its member, and what to do with it:
//
//	 31       24  23   22    21     20      19      18       0
//	┌───────────┬────┬─────┬──────┬────┬───────────┬──────────┐
//	│   0x1b    │cut │told │ keep │ ip │ delegated │ spread   │
//	└───────────┴────┴─────┴──────┴────┴───────────┴──────────┘
//
// The maps are keyed by the mark without the bits of markState.
type mark uint32

const (
	markBase mark = 0x1b000000
	markMask mark = 0xff000000
	// markCut: the connection has been ended; each side is reset at its next packet.
	markCut mark = 1 << 23
	// markTold: the client's end of it has been told.
	markTold mark = 1 << 22
	// markKeep: members see the client's address.
	markKeep mark = 1 << 21
	// markIP: the client's address alone chooses the member.
	markIP mark = 1 << 20
	// markDelegated: the target is a port of this host, and kube-proxy translated the connection.
	markDelegated mark = 1 << 19
	// markState covers the bits that differ between connections of one spread.
	markState = markCut | markTold | markDelegated
	// markIDs bounds the ids of spreads.
	markIDs mark = 1 << 19
)

// spread is the mark of the spread that chose the connection's member.
func (m mark) spread() mark { return m &^ markState }

func (m mark) ours() bool { return m&markMask == markBase }

func (m mark) cut() bool { return m&markCut != 0 }

// marks hands out marks for spreads. What was freed last is used last: connections may still have it.
type marks struct {
	used map[mark]bool
	next mark
}

func newMarks() *marks { return &marks{used: map[mark]bool{}, next: 1} }

// take makes a mark with these bits; 0 if all are used.
func (m *marks) take(bits mark) mark {
	for range markIDs {
		id := m.next
		if m.next++; m.next == markIDs {
			m.next = 1
		}
		if !m.used[id] {
			m.used[id] = true
			return markBase | bits | id
		}
	}
	return 0
}

// claim says that a mark is in use.
func (m *marks) claim(k mark) {
	id := k % markIDs
	m.used[id] = true
	if id >= m.next {
		m.next = max((id+1)%markIDs, 1)
	}
}

func (m *marks) free(k mark) { delete(m.used, k%markIDs) }
