package membership

// A proxy leaves an address to a peer that serves it better:
//
//  1. The proxy reports how many faults it has with the address.
//  2. A peer with fewer faults tests its own path to the targets, and then offers to take over. Without
//     that test, a target that fails for everyone would move the address to the last proxy to notice.
//  3. The proxy yields. Only this step changes the owner.
//  4. It stops yielding once it has been as fit as its peers for some time, or if they become worse.
//
// A starting proxy has yet to show that it works, so it yields without an offer. Its peers then test their
// own paths, because the fault may be that of the targets.
//
// A peer with a lower status normally gets no addresses. It does if this proxy cannot serve them at all: old
// rules, or a drain that has to wait, are better than an outage.

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	// minReturnDelay is how long a proxy must have been fit before it first takes an address back. See damper.
	minReturnDelay = 5 * time.Second
	// offerDelay is how long a proxy makes no offer after one of its faults has ended. A peer with the
	// same fault may need that long to notice.
	offerDelay = 7 * time.Second
	// assessmentWait is how long a starting proxy waits for its first health checks and its peers'
	// reports. It then waits as long again for the peers to acknowledge its own.
	assessmentWait = time.Second
	// retestInterval is the time between the tests of an address that a peer yields because it has more faults.
	retestInterval = time.Minute
	// reviewTicks is the number of intervals between decisions while nothing changes.
	reviewTicks = 10
)

// Assessment is an immutable description of the addresses that a proxy does not fully serve.
type Assessment struct {
	Impaired map[netip.Addr]verdict.Impairment
	// Unusable holds the impaired addresses that have no working backend on this proxy.
	Unusable map[netip.Addr]bool
	// Rejected lists the addresses of which the data plane serves no port.
	Rejected []netip.Addr
}

func (a *Assessment) isComplete() bool {
	for _, impairment := range a.Impaired {
		if impairment.Unchecked > 0 {
			return false
		}
	}
	return true
}

// history is what this proxy remembers about an address. Its times are values of Group.age.
type history struct {
	faults int
	// offerAfter is the earliest time for an offer. offeredAgainst is the number of a peer's faults for
	// which this proxy has confirmed its offer, or 0.
	offerAfter, offeredAgainst int
	// retestAfter is the earliest time for a test that a yielding peer prompts.
	retestAfter int

	yields bool
	// worstFaults is the highest number of faults since the proxy began to yield.
	worstFaults int
	damper      damper
}

// rivals summarizes the peers' reports of an address.
type rivals struct {
	// fewestFaults is the lowest number of faults among those that could take over, and bestOffer the
	// same among those that offer to. Each is noRival if there is no such peer.
	fewestFaults, bestOffer int
	// mostFaults is the highest number of faults among those that would accept this proxy's offer, or 0.
	mostFaults int
	// mostYieldedFaults is the highest number of faults among the peers that yield.
	mostYieldedFaults int
	// anyReady is false if all that could take over are draining.
	anyReady bool
	margin   int
}

const noRival = math.MaxInt32

// rivalsFor summarizes how many faults the peers have with an address, and which of them could take it over.
// review compares that with own, this proxy's faults, to decide whether to yield the address or offer to take
// it.
func (g *Group) rivalsFor(a netip.Addr, own verdict.Impairment) rivals {
	out := rivals{fewestFaults: noRival, bestOffer: noRival, margin: max(int(own.Margin), 1)}
	for _, p := range g.peers {
		r := p.reports.of(a)
		faults := int(r.Faults)
		if p.isMember() && r.Stance == yielding {
			out.mostYieldedFaults = max(out.mostYieldedFaults, faults)
		}
		if !p.isMember() || !r.isCandidate() {
			continue
		}

		out.margin = max(out.margin, int(r.Margin))
		if faults >= own.Faults+max(int(r.Margin), 1) {
			out.mostFaults = max(out.mostFaults, faults)
		}

		isFit := p.status == Ready || p.status == Draining
		isLastResort := g.assessment.Unusable[a] && g.knowsAddress(p, a)
		if !isFit && !isLastResort {
			continue
		}
		out.fewestFaults = min(out.fewestFaults, faults)
		out.anyReady = out.anyReady || p.status == Ready
		if r.Stance == offering && (isLastResort || !p.last.hasFlag(flagIsLeaving)) {
			out.bestOffer = min(out.bestOffer, faults)
		}
	}
	return out
}

// knowsAddress reports whether a peer's configuration has the present use of an address. A peer with an older
// one may lack the address, or forward it to its previous tenant.
func (g *Group) knowsAddress(p *peer, a netip.Addr) bool {
	return !p.last.Version.before(g.options.ServedSince(a))
}

// updateReports decides what this proxy does about each address that it or a peer does not fully serve. It
// can yield the address, offer to take it over, or keep serving it. The decisions are stored in g.reports,
// which heartbeats carry to the peers, and from which each proxy computes the owners.
func (g *Group) updateReports(assessment *Assessment) {
	if !g.assessed && !g.mayAssess(assessment) {
		return
	}
	if g.assessed && assessment == g.assessment && !g.reviewDue && g.age%reviewTicks != 0 {
		return
	}
	g.assessment = assessment
	g.reviewDue = false

	g.trackAddresses()
	reports := map[netip.Addr]report{}
	for a, h := range g.histories {
		r := g.review(a, h)
		if r.Stance != serving || r.Faults > 0 {
			reports[a] = r
		} else if g.age >= max(h.offerAfter, h.retestAfter, h.damper.forgetAt) {
			delete(g.histories, a)
		}
	}
	for _, a := range g.leftToLastResorts() {
		r := reports[a]
		r.Key = a.As16()
		r.Stance = max(r.Stance, yielding)
		reports[a] = r
	}
	for _, a := range assessment.Rejected {
		reports[a] = report{Key: a.As16(), Stance: rejecting}
	}

	sorted := slices.SortedFunc(maps.Values(reports), func(a, b report) int { return a.Key.compare(b.Key) })
	g.reports = newReportList(sorted)
	g.self.Reports = g.reports.digest
	if !g.assessed {
		g.assessed = true
		g.assessedAt = g.age
	}
}

// leftToLastResorts returns the addresses that a proxy without a router yields to peers whose status is no
// better. By status alone, it would get those addresses, although only the peers can serve them.
func (g *Group) leftToLastResorts() []netip.Addr {
	if g.self.Status != Degraded || !g.LacksDefaultRoute() {
		return nil
	}
	peers := slices.DeleteFunc(slices.Clone(g.peers), func(p *peer) bool {
		return !p.isMember() || p.status < Degraded || !p.last.HasDefaultRoute
	})
	if len(peers) == 0 {
		return nil
	}

	return slices.DeleteFunc(g.options.Addresses(), func(a netip.Addr) bool {
		serves := func(p *peer) bool { return p.reports.of(a).isCandidate() && g.knowsAddress(p, a) }
		return !slices.ContainsFunc(peers, serves)
	})
}

// mayAssess reports whether a starting proxy knows enough to compare itself with its peers: it has the
// results of its checks and the peers' reports, or assessmentWait has passed. Unless the peers have kept its
// addresses for it across a restart, it first starts tests of all addresses.
func (g *Group) mayAssess(assessment *Assessment) bool {
	if !g.discovered {
		return false
	}
	if !slices.ContainsFunc(g.peers, (*peer).isMember) {
		return true
	}

	if g.assessBy == 0 {
		g.assessBy = g.ticks(assessmentWait)
		if !g.isRestarting() { // The peers serve the addresses, so waiting for tests loses no traffic.
			g.options.TestAll()
			g.assessBy += g.age
			return false
		}
	}
	if g.age > g.assessBy {
		return true
	}

	reportsMissing := func(p *peer) bool { return p.isMember() && p.reports.digest != p.last.Reports }
	return assessment.isComplete() && !slices.ContainsFunc(g.peers, reportsMissing)
}

// peersKnowReports reports whether the peers have acknowledged this proxy's reports, or have had
// assessmentWait to do so. If a starting proxy joined earlier, the peers would consider it the owner of
// addresses that it yields.
func (g *Group) peersKnowReports() bool {
	if !g.assessed {
		return false
	}
	unaware := func(p *peer) bool { return p.isHeard() && p.last.ReportsAck != g.reports.digest }
	return g.age > g.assessedAt+g.ticks(assessmentWait) || !slices.ContainsFunc(g.peers, unaware)
}

// trackAddresses adds an entry to g.histories for each address that this proxy does not fully serve, or that
// a peer reports on. updateReports considers only those addresses for yielding or taking over.
func (g *Group) trackAddresses() {
	track := func(a netip.Addr) {
		if g.histories[a] == nil {
			g.histories[a] = &history{}
		}
	}

	for a := range g.assessment.Impaired {
		track(a)
	}
	for _, p := range g.peers {
		for _, r := range p.reports.reports {
			if p.isMember() && r.Stance != rejecting {
				track(r.Key.address())
			}
		}
	}
}

// review decides whether this proxy yields an address, takes it back, or offers to take it over, following
// the steps at the top of this file. It records the decision in h, and returns the report for the peers.
func (g *Group) review(a netip.Addr, h *history) report {
	own := g.assessment.Impaired[a]
	if own.Faults < h.faults {
		h.offerAfter = g.age + g.ticks(offerDelay)
	}
	h.faults = own.Faults

	rivals := g.rivalsFor(a, own)
	unproven := own.Faults + own.Unchecked
	startMargin := 1
	if g.isRestarting() {
		startMargin = rivals.margin
	}
	isUnproven := g.assessment.Unusable[a] || own.Unchecked > 0
	awaitsPeer := (h.yields || !g.assessed) && isUnproven && g.fitterPeerRestartsSlowly(a, unproven)
	switch {
	case awaitsPeer:
		g.yield(h, unproven)
	case h.yields && own.NeedsTraffic && rivals.anyReady && rivals.fewestFaults == 0:
		h.damper.interrupt()
	case h.yields:
		g.considerReturn(h, unproven, rivals)
	case !g.assessed && rivals.fewestFaults <= unproven-startMargin:
		g.yield(h, unproven)
	case rivals.bestOffer <= own.Faults-rivals.margin:
		g.yield(h, own.Faults)
	}
	g.considerOffer(a, h, rivals)
	g.considerRetest(a, h, rivals)

	r := report{
		Key:    a.As16(),
		Faults: uint16(min(own.Faults, math.MaxUint16)),
		Margin: own.Margin,
	}
	switch {
	case awaitsPeer:
		r.Stance = rejecting // A proxy that only yields would be the owner of last resort.
	case h.yields:
		r.Stance = yielding
	case h.offeredAgainst > 0:
		r.Stance = offering
	}
	return r
}

// fitterPeerRestartsSlowly reports whether the kernel of a peer without a process serves an address with fewer
// faults than this proxy has.
func (g *Group) fitterPeerRestartsSlowly(a netip.Addr, faults int) bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool {
		r := p.reports.of(a)
		return p.restartsSlowly() && r.isCandidate() && int(r.Faults) < faults
	})
}

// isRestarting reports whether the peers have kept this proxy's addresses for it while it starts.
func (g *Group) isRestarting() bool {
	return !g.assessed && slices.ContainsFunc(g.peers, func(p *peer) bool { return p.isHeard() && p.last.RecipientIsMember })
}

// yield starts to leave an address to the peers. faults is the number of faults that caused this.
func (g *Group) yield(h *history, faults int) {
	h.yields = true
	h.worstFaults = faults
	h.damper.recordYield(g.age)
}

// considerReturn decides whether a yielding proxy takes an address back. It does so at once if all peers that
// could serve it are worse by the margin. Otherwise it must have improved, and have been at least as fit as
// the peers for a delay that grows with each relapse. faults includes the unchecked backends.
func (g *Group) considerReturn(h *history, faults int, rivals rivals) {
	h.worstFaults = max(h.worstFaults, faults)
	// A fault that a draining peer has too must not block its drain.
	mayReturn := (faults < h.worstFaults || !rivals.anyReady) && faults <= rivals.fewestFaults
	delay := backoff.Exponential(minReturnDelay, maxReturnDelay, h.damper.returns)
	switch {
	case rivals.fewestFaults >= faults+rivals.margin:
		h.yields = false
	case !mayReturn:
		h.damper.interrupt()
	case h.damper.tryReturn(g.age, g.ticks(delay), g.ticks(relapseWindow)):
		h.yields = false
	}
}

// considerOffer decides whether this proxy offers to take an address from a peer with more faults. It first
// confirms with new tests that it does not have those faults too, and does so again if the peer's faults
// increase.
func (g *Group) considerOffer(a netip.Addr, h *history, rivals rivals) {
	switch {
	case h.yields || g.age < h.offerAfter:
		h.offeredAgainst = 0
	case rivals.mostFaults <= h.offeredAgainst:
		h.offeredAgainst = rivals.mostFaults
	case g.options.Confirm(a):
		h.retestAfter = g.age + g.ticks(retestInterval)
		h.offeredAgainst = rivals.mostFaults
	default:
		h.offeredAgainst = 0
		g.reviewDue = true
	}
}

// considerRetest tests an address again, once per retestInterval, while a peer yields it with more faults
// than this proxy has found. The targets may fail for both, and this proxy would then wrongly count as
// fitter.
func (g *Group) considerRetest(a netip.Addr, h *history, rivals rivals) {
	if rivals.mostYieldedFaults > h.faults && g.age >= h.retestAfter {
		g.options.Confirm(a) // Only the resulting Assessment matters.
		h.retestAfter = g.age + g.ticks(retestInterval)
	}
}

// Yields reports whether this proxy leaves an address to its peers.
func (g *Group) Yields(a netip.Addr) bool { return g.reports.of(a).Stance == yielding }

// HasFitterPeer reports whether a peer has fewer faults with an address than this proxy.
func (g *Group) HasFitterPeer(a netip.Addr) bool {
	return g.assessed && g.rivalsFor(a, verdict.Impairment{}).fewestFaults < int(g.reports.of(a).Faults)
}
