package relay

import (
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// A host that is missing from the ring may be alive: it may have paused, or this host may be the one that
// was cut off. The first segments after such a split can arrive before the first heartbeat. So while the ring
// is incomplete, the host drops its own resets of each unknown connection for a moment. The client repeats
// the segment, which is then either relayed or reset.
//
//	chain resets {
//	    type filter hook postrouting
//	    ct status assured accept
//	    tcp flags rst ip saddr @addresses CONNECTION != @reset_before add @reset_before add @reset_delayed
//	    tcp flags rst ip saddr @addresses CONNECTION @reset_delayed drop
//	}
//
// Only the reset for an unknown connection lacks the ACK flag (RFC 9293, section 3.10.7.1).
const (
	resetsChain = "resets"
	delayedSet  = "reset_delayed"
	beforeSet   = "reset_before"

	// minResetDelay ends just before a client's third retransmission.
	minResetDelay = 1200 * time.Millisecond
	// resetMemory is longer than the interval of TCP keepalive probes.
	resetMemory = 5 * time.Minute
	// maxDelayedResets limits the memory of the sets. Further connections are reset at once.
	maxDelayedResets = 1 << 18
)

// resetSet describes a set of the connections whose reset is or was delayed.
func (r *Ring) resetSet(name string) *nft.Set {
	return &nft.Set{
		Name:         name,
		KeyType:      nft.Concat(r.ip.AddressType, nft.TypePort, nft.TypePort),
		KeyLen:       r.ip.AddressLen + 8,
		RuleTimeouts: true,
		Size:         maxDelayedResets,
	}
}

// resetRules returns the rules that drop this host's resets of an unknown connection, from the first one
// until delay has passed. The comment at the top of this file explains why.
func (r *Ring) resetRules(delay time.Duration) []nft.Rule {
	before, delayed := r.resetSet(beforeSet), r.resetSet(delayedSet)
	connection := nft.Key(r.ip.Destination(), nft.DestinationPort(), nft.SourcePort())
	isReset := nft.Join(nft.TCPFlagsAre(nft.RST|nft.ACK, nft.RST), r.ip.Source().In(r.set))
	startDelay := nft.Join(before.RecordOnce(connection, resetMemory), delayed.RecordOnce(connection, max(delay, minResetDelay)))

	return []nft.Rule{
		nft.Join(nft.HasStatus(nft.StatusAssured), nft.Accept()),
		nft.Join(isReset, connection.NotIn(before), startDelay),
		nft.Join(isReset, connection.In(delayed), nft.Drop()),
	}
}
