package announce

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/announce/relay"
)

// hubAnswerValidity is how long the hub counts as reachable after a call to HubAnswered. It lasts
// until the next answer of a slow hub.
const hubAnswerValidity = 8 * time.Second

// Disputed reports whether a peer says that this proxy is fenced or outdated. The proxy gives up its
// addresses after two seconds, unless the caller asks the hub and keeps calling HubAnswered.
func (c *Coordinator) Disputed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.ContainsFunc(c.subnets.all, func(s *subnet) bool { return s.claim().Kind != membership.NoClaim })
}

// HubAnswered records that the hub has just confirmed that this proxy is in service.
func (c *Coordinator) HubAnswered() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.hubAnswered = time.Now()
}

// AwaitConfirmation keeps the proxy from announcing its saved addresses until the hub, or a saved peer, shows that
// it is neither fenced nor outdated. Call it after Configure and before Run, if the host has rebooted: the hub may
// have given the addresses to others while the host was off. It does nothing for a pool's only proxy.
func (c *Coordinator) AwaitConfirmation() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.awaitsConfirmation = slices.ContainsFunc(c.config.Peers, func(p Peer) bool { return !p.Fenced })
	if c.awaitsConfirmation {
		c.log.Warn("the host has rebooted; announcing no address until the hub or a peer confirms that this proxy is in service",
			"override", "--start-alone")
	}
}

// checkConfirmation ends the wait of AwaitConfirmation if the hub or a peer has confirmed this proxy.
func (c *Coordinator) checkConfirmation() {
	if !c.awaitsConfirmation || c.dataplane.Stopped {
		return
	}

	hasConfirmingPeer := func(s *subnet) bool { return s.isUsable() && s.group.HasConfirmingPeer() }
	isDisputed := func(s *subnet) bool { return s.isUsable() && s.group.IsFencedOrOutdated() }
	switch {
	case c.dataplane.FromHub:
		c.log.Info("the hub has confirmed that this proxy is in service")
	case slices.ContainsFunc(c.subnets.all, hasConfirmingPeer) && !slices.ContainsFunc(c.subnets.all, isDisputed):
		c.log.Info("a peer has confirmed that this proxy is in service")
	default:
		return
	}
	c.awaitsConfirmation = false
	c.decideAll()
}

func (s *subnet) claim() membership.Claim {
	if !s.isUsable() {
		return membership.Claim{}
	}
	return s.group.Claim()
}

// claimProblem explains a peer's claim in the Proxy's Announcing condition. A claim is a heartbeat's
// statement that this proxy is fenced or outdated, or that only the peer reaches the hub. reaction selects
// the claims for which this proxy has given up its addresses (Followed), or those that it disregards
// (Ignored).
func (set *subnetSet) claimProblem(reaction membership.Reaction) Problem {
	for _, s := range set.all {
		claim := s.claim()
		if claim.Reaction != reaction {
			continue
		}

		if claim.Kind == membership.ClaimHasHub {
			return problemf(v1alpha1.ReasonYieldedToPeer,
				"this proxy has lost the hub and proxy %s has not, so this proxy leaves its addresses to the others; "+
					"restore this proxy's access to the hub", claim.Peer)
		}

		statement := "that this proxy is fenced"
		if claim.Kind == membership.ClaimOutdated {
			statement = "that it has newer addresses"
		}
		if reaction == membership.Followed {
			return problemf(v1alpha1.ReasonYieldedToPeer,
				"proxy %s says %s, and the hub does not refute that, so this proxy leaves its addresses to the others; "+
					"restore this proxy's access to the hub",
				claim.Peer, statement)
		}
		return problemf(v1alpha1.ReasonPeerClaimIgnored,
			"proxy %s says %s, but this proxy follows the hub and keeps announcing; "+
				"check that both proxies get the hub's changes, and fence proxy %[1]s if it is compromised",
			claim.Peer, statement)
	}
	return Problem{}
}

// markContested marks the peers that report the IP or hardware address of another proxy, and records the
// first such pair in s.conflict. The proxy cannot tell which of two peers is right, so it marks both. It
// ignores fenced peers. A marked peer is in the relay ring only while its heartbeats arrive, because ARP or
// NDP answers may come from the other host.
func (s *subnet) markContested(ownName string, peers []membership.Peer) {
	s.conflict = Problem{}
	record := func(first, second string) {
		s.conflict = firstProblem(s.conflict, problemf(v1alpha1.ReasonPeerConflict,
			"proxies %s and %s report the same IP or MAC address on %s; delete or fence the Proxy that is wrong",
			first, second, s.prefix()))
	}

	own := relay.Hop{Address: s.address.Addr(), MAC: s.mac}
	for i, p := range peers {
		if p.Fenced {
			continue
		}

		host := s.peerHosts[p.Name]
		if overlap(host, own) {
			peers[i].Contested = true
			record(ownName, p.Name)
		}
		for j, earlier := range peers[:i] {
			if !earlier.Fenced && overlap(host, s.peerHosts[earlier.Name]) {
				peers[i].Contested = true
				peers[j].Contested = true
				record(earlier.Name, p.Name)
			}
		}
	}
}

func overlap(a, b relay.Hop) bool { return a.Address == b.Address || a.MAC == b.MAC }

func (set *subnetSet) conflictProblem() Problem {
	for _, s := range set.all {
		if s.conflict.exists() {
			return s.conflict
		}
	}
	return Problem{}
}
