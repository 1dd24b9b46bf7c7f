package relay

import (
	"errors"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// A host that is missing from the ring may be alive: it may have paused, or this host may be the one that
// was cut off. The first segments after such a split can arrive before the first heartbeat. So while the ring
// is incomplete, the host drops its own resets of each unknown connection for a moment. The client repeats
// the segment, which is then either relayed or reset.
//
//	chain resets {
//	    type filter hook postrouting priority 300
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
	// afterSourceNAT is a hook priority at which replies have the load balancer's address again.
	afterSourceNAT = 300

	// minResetDelay ends just before a client's third retransmission.
	minResetDelay = 1200 * time.Millisecond
	// resetMemory is longer than the interval of TCP keepalive probes.
	resetMemory = 5 * time.Minute
	// maxDelayedResets limits the memory of the sets. Further connections are reset at once.
	maxDelayedResets = 1 << 18
)

// addResetSets adds the sets of the connections whose reset is or was delayed.
func (r *Ring) addResetSets() error {
	connection := nftables.MustConcatSetType(r.set.KeyType, nftables.TypeInetService, nftables.TypeInetService)
	var errs []error
	for _, name := range []string{delayedSet, beforeSet} {
		errs = append(errs, r.conn.AddSet(&nftables.Set{
			Table:      r.table,
			Name:       name,
			KeyType:    connection,
			Dynamic:    true,
			HasTimeout: true,
			Size:       maxDelayedResets,
		}, nil))
	}
	return errors.Join(errs...)
}

// resetRules returns the rules that delay resets.
func (r *Ring) resetRules(delay time.Duration) [][]expr.Any {
	const assured = 1 << 2
	o := r.offsets()
	isKnown := []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATUS, Register: 1},
		mask(binaryutil.NativeEndian.PutUint32(assured)),
		compare(expr.CmpOpNeq, 0, 0, 0, 0),
	}

	portRegister := unix.NFT_REG32_00 + o.addressLen/4
	loadConnection := []expr.Any{
		load(expr.PayloadBaseNetworkHeader, o.destination, o.addressLen),
		&expr.Payload{DestRegister: portRegister, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
		&expr.Payload{DestRegister: portRegister + 1, Base: expr.PayloadBaseTransportHeader, Offset: 0, Len: 2},
	}
	isReset := slices.Concat(tcpFlags(flagRST|flagACK, flagRST), r.isRelayed(o.source))
	add := func(set string, timeout time.Duration) []expr.Any {
		dynset := &expr.Dynset{SrcRegKey: 1, SetName: set, Operation: unix.NFT_DYNSET_OP_ADD, Timeout: timeout}
		return slices.Concat(loadConnection, []expr.Any{dynset})
	}
	isFirst := []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: beforeSet, Invert: true}}
	dropDelayed := []expr.Any{&expr.Lookup{SourceRegister: 1, SetName: delayedSet}, &expr.Verdict{Kind: expr.VerdictDrop}}

	return [][]expr.Any{
		append(isKnown, &expr.Verdict{Kind: expr.VerdictAccept}),
		slices.Concat(isReset, loadConnection, isFirst, add(beforeSet, resetMemory), add(delayedSet, max(delay, minResetDelay))),
		slices.Concat(isReset, loadConnection, dropDelayed),
	}
}
