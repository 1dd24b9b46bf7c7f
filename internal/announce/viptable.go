package announce

import (
	"log/slog"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
)

// vipState is the state of one VIP.
type vipState struct {
	VIP
	// frontends counts the frontends that use the VIP. Without any, the VIP remains only until
	// their connections close.
	frontends int
	// assigned counts those that add the address to the host, and http those that serve Routes.
	assigned, http int
	// controlPlane counts those of control plane LoadBalancers.
	controlPlane int
	// held counts those with a lb.Frontend.PreviousHolder, and previousHolder is the latest such name.
	held           int
	previousHolder string
	// since is the version of the configuration in which the VIP last got its first frontend.
	since membership.Version
	// subnet is where the VIP is announced and relayed. It is nil if there is none.
	subnet *subnet
	// protocol is set while this proxy announces the VIP.
	protocol Protocol
	// probe is used only in layer 2 mode.
	probe probe
}

// hash is the VIP's part of the digest that proxies compare. The modes differ in length.
func (v *vipState) hash() uint64 { return lb.ClientHash(v.Address) + uint64(len(v.Mode)) }

// kernelWouldAnswer reports whether a proxy's host answers ARP requests for the address until restrictARP.
func (v *vipState) kernelWouldAnswer() bool {
	return v.usesARP() && v.assigned > 0
}

// awaitsPreviousHolder reports whether the proxy must not start to announce the address, because a target can
// still claim it. Silence proves nothing then: kube-vip takes up to 18 seconds to elect a new leader. All
// frontends must agree, so that one tenant cannot block a shared address.
func (v *vipState) awaitsPreviousHolder() bool {
	return v.held > 0 && v.held == v.frontends && !v.probe.wasAnnounced && !v.probe.allowsAnnouncement()
}

func (v VIP) usesARP() bool { return v.Mode == lb.AnnounceLayer2 && v.Address.Is4() }

// vipTable owns the VIPs. It counts their frontends, and records which protocol announces each.
// The Coordinator decides what to announce. Coordinator.mu guards the table and its VIPs.
type vipTable struct {
	log     *slog.Logger
	metrics *Metrics
	// onChange is called after a VIP was announced or withdrawn.
	onChange func()

	all map[VIP]*vipState
	// retired holds the VIPs without frontends.
	retired map[*vipState]bool
	// digest identifies the VIPs that have frontends.
	digest uint64
	// directFrontends counts the announced frontends with lb.ForwardDirect.
	directFrontends int
	// failed lists the addresses without a working frontend, in order.
	failed []netip.Addr
	// announceErr is the last error from announcing a VIP.
	announceErr error
}

func newVIPTable(log *slog.Logger, metrics *Metrics, onChange func()) *vipTable {
	return &vipTable{
		log:      log,
		metrics:  metrics,
		onChange: onChange,
		all:      map[VIP]*vipState{},
		retired:  map[*vipState]bool{},
	}
}

// countFrontends counts how many frontends use each announced address after the changes, because an address
// is announced only while it has frontends or open connections. It returns the affected VIPs, for which the
// caller must decide again.
func (t *vipTable) countFrontends(changes []lb.FrontendChange, version membership.Version) []*vipState {
	var touched []*vipState
	for _, change := range changes {
		if isAnnounced(change.New) {
			v := t.addFrontend(change.New, version)
			touched = append(touched, v)
		}
		if isAnnounced(change.Old) {
			v := t.removeFrontend(change.Old)
			touched = append(touched, v)
		}
	}
	return touched
}

func isAnnounced(f *lb.Frontend) bool { return f != nil && f.Announce != "" }

// addFrontend counts a frontend toward its VIP, creates the VIP if necessary, and returns it.
func (t *vipTable) addFrontend(f *lb.Frontend, version membership.Version) *vipState {
	v := t.ensureVIP(f)
	v.frontends++
	if f.AssignAddress {
		v.assigned++
	}
	if f.Mode != "" {
		v.http++
	}
	if f.ControlPlane {
		v.controlPlane++
	}
	if f.PreviousHolder != "" {
		v.held++
		v.previousHolder = f.PreviousHolder
	}
	if f.Forwarding == lb.ForwardDirect {
		t.directFrontends++
	}

	if v.frontends == 1 {
		v.since = version
		t.digest ^= v.hash()
		delete(t.retired, v)
	}
	return v
}

// removeFrontend undoes addFrontend. A VIP that loses its last frontend is retired, and remains until its
// connections have closed.
func (t *vipTable) removeFrontend(f *lb.Frontend) *vipState {
	v := t.ensureVIP(f)
	v.frontends--
	if f.AssignAddress {
		v.assigned--
	}
	if f.Mode != "" {
		v.http--
	}
	if f.ControlPlane {
		v.controlPlane--
	}
	if f.PreviousHolder != "" {
		v.held--
	}
	if f.Forwarding == lb.ForwardDirect {
		t.directFrontends--
	}

	if v.frontends == 0 {
		t.digest ^= v.hash()
		t.retired[v] = true
	}
	return v
}

func (t *vipTable) ensureVIP(f *lb.Frontend) *vipState {
	key := VIP{Address: f.ID.Address, Mode: f.Announce}
	if t.all[key] == nil {
		t.all[key] = &vipState{VIP: key}
	}
	return t.all[key]
}

// vipsOf returns the VIPs of an address, at most one for each mode.
func (t *vipTable) vipsOf(a netip.Addr) []*vipState {
	var vips []*vipState
	for _, mode := range []lb.AnnounceMode{lb.AnnounceLayer2, lb.AnnounceBGP} {
		if v := t.all[VIP{Address: a, Mode: mode}]; v != nil {
			vips = append(vips, v)
		}
	}
	return vips
}

func (t *vipTable) hasVIPOn(s *subnet, a netip.Addr) bool {
	return slices.ContainsFunc(t.vipsOf(a), func(v *vipState) bool { return v.subnet == s })
}

// addressesOn returns the addresses with frontends on a subnet, in no particular order.
func (t *vipTable) addressesOn(s *subnet) (addresses []netip.Addr) {
	for _, v := range t.all {
		if v.subnet == s && v.frontends > 0 {
			addresses = append(addresses, v.Address)
		}
	}
	return addresses
}

// servedSince implements membership.Options.ServedSince.
func (t *vipTable) servedSince(a netip.Addr) (since membership.Version) {
	for _, v := range t.vipsOf(a) {
		if v.frontends > 0 {
			since = v.since
		}
	}
	return since
}

// isSuperseded returns the value of Status.Superseded.
func (t *vipTable) isSuperseded() bool {
	for _, v := range t.all {
		if v.http > 0 && v.protocol == nil && v.subnet.isUsable() && v.subnet.group.HasSuccessor() {
			return true
		}
	}
	return false
}

// updateFailed finds the addresses all of whose frontends the data plane rejected, and reports whether they
// changed. This proxy does not announce those addresses, and tells its peers that it cannot serve them.
func (t *vipTable) updateFailed(problems []lb.Problem) (changed bool) {
	rejectedByAddress := map[netip.Addr]int{}
	for _, p := range problems {
		rejectedByAddress[p.Object.Address]++
	}

	var failed []netip.Addr
	for a, rejected := range rejectedByAddress {
		frontends := 0
		for _, v := range t.vipsOf(a) {
			frontends += v.frontends
		}
		if frontends > 0 && rejected >= frontends {
			failed = append(failed, a)
		}
	}
	slices.SortFunc(failed, netip.Addr.Compare)

	changed = !slices.Equal(failed, t.failed)
	t.failed = failed
	return changed
}

// closed returns the announced addresses that have lost their last frontend, and whose last connection has
// now closed. Until then, they stay announced so that those connections can finish. closing is
// Dataplane.Closing.
func (t *vipTable) closed(closing map[lb.FrontendID]int64) []*vipState {
	if len(t.retired) == 0 {
		return nil
	}

	hasConnections := map[netip.Addr]bool{}
	for id := range closing {
		hasConnections[id.Address] = true
	}

	var closed []*vipState
	for v := range t.retired {
		if !hasConnections[v.Address] {
			closed = append(closed, v)
		}
	}
	return closed
}

// remove forgets a retired VIP. The caller must withdraw it.
func (t *vipTable) remove(v *vipState) {
	delete(t.retired, v)
	delete(t.all, v.VIP)
}

// announce starts attracting the traffic for v's address to this host, by ARP, NDP or BGP. After a failure, v
// stays unannounced, and the Coordinator finds the error in t.announceErr, reports it and retries.
func (t *vipTable) announce(v *vipState, protocol Protocol) {
	if err := protocol.Announce(v.Address); err != nil {
		t.announceErr = err
		return
	}

	v.protocol = protocol
	t.onChange()
	t.metrics.announced.WithLabelValues(v.Address.String(), string(v.Mode)).Set(1)
}

// withdraw stops announcing a VIP, if this proxy announces it. The VIP counts as withdrawn even after an
// error.
func (t *vipTable) withdraw(v *vipState) {
	if v.protocol == nil {
		return
	}
	if err := v.protocol.Withdraw(v.Address); err != nil {
		t.log.Warn("failed to withdraw an address", "address", v.Address.String(), "err", err)
	}

	v.protocol = nil
	t.onChange()
	t.metrics.announced.DeleteLabelValues(v.Address.String(), string(v.Mode))
}

func (t *vipTable) withdrawBGP() {
	for _, v := range t.all {
		if v.Mode == lb.AnnounceBGP {
			t.withdraw(v)
		}
	}
}

// detach makes all VIPs forget their subnets and protocols, which the caller has closed.
func (t *vipTable) detach() {
	for _, v := range t.all {
		v.subnet = nil
		v.protocol = nil
	}
}

// countAnnounced returns the number of addresses that this proxy announces, for its status. serving is false
// if none of them has frontends, which means that a draining proxy has finished handing them over.
func (t *vipTable) countAnnounced() (announced int32, serving bool) {
	for _, v := range t.all {
		if v.protocol == nil {
			continue
		}
		announced++
		if v.frontends > 0 {
			serving = true
		}
	}
	return announced, serving
}
