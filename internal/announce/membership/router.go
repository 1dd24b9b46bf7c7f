package membership

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// routerInterval is the time between the probes of a router.
	routerInterval = time.Second
	// An unanswered probe is repeated after routerRetryTicks, up to routerRetries times in a row.
	routerRetryTicks = 2
	routerRetries    = 15
	// toleratedProbes allows for one lost probe, and one that is under way.
	toleratedProbes = 2
	// steadyAnswers is the number of timely answers in a row after which a router that was late is reliable again.
	steadyAnswers = 3
)

// router tracks whether this host's default router answers ARP or NDP probes. Silence alone proves nothing,
// because the router may be down for everyone, or ignore probes. It counts only while a peer gets answers.
type router struct {
	// address is invalid if there is no router to probe.
	address netip.Addr
	// untilProbe counts down the ticks to the next probe. unanswered counts the probes since the last answer.
	untilProbe, unanswered int
	hasAnswered            bool
	// untilSteady counts down the timely answers after a late one. A router that limits its answers would
	// otherwise seem to prefer one proxy after the other.
	untilSteady int
	// peerLead counts the consecutive ticks in which only a peer has got answers.
	peerLead int
	// isLost is true from a lasting peerLead until the next answer.
	isLost bool
}

func (r *router) answers() bool { return r.hasAnswered && r.unanswered <= toleratedProbes }

func (r *router) answersSteadily() bool { return r.answers() && r.untilSteady == 0 }

func (r *router) isLate() bool { return r.unanswered > 1 }

// isInDoubt reports whether the router may be about to count as lost.
func (r *router) isInDoubt() bool { return r.peerLead > 0 && !r.isLost }

// RouterAnswered records that the host with address a has answered a probe of this proxy. Its other packets
// do not count, because they do not show that it hears this host.
func (g *Group) RouterAnswered(a netip.Addr) {
	if a != g.router.address {
		return
	}

	previous := g.router
	g.router = router{address: a, untilProbe: g.ticks(routerInterval), hasAnswered: true}
	if previous.unanswered > toleratedProbes {
		g.router.untilSteady = steadyAnswers
	} else {
		g.router.untilSteady = max(previous.untilSteady-1, 0)
	}

	// While this host was cut off, a peer may have announced its addresses, and then failed. An unsteady period
	// repeats the announcements only at its start and its end.
	if (previous.untilSteady == 0) != (g.router.untilSteady == 0) {
		g.mustRepeat = true
	}
}

// LostRouter returns the address of the default router if that answers only the peers. Otherwise, the result
// is invalid.
func (g *Group) LostRouter() netip.Addr {
	if !g.router.isLost {
		return netip.Addr{}
	}
	return g.router.address
}

// watchRouter decides whether this host has lost the router at address, and reports whether a probe is due.
func (g *Group) watchRouter(address netip.Addr) (probeIsDue bool) {
	r := &g.router
	if address != r.address {
		*r = router{address: address}
	}
	if !address.IsValid() {
		return false
	}

	getsAnswers := func(p *peer) bool { return p.isHeard() && p.last.hasFlag(flagRouterAnswers) }
	if !r.answers() && slices.ContainsFunc(g.peers, getsAnswers) {
		r.peerLead++
	} else {
		r.peerLead = 0
	}
	// If the router fails or returns for everyone, the proxies notice that up to one routerInterval apart.
	if r.peerLead >= 2*g.ticks(routerInterval) {
		r.isLost = true
	}

	// When a peer falls silent, the router shows which of the two hosts has dropped off the subnet.
	peerFellSilent := slices.ContainsFunc(g.peers, func(p *peer) bool { return p.silentTicks == 2 })
	r.untilProbe--
	if r.untilProbe > 0 && !peerFellSilent {
		return false
	}

	r.unanswered++
	r.untilProbe = routerRetryTicks
	if r.unanswered > routerRetries {
		r.untilProbe = g.ticks(routerInterval)
	}
	return true
}

// MayBeCutOff reports whether this host hears neither its router nor a peer, although it may have peers or has
// heard the router before. The silence of any other host on the subnet then proves nothing.
func (g *Group) MayBeCutOff() bool {
	if g.router.answers() || slices.ContainsFunc(g.peers, (*peer).isHeard) {
		return false
	}
	mayHavePeers := !g.discovered || slices.ContainsFunc(g.peers, func(p *peer) bool { return !p.Fenced })
	return mayHavePeers || g.router.hasAnswered
}
