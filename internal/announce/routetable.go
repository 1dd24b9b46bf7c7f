package announce

import (
	"log/slog"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
)

// route is the state of one Route.
type route struct {
	Route
	// frontends counts the frontends that use the route. Without any, the route remains only until
	// their connections close.
	frontends int
	// assigned counts those that add the address to the host, and http those that serve Routes.
	assigned, http int
	// controlPlane counts those of control plane LoadBalancers.
	controlPlane int
	// held counts those with a lb.Frontend.PreviousHolder, and previousHolder is the latest such name.
	held           int
	previousHolder string
	// since is the version of the configuration in which the route last got its first frontend.
	since membership.Version
	// subnet is where the route is announced and relayed. It is nil if there is none.
	subnet *subnet
	// protocol is set while this proxy announces the route.
	protocol Protocol
	// probe is used only in layer 2 mode.
	probe probe
}

// hash is the route's part of the digest that proxies compare. The modes differ in length.
func (r *route) hash() uint64 { return lb.ClientHash(r.Address) + uint64(len(r.Mode)) }

// kernelWouldAnswer reports whether a proxy's host answers ARP requests for the address until restrictARP.
func (r *route) kernelWouldAnswer() bool {
	return r.usesARP() && r.assigned > 0
}

// awaitsPreviousHolder reports whether the proxy must not start to announce the address, because a target can
// still claim it. Silence proves nothing then: kube-vip takes up to 18 seconds to elect a new leader. All
// frontends must agree, so that one tenant cannot block a shared address.
func (r *route) awaitsPreviousHolder() bool {
	return r.held > 0 && r.held == r.frontends && !r.probe.wasAnnounced && !r.probe.allowsAnnouncement()
}

func (r Route) usesARP() bool { return r.Mode == lb.AnnounceLayer2 && r.Address.Is4() }

// routeTable owns the routes. It counts their frontends, and records which protocol announces each.
// The Coordinator decides what to announce. Coordinator.mu guards the table and its routes.
type routeTable struct {
	log     *slog.Logger
	metrics *Metrics
	// onChange is called after a route was announced or withdrawn.
	onChange func()

	all map[Route]*route
	// retired holds the routes without frontends.
	retired map[*route]bool
	// digest identifies the routes that have frontends.
	digest uint64
	// directFrontends counts the announced frontends with lb.ForwardDirect.
	directFrontends int
	// failed lists the addresses without a working frontend, in order.
	failed []netip.Addr
	// announceErr is the last error from announcing a route.
	announceErr error
}

func newRouteTable(log *slog.Logger, metrics *Metrics, onChange func()) *routeTable {
	return &routeTable{
		log:      log,
		metrics:  metrics,
		onChange: onChange,
		all:      map[Route]*route{},
		retired:  map[*route]bool{},
	}
}

// countFrontends counts how many frontends use each announced address after the changes, because an address
// is announced only while it has frontends or open connections. It returns the affected routes, for which the
// caller must decide again. A route here is an address with its announcement mode.
func (t *routeTable) countFrontends(changes []lb.FrontendChange, version membership.Version) []*route {
	var touched []*route
	for _, change := range changes {
		if isAnnounced(change.New) {
			r := t.addFrontend(change.New, version)
			touched = append(touched, r)
		}
		if isAnnounced(change.Old) {
			r := t.removeFrontend(change.Old)
			touched = append(touched, r)
		}
	}
	return touched
}

func isAnnounced(f *lb.Frontend) bool { return f != nil && f.Announce != "" }

// addFrontend counts a frontend toward its route, creates the route if necessary, and returns it.
func (t *routeTable) addFrontend(f *lb.Frontend, version membership.Version) *route {
	r := t.ensureRoute(f)
	r.frontends++
	if f.AssignAddress {
		r.assigned++
	}
	if f.Mode != "" {
		r.http++
	}
	if f.ControlPlane {
		r.controlPlane++
	}
	if f.PreviousHolder != "" {
		r.held++
		r.previousHolder = f.PreviousHolder
	}
	if f.Forwarding == lb.ForwardDirect {
		t.directFrontends++
	}

	if r.frontends == 1 {
		r.since = version
		t.digest ^= r.hash()
		delete(t.retired, r)
	}
	return r
}

// removeFrontend undoes addFrontend. A route that loses its last frontend is retired, and remains until its
// connections have closed.
func (t *routeTable) removeFrontend(f *lb.Frontend) *route {
	r := t.ensureRoute(f)
	r.frontends--
	if f.AssignAddress {
		r.assigned--
	}
	if f.Mode != "" {
		r.http--
	}
	if f.ControlPlane {
		r.controlPlane--
	}
	if f.PreviousHolder != "" {
		r.held--
	}
	if f.Forwarding == lb.ForwardDirect {
		t.directFrontends--
	}

	if r.frontends == 0 {
		t.digest ^= r.hash()
		t.retired[r] = true
	}
	return r
}

func (t *routeTable) ensureRoute(f *lb.Frontend) *route {
	key := Route{Address: f.ID.Address, Mode: f.Announce}
	if t.all[key] == nil {
		t.all[key] = &route{Route: key}
	}
	return t.all[key]
}

// routesOf returns the routes of an address, at most one for each mode.
func (t *routeTable) routesOf(a netip.Addr) []*route {
	var routes []*route
	for _, mode := range []lb.AnnounceMode{lb.AnnounceLayer2, lb.AnnounceBGP} {
		if r := t.all[Route{Address: a, Mode: mode}]; r != nil {
			routes = append(routes, r)
		}
	}
	return routes
}

func (t *routeTable) hasRouteOn(s *subnet, a netip.Addr) bool {
	return slices.ContainsFunc(t.routesOf(a), func(r *route) bool { return r.subnet == s })
}

// addressesOn returns the addresses with frontends on a subnet, in no particular order.
func (t *routeTable) addressesOn(s *subnet) (addresses []netip.Addr) {
	for _, r := range t.all {
		if r.subnet == s && r.frontends > 0 {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// servedSince implements membership.Options.ServedSince.
func (t *routeTable) servedSince(a netip.Addr) (since membership.Version) {
	for _, r := range t.routesOf(a) {
		if r.frontends > 0 {
			since = r.since
		}
	}
	return since
}

// isSuperseded returns the value of Status.Superseded.
func (t *routeTable) isSuperseded() bool {
	for _, r := range t.all {
		if r.http > 0 && r.protocol == nil && r.subnet.isUsable() && r.subnet.group.HasSuccessor() {
			return true
		}
	}
	return false
}

// updateFailed finds the addresses all of whose frontends the data plane rejected, and reports whether they
// changed. This proxy does not announce those addresses, and tells its peers that it cannot serve them.
func (t *routeTable) updateFailed(problems []lb.Problem) (changed bool) {
	rejectedByAddress := map[netip.Addr]int{}
	for _, p := range problems {
		rejectedByAddress[p.Object.Address]++
	}

	var failed []netip.Addr
	for a, rejected := range rejectedByAddress {
		frontends := 0
		for _, r := range t.routesOf(a) {
			frontends += r.frontends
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
func (t *routeTable) closed(closing map[lb.FrontendID]int64) []*route {
	if len(t.retired) == 0 {
		return nil
	}

	hasConnections := map[netip.Addr]bool{}
	for id := range closing {
		hasConnections[id.Address] = true
	}

	var closed []*route
	for r := range t.retired {
		if !hasConnections[r.Address] {
			closed = append(closed, r)
		}
	}
	return closed
}

// remove forgets a retired route. The caller must withdraw it.
func (t *routeTable) remove(r *route) {
	delete(t.retired, r)
	delete(t.all, r.Route)
}

// announce starts attracting the traffic for r's address to this host, by ARP, NDP or BGP. After a failure, r
// stays unannounced, and the Coordinator finds the error in t.announceErr, reports it and retries.
func (t *routeTable) announce(r *route, protocol Protocol) {
	if err := protocol.Announce(r.Address); err != nil {
		t.announceErr = err
		return
	}

	r.protocol = protocol
	t.onChange()
	t.metrics.announced.WithLabelValues(r.Address.String(), string(r.Mode)).Set(1)
}

// withdraw stops announcing a route, if this proxy announces it. The route counts as withdrawn even after an
// error.
func (t *routeTable) withdraw(r *route) {
	if r.protocol == nil {
		return
	}
	if err := r.protocol.Withdraw(r.Address); err != nil {
		t.log.Warn("failed to withdraw an address", "address", r.Address.String(), "err", err)
	}

	r.protocol = nil
	t.onChange()
	t.metrics.announced.DeleteLabelValues(r.Address.String(), string(r.Mode))
}

func (t *routeTable) withdrawBGP() {
	for _, r := range t.all {
		if r.Mode == lb.AnnounceBGP {
			t.withdraw(r)
		}
	}
}

// detach makes all routes forget their subnets and protocols, which the caller has closed.
func (t *routeTable) detach() {
	for _, r := range t.all {
		r.subnet = nil
		r.protocol = nil
	}
}

// countAnnounced returns the number of addresses that this proxy announces, for its status. serving is false
// if none of them has frontends, which means that a draining proxy has finished handing them over.
func (t *routeTable) countAnnounced() (announced int32, serving bool) {
	for _, r := range t.all {
		if r.protocol == nil {
			continue
		}
		announced++
		if r.frontends > 0 {
			serving = true
		}
	}
	return announced, serving
}
