package membership

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/verdict"
)

const (
	// hubLead is how long a peer must have had the hub while this proxy has lost it. Proxies renew their Leases
	// at different times, so a peer notices an outage of the hub itself up to two seconds later.
	hubLead = 5 * time.Second
	// sharedOutageGrace is added after an outage that the peer has had too, because proxies reconnect at
	// different times.
	sharedOutageGrace = 10 * time.Second
	// reconnectGrace is how long a proxy that has kept its addresses across a restart may take to reach the hub.
	reconnectGrace = 10 * time.Second
)

// ClaimKind is what a peer says about this proxy.
type ClaimKind int

const (
	// NoClaim means that no peer contradicts this proxy's configuration.
	NoClaim ClaimKind = iota
	// ClaimFenced means that the hub has taken this proxy out of service.
	ClaimFenced
	// ClaimOutdated means that the hub has a newer configuration with other addresses.
	ClaimOutdated
	// ClaimHasHub means that the peer follows the hub, which this proxy has lost.
	ClaimHasHub
)

// Reaction is how this proxy treats a claim.
type Reaction int

const (
	// Pending means that the claim is too recent to follow or to report.
	Pending Reaction = iota
	// Followed means that this proxy gives up its addresses, because it cannot ask the hub.
	Followed
	// Ignored means that the claim persists although the hub does not support it.
	Ignored
)

// Claim is a peer's statement that would make this proxy give up its addresses. Peers are not
// trusted, so a claim only stands in for an unreachable hub. It ends with the peer that makes it.
type Claim struct {
	Kind     ClaimKind
	Peer     string
	Reaction Reaction
}

// lag tracks how long this proxy's configuration has been behind that of a peer.
type lag struct {
	// ticks is 0 unless this proxy is behind.
	ticks int
	// peer is the name of the peer that is ahead.
	peer string
	// target is that peer's version when the lag began.
	target Version
	// difference is the XOR of this proxy's digest and the peer's when the lag began.
	difference uint64
}

// Claim returns the most severe claim as of the last Tick, or the zero value.
func (g *Group) Claim() Claim { return g.claim }

// IsFencedOrOutdated reports whether a peer made one of those claims in the last Tick, however recently.
func (g *Group) IsFencedOrOutdated() bool { return g.fenceTicks > 0 || g.lag.ticks > 0 }

// HasConfirmingPeer reports whether, as of the last Tick, all live peers have had time to answer, and one that is
// in service accepts this proxy as its peer. Unless IsFencedOrOutdated is true, that stands in for the hub after a
// reboot. The peer may have rebooted too.
func (g *Group) HasConfirmingPeer() bool { return g.hasConfirmingPeer }

func (p *peer) confirms() bool { return p.isHeard() && p.last.Status != Stopped && !p.last.Fenced }

// recordFence stores whether a heartbeat says that this proxy is fenced, and the version of the peer's
// configuration. It keeps the highest version, because a peer that has just restarted repeats its claim
// without one.
func (p *peer) recordFence(h heartbeat) {
	switch {
	case !h.Fenced:
		p.fencedUsAt = nil
	case p.fencedUsAt == nil || p.fencedUsAt.before(h.Version):
		p.fencedUsAt = &h.Version
	}
}

// updateClaim decides, once per tick, whether this proxy gives up its addresses because of a peer's claim:
// that this proxy is fenced, that its configuration is outdated, or that only the peer reaches the hub.
// Claims keep a proxy that is cut off from the hub from announcing addresses that may have been reallocated.
// The result is stored in g.claim.
func (g *Group) updateClaim(local Local) {
	g.updateLag(local)
	g.hasConfirmingPeer = g.discovered && slices.ContainsFunc(g.peers, (*peer).confirms)

	accuser := g.peerThatFences(local)
	switch {
	case accuser == nil:
		g.fenceTicks = 0
	case g.self.Status == Starting:
		g.fenceTicks = g.ticks(staleAfter) + 1 // A starting proxy has no traffic to lose.
	default:
		g.fenceTicks++
	}

	// A recent fence must not hide a lag that already counts.
	onlyLagIsDue := g.lag.ticks > g.ticks(staleAfter) && g.fenceTicks <= g.ticks(staleAfter)
	switch {
	case local.Status == Stopped:
		g.claim = Claim{}
	case accuser != nil && !onlyLagIsDue:
		g.claim = Claim{Kind: ClaimFenced, Peer: accuser.Name, Reaction: g.evaluateFence(local)}
	case g.lag.ticks > 0:
		g.claim = Claim{Kind: ClaimOutdated, Peer: g.lag.peer, Reaction: g.evaluateLag(local)}
	default:
		g.claim = Claim{}
	}

	g.successor = g.peerWithHub(local)
	if g.successor != nil && g.claim.Reaction != Followed && local.Status != Stopped {
		g.claim = Claim{Kind: ClaimHasHub, Peer: g.successor.Name, Reaction: Followed}
	}
}

// HasSuccessor reports whether this proxy has lost the hub, and a peer has kept it.
func (g *Group) HasSuccessor() bool { return g.successor != nil }

// contact returns the state of this proxy's contact with the hub. After a start from the checkpoint, that is
// Unconfirmed, and the proxy cannot know which changes it has missed. contact then returns Late for up to
// reconnectGrace if a peer says that the proxy was current before the restart, and otherwise Expired.
func (g *Group) contact(local Local) verdict.Contact {
	if g.self.Status == Starting {
		g.wasCurrent = slices.ContainsFunc(g.peers, func(p *peer) bool {
			return p.isHeard() && p.last.RecipientIsMember && !p.last.hasFlag(flagRecipientIsStale)
		})
	}

	switch {
	case local.Contact != verdict.Unconfirmed:
		return local.Contact
	case g.wasCurrent && g.age <= g.ticks(reconnectGrace):
		return verdict.Late
	default:
		return verdict.Expired
	}
}

// peerWithHub returns a peer that should get this proxy's addresses because it still reaches the hub and this
// proxy does not, or nil. The peer must have been ahead for hubLead, or for longer if it shared the outage,
// so that an outage of the hub itself moves no address. If this proxy's contact has expired and the peer had
// no outage, there is no wait. The result lasts until this proxy reaches the hub, or the peer is gone.
//
// It updates each peer's hubLead, so call it once per tick.
func (g *Group) peerWithHub(local Local) (successor *peer) {
	contact := g.contact(local)
	needed := g.ticks(hubLead)
	for _, p := range g.peers {
		hasHub := p.isHeard() && p.last.hasFlag(flagHasHub)
		switch {
		case contact < verdict.Lost || p.Fenced || p.silentTicks > g.ticks(missingAfter):
			p.hubLead = 0
		case p.hubLead >= needed:
		case hasHub && contact == verdict.Expired && !p.sharedOutage:
			p.hubLead = needed
		case hasHub:
			p.hubLead++
		case p.isHeard():
			p.hubLead = max(p.hubLead-1, -g.ticks(sharedOutageGrace))
		}
		p.sharedOutage = contact >= verdict.Lost && (p.sharedOutage || p.hubLead < 0)

		if p.hubLead >= needed {
			successor = p
		}
	}
	return successor
}

// evaluateFence decides how to treat a peer's claim that this proxy is fenced. The hub gets staleAfter to
// refute the claim. If it does not, the proxy follows the claim.
func (g *Group) evaluateFence(local Local) Reaction {
	switch {
	case g.fenceTicks <= g.ticks(staleAfter):
		return Pending
	case local.HubReachable:
		return Ignored
	default:
		return Followed
	}
}

// evaluateLag decides how to treat a peer that has a newer configuration with other addresses. The proxy
// gives up its addresses after staleAfter if it cannot reach the hub. Otherwise it only reports the lag,
// after missingAfter.
func (g *Group) evaluateLag(local Local) Reaction {
	switch {
	case !local.HubReachable && g.lag.ticks > g.ticks(staleAfter):
		return Followed
	case g.lag.ticks > g.ticks(missingAfter): // A busy proxy can lag for some seconds.
		return Ignored
	default:
		return Pending
	}
}

// peerThatFences returns the first peer that says that this proxy is fenced, or nil. A claim remains valid
// while its peer restarts. It does not count if this proxy has a newer configuration, or if a peer with a
// newer one does not make the claim.
func (g *Group) peerThatFences(local Local) *peer {
	for _, p := range g.peers {
		if p.fencedUsAt == nil || p.Fenced || p.silentTicks > g.ticks(missingAfter) {
			continue
		}

		knowsBetter := func(other *peer) bool {
			return other.isHeard() && !other.last.Fenced && p.fencedUsAt.before(other.last.Version)
		}
		if !p.fencedUsAt.before(local.Version) && !slices.ContainsFunc(g.peers, knowsBetter) {
			return p
		}
	}
	return nil
}

// updateLag counts the ticks for which a peer has had a newer configuration with other addresses. If the
// addresses still differ in the same way after this proxy has reached the peer's version, the lag was not the
// cause, and that difference is ignored from then on.
func (g *Group) updateLag(local Local) {
	caughtUp := g.lag.ticks > 0 && !local.Version.before(g.lag.target)
	if caughtUp {
		stillDiffers := func(p *peer) bool { return p.isHeard() && p.last.Digest^local.Digest == g.lag.difference }
		if slices.ContainsFunc(g.peers, stillDiffers) {
			g.harmlessDifference = g.lag.difference
		}
		g.lag = lag{}
	}

	ahead := g.peerAhead(local)
	if ahead == nil {
		g.lag = lag{}
		return
	}

	if g.lag.ticks == 0 && g.self.Status == Starting {
		g.lag.ticks = g.ticks(staleAfter) // An outdated checkpoint is stale at once.
	}
	g.lag.ticks++

	// A target must not outlive the claim that it came from, because it may be unreachable.
	if ahead.Name != g.lag.peer || ahead.last.Version.before(g.lag.target) {
		g.lag.peer = ahead.Name
		g.lag.target = ahead.last.Version
		g.lag.difference = ahead.last.Digest ^ local.Digest
	}
}

// peerAhead returns the first peer that has a newer configuration with other addresses, or nil. That is the
// evidence that this proxy has missed changes in the hub; updateLag measures how long it lasts.
func (g *Group) peerAhead(local Local) *peer {
	for _, p := range g.peers {
		if !p.isHeard() || p.last.Status == Stopped {
			continue
		}
		difference := p.last.Digest ^ local.Digest
		if difference != 0 && difference != g.harmlessDifference && local.Version.before(p.last.Version) {
			return p
		}
	}
	return nil
}
