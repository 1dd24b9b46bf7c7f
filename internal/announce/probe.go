package announce

import (
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// probeCount is the number of unanswered probes that show that no other host has an address.
	probeCount = 2
	// probesPerTick limits the broadcasts after a restart with many addresses.
	probesPerTick = 1000
	// In each recheckInterval, a proxy probes up to recheckCount of the addresses that it announces.
	recheckInterval = 5 * time.Second
	recheckCount    = 50
)

// probeState says whether a foreign host, which is one that is not a proxy, has a layer 2 address.
//
//	unverified ──▶ unique ◀──▶ contested
//	    │            ▲
//	    └─▶ taken ───┘
//
// An address that was announced before a restart goes from unverified to contested. Otherwise, a conflict that
// the running proxies survive would leave the address without an owner. During a takeover, unanswered probes do
// not make an address unique; see vipState.awaitsPreviousHolder.
type probeState int

const (
	// unverified means that the first probes are under way.
	unverified probeState = iota
	// unique means that no foreign host answers for the address.
	unique
	// taken means that a foreign host had the address first. The proxy waits until it is gone.
	taken
	// contested means that a foreign host began to answer later. The proxy keeps announcing.
	contested
)

// probe is the search for a foreign host with the address of a VIP.
type probe struct {
	state probeState
	// foreignMAC is the hardware address of that host in the states taken and contested.
	foreignMAC string
	// unanswered counts the probes since a foreign host last answered.
	unanswered int
	// wasAnnounced is true in the state unverified if the address has passed earlier probes.
	wasAnnounced bool
}

func (p *probe) allowsAnnouncement() bool { return p.state == unique || p.state == contested }

func (p *probe) foundDuplicate() bool { return p.state == taken || p.state == contested }

// isSilent reports whether no foreign host has answered the last probeCount probes.
func (p *probe) isSilent() bool { return p.unanswered >= probeCount }

// recordForeignHost records that the foreign host at mac has answered for the address. See probeState.
func (p *probe) recordForeignHost(mac string) {
	if p.allowsAnnouncement() || p.wasAnnounced {
		p.state = contested
	} else {
		p.state = taken
	}
	p.foreignMAC = mac
	p.unanswered = 0
}

// duplicateDetector owns the search for foreign hosts that answer for layer 2 addresses. It is the
// only writer of vipState.probe. Coordinator.mu guards it.
type duplicateDetector struct {
	log   *slog.Logger
	links *hostLinks
	// onChange is called when a duplicate appears or disappears.
	onChange func()

	// probing holds the layer 2 VIPs whose address is not known to be unique.
	probing map[*vipState]bool
	// unserved holds the allocated addresses whose traffic cannot have reached this host yet.
	unserved sets.Set[netip.Addr]
	// takenBeforeRestart is the argument of Coordinator.Resume, or nil if that was not called.
	takenBeforeRestart sets.Set[netip.Addr]
	// lastRecheck is when probeAnnounced last sent probes.
	lastRecheck time.Time
}

func newDuplicateDetector(log *slog.Logger, links *hostLinks, onChange func()) *duplicateDetector {
	return &duplicateDetector{
		log:      log,
		links:    links,
		onChange: onChange,
		probing:  map[*vipState]bool{},
		unserved: sets.New[netip.Addr](),
	}
}

// markUnserved records that this host has never served an address, unless one of the address's
// VIPs has already passed its probes.
func (d *duplicateDetector) markUnserved(a netip.Addr, vips []*vipState) {
	if !slices.ContainsFunc(vips, func(v *vipState) bool { return v.probe.allowsAnnouncement() }) {
		d.unserved.Insert(a)
	}
}

// forgetUnserved undoes markUnserved.
func (d *duplicateDetector) forgetUnserved(a netip.Addr) { d.unserved.Delete(a) }

// recordFrontends counts the addresses that do not use layer 2 as served, because routers can send
// their traffic at once.
func (d *duplicateDetector) recordFrontends(changes []lb.FrontendChange) {
	for _, change := range changes {
		if change.New != nil && change.New.Announce != lb.AnnounceLayer2 {
			d.forgetUnserved(change.ID.Address)
		}
	}
}

// resume marks those of the first VIPs that the previous process has announced.
func (d *duplicateDetector) resume(vips []*vipState) {
	if d.takenBeforeRestart == nil {
		return
	}
	for _, v := range vips {
		v.probe.wasAnnounced = !d.takenBeforeRestart.Has(v.Address) && !d.unserved.Has(v.Address)
	}
}

// restart discards the results for a VIP whose subnet has changed, and probes it on the new one.
func (d *duplicateDetector) restart(v *vipState) {
	v.probe = probe{wasAnnounced: v.probe.wasAnnounced || v.probe.allowsAnnouncement()}
	if v.subnet != nil && v.Mode == lb.AnnounceLayer2 {
		d.probing[v] = true
	} else {
		delete(d.probing, v)
	}
}

// recordClaim handles an ARP or NDP packet in which the host at mac says that it has a load balancer address.
// If that host is not a proxy, the address is marked as a duplicate. If it is a peer that has already checked
// for duplicates, this proxy need not: recordClaim returns true, and the caller must call markUnique.
func (d *duplicateDetector) recordClaim(v *vipState, mac string, peers []Peer) (isUnique bool) {
	if v.controlPlane > 0 && slices.ContainsFunc(peers, func(p Peer) bool { return p.hasExtraAddress(v.Address, mac) }) {
		d.markDuplicate(v, mac) // The previous holder shares its host with a peer.
		return false
	}
	if v.subnet.isPeerAnnouncement(v.Address, mac) {
		// The peer has probed the address already, unless its kernel answers for one that was just added.
		peerHasProbed := !v.kernelWouldAnswer() || !d.unserved.Has(v.Address)
		// It may also be the host that seemed foreign, if the hub had not listed it yet.
		return v.probe.foreignMAC == mac || peerHasProbed && (!v.probe.foundDuplicate() || v.probe.isSilent())
	}

	if !slices.ContainsFunc(peers, func(p Peer) bool { return p.answersAsProxy(v.Address, mac) }) {
		d.markDuplicate(v, mac)
	}
	return false
}

// hasExtraAddress reports whether another program has added an address to the peer's interface with that MAC.
func (p Peer) hasExtraAddress(a netip.Addr, mac string) bool {
	return slices.ContainsFunc(p.ExtraAddresses, func(l v1alpha1.HostLink) bool {
		extra, err := netip.ParsePrefix(l.Address)
		return err == nil && extra.Addr() == a && l.MAC == mac
	})
}

// isOnThisHost reports whether the address is a duplicate of one on the interface that would announce it. Probes
// cannot find that, because a host does not answer its own. Extra addresses count only for a control plane, whose
// previous holder may share the host. For Services, some clouds need them there.
func (d *duplicateDetector) isOnThisHost(v *vipState) bool {
	if v.Address == v.subnet.address.Addr() {
		return d.unserved.Has(v.Address)
	}
	return v.controlPlane > 0 && d.links.has(v.Address, v.subnet.index)
}

// answersAsProxy reports whether mac belongs to any interface of the peer, and a to none. This recognizes a
// peer before it reports that it uses a subnet.
func (p Peer) answersAsProxy(a netip.Addr, mac string) bool {
	hasMAC := func(l v1alpha1.HostLink) bool { return l.MAC == mac }
	hasAddress := func(l v1alpha1.HostLink) bool {
		own, err := netip.ParsePrefix(l.Address)
		return err == nil && own.Addr() == a
	}
	return slices.ContainsFunc(p.Links, hasMAC) && !slices.ContainsFunc(p.Links, hasAddress)
}

// markDuplicate records that the host at mac has the address.
func (d *duplicateDetector) markDuplicate(v *vipState, mac string) {
	if !v.probe.foundDuplicate() {
		d.log.Warn("another host answers for a load balancer address",
			"address", v.Address.String(), "mac", mac, "interface", v.subnet.name)
		d.onChange()
	}
	v.probe.recordForeignHost(mac)
	d.probing[v] = true
}

// isPeerAnnouncement reports whether mac belongs to a peer, and a is not that peer's own address.
func (s *subnet) isPeerAnnouncement(a netip.Addr, mac string) bool {
	for _, peer := range s.peerHosts {
		if peer.MAC == mac && peer.Address != a {
			return true
		}
	}
	return false
}

// probeNew sends ARP or NDP requests for the addresses that are not known to be unique, to learn whether
// another host has them. It probes a known duplicate only when maintenance is due, until the other host is
// gone. It calls onUnique for each VIP whose probes went unanswered, and onUnique must call markUnique.
func (d *duplicateDetector) probeNew(maintenanceDue bool, onUnique func(*vipState)) {
	budget := probesPerTick
	for v := range d.probing {
		if budget == 0 {
			return
		}
		if !v.subnet.isUsable() {
			continue
		}
		mayLast := v.probe.foundDuplicate() || v.probe.isSilent() && v.awaitsPreviousHolder()
		if mayLast && !maintenanceDue {
			continue
		}
		if d.isOnThisHost(v) {
			d.markDuplicate(v, v.subnet.mac)
			continue
		}
		if v.controlPlane > 0 && d.unserved.Has(v.Address) && v.subnet.group.MayBeCutOff() {
			v.probe.unanswered = 0 // A control plane cannot change its address later, so it waits for evidence.
			continue
		}
		if v.probe.isSilent() && !v.awaitsPreviousHolder() {
			onUnique(v)
			continue
		}

		sent := v.subnet.responder.Probe(v.Address)
		if !sent {
			return // Further attempts could each block until their timeout, and delay the heartbeats.
		}
		v.probe.unanswered++
		budget--
	}
}

// probeAnnounced looks for hosts that started answering for an address after this proxy did. Their
// replies go only to the client, so the proxy has to ask.
func (d *duplicateDetector) probeAnnounced(vips map[VIP]*vipState) {
	if time.Since(d.lastRecheck) < recheckInterval {
		return
	}
	d.lastRecheck = time.Now()

	budget := recheckCount
	for _, v := range vips { // The order is random, so every address gets its turn.
		if budget == 0 {
			return
		}
		if v.Mode != lb.AnnounceLayer2 || v.protocol == nil || v.probe.foundDuplicate() {
			continue
		}

		if d.isOnThisHost(v) {
			d.markDuplicate(v, v.subnet.mac)
		} else {
			v.subnet.responder.Probe(v.Address)
		}
		budget--
	}
}

// markUnique records that no foreign host has the address.
func (d *duplicateDetector) markUnique(v *vipState) {
	if v.probe.foundDuplicate() {
		d.onChange()
	}

	v.probe = probe{state: unique}
	d.forgetUnserved(v.Address)
	delete(d.probing, v)
}

// describeForeign adds the foreign addresses to a status: those that this host has never served, and for
// which another host answered first. The proxy installs no rules for them, and the manager learns from the
// status that it has allocated an address that is in use.
func (d *duplicateDetector) describeForeign(status *Status) {
	status.Taken = sets.New[netip.Addr]()
	status.Foreign = sets.New[netip.Addr]()
	var list []string
	for v := range d.probing {
		mayStillBeTaken := v.probe.state == unverified && d.takenBeforeRestart.Has(v.Address)
		isTaken := v.probe.state == taken || v.awaitsPreviousHolder()
		if isTaken || mayStillBeTaken {
			status.Taken.Insert(v.Address)
		}
		if isTaken && d.unserved.Has(v.Address) {
			status.Foreign.Insert(v.Address)
			list = append(list, v.Address.String())
		}
	}

	slices.Sort(list)
	status.ForeignAddresses = list[:min(len(list), v1alpha1.MaxForeignAddresses)]
}

// uniqueControlPlaneAddresses returns the value of ProxyAnnouncement.UniqueAddresses. The manager waits for this
// report before an address becomes a Cluster's endpoint.
func uniqueControlPlaneAddresses(vips map[VIP]*vipState) (list []string) {
	for _, v := range vips {
		if v.controlPlane > 0 && v.probe.state == unique {
			list = append(list, v.Address.String())
		}
	}

	slices.Sort(list)
	return list[:min(len(list), v1alpha1.MaxUniqueAddresses)]
}
