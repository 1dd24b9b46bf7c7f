package announce

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

// yieldGrace is how long a proxy must yield an address because of a fault before that is reported.
const yieldGrace = 10 * time.Second

// Fitness has the methods of monitor.Monitor that a Coordinator uses. They must not block.
type Fitness interface {
	Assess() (_ verdict.Verdict, addressesChanged bool)
	Confirm(netip.Addr) bool
	TestAll()
	HasPort(lb.Protocol, netip.AddrPort) bool
}

// faultTracker owns the monitor's verdict, and records which addresses this proxy yields because of
// it. Coordinator.mu guards it.
type faultTracker struct {
	verdict verdict.Verdict
	// yieldedSince holds the addresses in findings that this proxy yields.
	yieldedSince map[netip.Addr]time.Time
	// outdated is true if the subnets need new assessments even if the findings stay the same.
	outdated bool
}

// invalidate makes the next call to refresh return true.
func (f *faultTracker) invalidate() { f.outdated = true }

// refresh reads the verdict, and reports whether the subnets need new assessments.
func (f *faultTracker) refresh(fitness Fitness) bool {
	current, changed := fitness.Assess()
	changed = changed || f.outdated
	f.verdict = current
	f.outdated = false
	return changed
}

// assessmentFor returns the faults of the addresses on a subnet.
func (f *faultTracker) assessmentFor(s *subnet, vips *vipTable) *membership.Assessment {
	assessment := &membership.Assessment{
		Impaired: map[netip.Addr]verdict.Impairment{},
		Unusable: map[netip.Addr]bool{},
		Rejected: vips.failed,
	}
	for a, finding := range f.verdict.Addresses {
		if vips.hasVIPOn(s, a) {
			assessment.Impaired[a] = finding.Impairment
			assessment.Unusable[a] = finding.Unusable
		}
	}
	return assessment
}

// lastResorts returns the addresses whose BGP routes should have a lower preference. Proxies that exchange no
// heartbeats cannot yield an address to each other, so the routers must choose between them. Such proxies
// cannot relay connections either, so a move breaks open ones. An address is therefore demoted only if none
// of its backends works on this proxy.
func (f *faultTracker) lastResorts(vips *vipTable, config *Config) map[netip.Addr]bool {
	demoted := map[netip.Addr]bool{}
	for a, finding := range f.verdict.Addresses {
		v := vips.all[VIP{Address: a, Mode: lb.AnnounceBGP}]
		if v != nil && finding.Unusable && config.unmonitoredPeerAdvertises(v.subnet) {
			demoted[a] = true
		}
	}
	return demoted
}

// isYielded reports whether this proxy leaves a VIP to peers that serve it better.
func (v *vipState) isYielded() bool {
	if v.Mode == lb.AnnounceBGP && v.protocol != nil {
		return false // No fitter peer has a session.
	}
	return v.frontends > 0 && v.subnet.isUsable() && v.subnet.group.Yields(v.Address)
}

// trackYields records since when this proxy has yielded each VIP because of a fault that its peers lack.
func (f *faultTracker) trackYields(vips *vipTable) {
	hasOwnFault := func(v *vipState) bool { return v.isYielded() && v.subnet.group.HasFitterPeer(v.Address) }
	since := map[netip.Addr]time.Time{}
	for a := range f.verdict.Addresses {
		if !slices.ContainsFunc(vips.vipsOf(a), hasOwnFault) {
			continue
		}

		since[a] = f.yieldedSince[a]
		if since[a].IsZero() {
			since[a] = time.Now()
		}
	}
	f.yieldedSince = since
}

// yieldProblem describes the addresses that this proxy has left to its peers for at least yieldGrace because
// of a fault. Clients are still served, but a failover to this proxy would not work.
func (f *faultTracker) yieldProblem() Problem {
	var addresses []netip.Addr
	for a, since := range f.yieldedSince {
		if time.Since(since) >= yieldGrace && f.verdict.Addresses[a].Faults > 0 {
			addresses = append(addresses, a)
		}
	}
	if len(addresses) == 0 {
		return Problem{}
	}

	first := slices.MinFunc(addresses, netip.Addr.Compare)
	cause := f.verdict.Addresses[first].Cause
	if len(addresses) == 1 {
		return problemf(v1alpha1.ReasonAddressesYielded, "the proxy leaves %s to its peers: %s", first, cause)
	}
	return problemf(v1alpha1.ReasonAddressesYielded,
		"the proxy leaves %d addresses to its peers, including %s: %s", len(addresses), first, cause)
}

// describeYields sets the fields of status that concern yielded and faulty addresses.
func (f *faultTracker) describeYields(status *Status, vips *vipTable) {
	status.Yielded = map[netip.Addr]bool{}
	for _, v := range vips.all {
		switch {
		case v.isYielded():
			status.Yielded[v.Address] = true
			status.YieldedAddresses = append(status.YieldedAddresses, v.Address.String())
		case f.verdict.Addresses[v.Address].Faults > 0:
			status.Yielded[v.Address] = false
		}
	}

	slices.Sort(status.YieldedAddresses)
	status.YieldedAddresses = status.YieldedAddresses[:min(len(status.YieldedAddresses), v1alpha1.MaxYieldedAddresses)]
}
