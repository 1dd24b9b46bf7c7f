package membership

// A proxy lowers its own status to move all of its addresses at once:
//
//	Degraded   it cannot apply its configuration, or is cut off from its router or its whole network
//	Stale      it has lost the hub, and a peer has not (claims.go)
//
// Either is a setback. After the first one, the proxy returns as soon as the cause has ended. After further
// ones, it keeps the lower status for a growing delay, so that a flapping link moves the addresses only a few
// times.

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// minRecoveryDelay is the delay after the second setback. Contact with the hub stays current for that long
// only if two renewals of the Lease succeed in a row.
const minRecoveryDelay = verdict.RenewInterval + 5*time.Second

// Recovery remembers a proxy's setbacks on one subnet. It outlasts a Group, because a proxy starts a new one
// whenever its link returns. The zero value is ready for use.
type Recovery struct {
	// age counts the ticks of all Groups.
	age int
	// status is that of the last setback. It counts while isPending is true.
	status    Status
	isPending bool
	damper    damper
}

func (r *Recovery) recordSetback(status Status) {
	if r.isPending {
		r.damper.interrupt()
	} else {
		r.damper.recordYield(r.age)
	}
	r.status = status
	r.isPending = true
}

// LinkLost records that the link of the Group's subnet has lost its carrier.
func (g *Group) LinkLost() { g.recordSetback(Degraded) }

// recordSetback ignores the faults of a proxy that is starting or draining, because they move no address.
func (g *Group) recordSetback(status Status) {
	if g.self.Status == Ready || g.options.Recovery.isPending {
		g.options.Recovery.recordSetback(status)
	}
}

// IsRecovering reports whether this proxy leaves its addresses to the peers only because of earlier setbacks.
func (g *Group) IsRecovering() bool {
	return g.options.Recovery.isPending && g.setback == Ready
}

// updateSelf sets what this proxy's heartbeats say about it. A starting proxy stays in status Starting until
// hasJoined is true.
func (g *Group) updateSelf(local Local) {
	g.self.HasDefaultRoute = local.HasDefaultRoute && !g.router.isLost
	g.self.Digest = local.Digest
	g.self.Version = local.Version

	g.updateClaim(local)
	g.setback = g.currentSetback(local)
	g.updateRecovery(local)
	g.self.extension = []byte{g.flags(local)}

	status := g.fitness(local)
	switch {
	case status == Stopped:
		g.self.Status = Stopped
	case local.AwaitsConfirmation:
		g.self.Status = Starting // Also after a fence, whose claim ends with the peer that makes it.
	case g.self.Status != Starting || g.hasJoined(local):
		g.self.Status = status
	}
}

// hasJoined reports whether a starting proxy knows its peers and its router, the peers have its ring and its
// reports, and it has their displaced flows. Each of those waits has a timeout.
func (g *Group) hasJoined(local Local) bool {
	return g.discovered && !g.router.isInDoubt() && g.settling == 0 && g.peersKnowReports() && !local.AwaitsFlows
}

// currentSetback returns the status that this proxy's present faults call for, or Ready if it has none.
func (g *Group) currentSetback(local Local) Status {
	switch {
	case g.claim.Reaction == Followed && g.claim.Kind != ClaimFenced:
		return Stale
	case local.Status == Degraded || g.LacksDefaultRoute() || g.isCutOff():
		return Degraded
	default:
		return Ready
	}
}

// isCutOff reports whether this host, rather than its peers, has dropped off the subnet. One silent peer does
// not show that. The router must be silent too or, if it has never answered probes, a second peer.
func (g *Group) isCutOff() bool {
	lostPeers := 0
	for _, p := range g.peers {
		if p.Fenced || p.last.Session == 0 {
			continue
		}
		if !p.hostIsDead() {
			return false
		}
		lostPeers++
	}

	if g.router.hasAnswered {
		return lostPeers > 0 && g.router.isLate()
	}
	return lostPeers > 1
}

// updateRecovery records a setback, or decides whether the proxy has recovered from the last one.
func (g *Group) updateRecovery(local Local) {
	r := g.options.Recovery
	r.age++
	switch {
	case g.setback != Ready:
		g.recordSetback(g.setback)
	case !r.isPending:
	case g.noPeerIsReady():
		r.isPending = false
	case r.damper.returns > 0 && r.status == Stale && local.Contact > verdict.Current:
		r.damper.interrupt()
	case r.damper.tryReturn(r.age, g.recoveryDelay(), g.ticks(relapseWindow)):
		r.isPending = false
	}
}

func (g *Group) recoveryDelay() int {
	returns := g.options.Recovery.damper.returns
	if returns == 0 {
		return 0
	}
	return g.ticks(backoff.Exponential(minRecoveryDelay, maxReturnDelay, returns-1))
}

// noPeerIsReady reports whether there are peers that can announce, but none in status Ready. A recovering
// proxy is then the best choice, and does not wait.
func (g *Group) noPeerIsReady() bool {
	isReady := func(p *peer) bool { return p.isMember() && p.status == Ready }
	return slices.ContainsFunc(g.peers, (*peer).isMember) && !slices.ContainsFunc(g.peers, isReady)
}

// fitness returns the local status, lowered if this proxy is fenced according to a peer, has a setback, or
// has yet to recover from one.
func (g *Group) fitness(local Local) Status {
	if g.claim.Reaction == Followed && g.claim.Kind == ClaimFenced {
		return Stopped
	}

	status := max(local.Status, g.setback)
	if g.IsRecovering() {
		status = max(status, g.options.Recovery.status)
	}
	return status
}

// flags returns the flags for this proxy's heartbeats.
func (g *Group) flags(local Local) byte {
	flags := byte(flagPathTests)
	if local.HasBGPSession {
		flags |= flagBGPSession
	}
	if local.Status == Draining && g.age > g.standsInUntil {
		flags |= flagIsLeaving
	}
	if g.router.answersSteadily() {
		flags |= flagRouterAnswers
	}
	// If the hub is slow for everyone, the addresses would otherwise follow each renewal from proxy to proxy.
	recoversFromStale := g.IsRecovering() && g.options.Recovery.status == Stale
	if local.Contact == verdict.Current && !recoversFromStale {
		flags |= flagHasHub
	}
	return flags
}
