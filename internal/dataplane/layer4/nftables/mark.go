package nftables

import "fairlead.dev/fairlead/internal/netfilter"

// mark is a conntrack mark (ct mark). It identifies a connection as Fairlead's, and holds flags and
// the ID of the slot table (the map from client hash to target) that routed the connection:
//
//	bits 31-24  markBase
//	bit  23     markTerminated
//	bit  22     markClientReset
//	bit  21     markPreserveSource
//	bit  20     markHashClientIP
//	bit  19     markDelegated
//	bit  18     markTargetFailed
//	bits 17-0   slot table ID
//
// Marks stored in nftables maps omit the per-connection bits in markState.
type mark uint32

const (
	markBase mark = netfilter.ConntrackMarkMain
	markMask mark = netfilter.ConntrackMarkMask
	// markTerminated makes the nftables rules answer the next packet from the client or the target
	// with a reset.
	markTerminated mark = 1 << 23
	// markClientReset means that a reset has been sent to the client, or that the client has
	// started a new connection from the same port.
	markClientReset mark = 1 << 22
	// markPreserveSource disables masquerading, so that the target sees the client's address.
	markPreserveSource mark = 1 << 21
	// markHashClientIP selects the target by the client's address only, without its port.
	markHashClientIP mark = 1 << 20
	// markHashFlow is the absence of markHashClientIP.
	markHashFlow mark = 0
	// markDelegated means that the target is a node port on this host, so kube-proxy performs the
	// DNAT.
	markDelegated mark = netfilter.ConntrackMarkDelegated
	// markTargetFailed means that the target is unhealthy, removed or draining. The connection continues,
	// but a new one from the same port must not use its entry.
	markTargetFailed mark = 1 << 18
	// markState covers the flags that are set on individual connections.
	markState = markTerminated | markClientReset | markDelegated | markTargetFailed
	// markIDs is the exclusive upper bound of the ID in the low bits of a mark. The ID identifies the
	// hash table that chose the connection's target.
	markIDs mark = 1 << 18
)

// withoutState returns m without the flags that are set on individual connections.
func (m mark) withoutState() mark { return m &^ markState }

func (m mark) isFairlead() bool { return m&markMask == markBase }

func (m mark) isTerminated() bool { return m&markTerminated != 0 }

// isReused reports whether reusedPortChain has dropped a SYN for this entry.
func (m mark) isReused() bool { return m&markTargetFailed != 0 && m&markClientReset != 0 }

// markAllocator allocates conntrack marks. It cycles through all IDs before reusing one, because
// old connections may still carry a freed mark.
type markAllocator struct {
	used map[mark]bool
	next mark
}

func newMarkAllocator() *markAllocator { return &markAllocator{used: map[mark]bool{}, next: 1} }

// allocate returns an unused mark with the given flag bits, or 0 if none is available. Each slot table needs
// one, by which conntrack scans later recognize its connections.
func (m *markAllocator) allocate(bits mark) mark {
	for range markIDs {
		id := m.next
		m.next++
		if m.next == markIDs {
			m.next = 1
		}
		if !m.used[id] {
			m.used[id] = true
			return markBase | bits | id
		}
	}
	return 0
}

// claim records that mark k is already in use.
func (m *markAllocator) claim(k mark) {
	id := k % markIDs
	m.used[id] = true
	if id >= m.next {
		m.next = max((id+1)%markIDs, 1)
	}
}

func (m *markAllocator) free(k mark) { delete(m.used, k%markIDs) }
