package announce

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/bgp"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// sessionGrace is how long a BGP session may take to come up before that is reported.
	sessionGrace = 10 * time.Second
	// maxListedLinks limits the length of a message.
	maxListedLinks = 5
)

func problemf(reason, format string, args ...any) Problem {
	return Problem{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func (p Problem) exists() bool { return p.Reason != "" }

func firstProblem(problems ...Problem) Problem {
	for _, p := range problems {
		if p.exists() {
			return p
		}
	}
	return Problem{}
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// publishStatus recomputes the status and the metrics that derive from it.
func (c *Coordinator) publishStatus() {
	c.statusOutdated = false
	status := c.computeStatus()
	c.options.Metrics.observe(status)

	old := c.status.Load()
	if reflect.DeepEqual(old, status) {
		return
	}
	if status.Problem.exists() && (old == nil || old.Problem != status.Problem) {
		c.log.Warn("cannot announce addresses reliably", "reason", status.Problem.Reason, "message", status.Problem.Message)
	}
	c.status.Store(status)
	wake.Signal(c.changed)
}

func (c *Coordinator) computeStatus() *Status {
	sessions := c.describeSessions()
	unreachable, routeProblem := c.describeRoutes(sessions.families)

	var announced int32
	serving := false
	for _, r := range c.routes {
		if r.protocol == nil {
			continue
		}
		announced++
		if r.frontends > 0 {
			serving = true
		}
	}

	problem := firstProblem(
		c.claimProblem(membership.Followed),
		c.hostProblem(),
		routeProblem,
		sessions.problem,
		c.defaultRouteProblem(),
		c.yieldProblem(),
		c.claimProblem(membership.Ignored),
		c.conflictProblem(),
		c.peerProblem(),
		c.partitionProblem(),
		c.flowProblem(),
	)
	status := &Status{
		ProxyAnnouncement: v1alpha1.ProxyAnnouncement{
			Addresses:   announced,
			PublicKey:   base64.StdEncoding.EncodeToString(c.key.PublicKey().Bytes()),
			Subnets:     c.describeSubnets(),
			Links:       c.hostLinks(),
			BGPSessions: sessions.list,
			BGPSummary:  sessions.summary,
		},
		Problem:     problem,
		Unreachable: unreachable,
		Drained:     c.config.Draining && !serving,
	}
	c.describeYields(status)
	c.describeForeign(status)
	if status.Drained {
		status.IncomingTraffic = c.arrivals.traffic()
	}
	return status
}

// routeProblems describes what is wrong with a route. Either field may be zero.
type routeProblems struct {
	// forTenant is set if clients cannot use the route. Its message follows the proxy's name.
	forTenant Problem
	// forAdministrator is set if the hub administrator has to act.
	forAdministrator Problem
}

// describeRoutes returns the routes that clients cannot use, and the administrator's problem with
// the lowest address. bgpFamilies are the families that this proxy's BGP sessions carry.
func (c *Coordinator) describeRoutes(bgpFamilies map[family]bool) (unreachable map[Route]Problem, first Problem) {
	unreachable = map[Route]Problem{}
	var firstAddress netip.Addr
	for _, r := range c.routes {
		if r.frontends == 0 {
			continue
		}

		problems := c.problemsOf(r, bgpFamilies)
		if problems.forTenant.exists() {
			unreachable[r.Route] = problems.forTenant
		}
		if problems.forAdministrator.exists() && (!first.exists() || r.Address.Less(firstAddress)) {
			first = problems.forAdministrator
			firstAddress = r.Address
		}
	}
	return unreachable, first
}

// hasUnreportedProblem reports whether clients cannot use one of the routes, and the status does not say so.
func (c *Coordinator) hasUnreportedProblem(routes []*route) bool {
	status := c.status.Load()
	if status == nil || len(routes) == 0 {
		return false
	}

	families := c.describeSessions().families
	return slices.ContainsFunc(routes, func(r *route) bool {
		return r.frontends > 0 && !status.Unreachable[r.Route].exists() && c.problemsOf(r, families).forTenant.exists()
	})
}

func (c *Coordinator) problemsOf(r *route, bgpFamilies map[family]bool) routeProblems {
	if r.Mode == lb.AnnounceBGP {
		return c.bgpProblems(r, bgpFamilies)
	}
	return c.layer2Problems(r)
}

func notAnnounced(a netip.Addr, cause string) Problem {
	return problemf(clusterv1.ReasonNotAnnounced, "cannot announce %s because %s", a, cause)
}

func (c *Coordinator) bgpProblems(r *route, families map[family]bool) routeProblems {
	var problems routeProblems
	if families[familyOf(r.Address)] {
		return problems
	}

	// If the sessions carry only the other family, those of the peers probably do too.
	onlyOtherFamily := len(families) > 0
	peerAdvertises := slices.ContainsFunc(c.config.Peers, Peer.attractsTraffic)
	if onlyOtherFamily || !peerAdvertises {
		problems.forTenant = notAnnounced(r.Address, "it has no BGP session for this address")
	}

	// If all sessions are down, describeSessions has better advice.
	if onlyOtherFamily || c.bgp.speaker == nil {
		problems.forAdministrator = problemf(v1alpha1.ReasonBGPSessionDown,
			"no BGP session can carry %s; create a ProxyPool with the name of the proxy pool, "+
				"list a router for this proxy's zone in its spec.bgp.peers, and enable the IP family on that router",
			r.Address)
	}
	return problems
}

func (c *Coordinator) layer2Problems(r *route) routeProblems {
	if r.probe.foundDuplicate() {
		return routeProblems{
			forTenant: problemf(clusterv1.ReasonDuplicateAddress,
				"sees another host, with MAC address %s, answering for %s", r.probe.foreignMAC, r.Address),
			forAdministrator: problemf(clusterv1.ReasonDuplicateAddress,
				"the host with MAC address %s on %s answers for %s; remove the address from that host, or from the AddressPool",
				r.probe.foreignMAC, r.subnet.name, r.Address),
		}
	}

	if r.subnet.isUsable() || c.peerCovers(r.Address) {
		return routeProblems{}
	}
	if r.subnet != nil {
		// hostProblem tells the administrator.
		return routeProblems{forTenant: notAnnounced(r.Address, "its network interface is not usable")}
	}
	return routeProblems{
		forTenant: notAnnounced(r.Address, "its host is not connected to that subnet"),
		forAdministrator: problemf(v1alpha1.ReasonNoInterface,
			"%s is in no subnet of %s; use addresses from the host's subnet, "+
				"set the ProxyPool's spec.interfaces, "+
				"or set the class's spec.proxy.announce to BGP or None",
			r.Address, c.describeLinks()),
	}
}

func (c *Coordinator) describeLinks() string {
	var descriptions []string
	for _, l := range c.layer2Links[:min(len(c.layer2Links), maxListedLinks)] {
		descriptions = append(descriptions, fmt.Sprintf("%s on %s", l.prefix(), l.name))
	}
	list := strings.Join(descriptions, ", ")

	if names := c.config.Pool.Interfaces; len(names) > 0 {
		if list == "" {
			list = "none exists or has an address"
		}
		return fmt.Sprintf("the ProxyPool's interfaces %v (%s)", names, list)
	}
	if list == "" {
		list = "no usable interface"
	}
	return fmt.Sprintf("this host (%s)", list)
}

// peerCovers reports whether another proxy announces on a subnet that is suitable for an address.
func (c *Coordinator) peerCovers(a netip.Addr) bool {
	for _, p := range c.config.Peers {
		if p.Fenced {
			continue
		}
		for _, s := range p.Subnets {
			prefix, _ := netip.ParsePrefix(s.Address) // An invalid prefix contains nothing.
			isFallback := s.Fallback && familyOf(prefix.Addr()) == familyOf(a)
			if len(s.Announcers) > 0 && (prefix.Contains(a) || isFallback) {
				return true
			}
		}
	}
	return false
}

// hostProblem returns the first failed operation or unusable interface.
func (c *Coordinator) hostProblem() Problem {
	if err := firstError(c.linksErr, c.socketErr, c.announceErr, c.bgp.err); err != nil {
		return Problem{Reason: v1alpha1.ReasonAnnouncementFailed, Message: err.Error()}
	}

	for _, s := range c.subnets {
		if err := s.err(); err != nil {
			return problemf(v1alpha1.ReasonAnnouncementFailed, "interface %s: %v", s.name, err)
		}
		if !s.up {
			return problemf(v1alpha1.ReasonNoInterface, "interface %s is down; check its cable and switch port", s.name)
		}
	}
	return Problem{}
}

// peerProblem describes the first peer whose heartbeats are missing.
func (c *Coordinator) peerProblem() Problem {
	for _, s := range c.subnets {
		missing := s.group.Missing()
		if s.responder == nil || len(missing) == 0 {
			continue
		}
		return problemf(v1alpha1.ReasonHeartbeatsMissing,
			"the host of proxy %s is up, but its heartbeats do not arrive, so both proxies may announce the same addresses; "+
				"start that proxy, or allow UDP port %d between %s and %s",
			missing[0].Name, c.heartbeatPort(), missing[0].Address, s.address.Addr())
	}
	return Problem{}
}

// partitionProblem describes the first peer whose host is silent although the hub says that it announces.
func (c *Coordinator) partitionProblem() Problem {
	for _, s := range c.subnets {
		for _, silent := range s.group.Unreachable() {
			announces := func(p Peer) bool { return p.Name == silent.Name && p.announcesOn(s.prefix()) }
			if slices.ContainsFunc(c.config.Peers, announces) {
				return problemf(v1alpha1.ReasonHeartbeatsMissing,
					"the host of proxy %s does not answer on %s; if it is running, check the switch ports and VLANs of %s and %s",
					silent.Name, s.name, silent.Address, s.address.Addr())
			}
		}
	}
	return Problem{}
}

func (p Peer) announcesOn(prefix netip.Prefix) bool {
	return slices.ContainsFunc(p.Subnets, func(s v1alpha1.AnnouncementSubnet) bool {
		address, _ := netip.ParsePrefix(s.Address) // An invalid prefix matches nothing.
		return address.Masked() == prefix && len(s.Announcers) > 0
	})
}

// describeSubnets returns the subnets on which the peers should expect this proxy, in order.
func (c *Coordinator) describeSubnets() []v1alpha1.AnnouncementSubnet {
	var subnets []v1alpha1.AnnouncementSubnet
	for _, s := range c.subnets {
		if s.responder == nil {
			continue
		}
		fallback := c.fallbackLink(s.family())
		subnets = append(subnets, v1alpha1.AnnouncementSubnet{
			Address:    s.address.String(),
			Interface:  s.name,
			MAC:        s.mac,
			Announcers: s.group.Announcers(),
			Fallback:   fallback != nil && fallback.address == s.address,
		})
	}

	slices.SortFunc(subnets, func(a, b v1alpha1.AnnouncementSubnet) int { return strings.Compare(a.Address, b.Address) })
	return subnets
}

// hostLinks returns the first address of each interface in each of its subnets. An administrator may have
// added further ones for load balancers.
func (c *Coordinator) hostLinks() []v1alpha1.HostLink {
	var links []v1alpha1.HostLink
	for i, l := range c.links {
		sameSubnet := func(earlier link) bool { return earlier.index == l.index && earlier.prefix() == l.prefix() }
		if len(links) < v1alpha1.MaxHostLinks && !slices.ContainsFunc(c.links[:i], sameSubnet) {
			links = append(links, v1alpha1.HostLink{Address: l.address.String(), MAC: l.mac})
		}
	}
	return links
}

// sessionReport describes a proxy's BGP sessions.
type sessionReport struct {
	list    []v1alpha1.BGPSession
	summary string
	// families has an entry for each family with a session that is up or about to come up.
	families map[family]bool
	// problem describes the first session that is down.
	problem Problem
}

func (c *Coordinator) describeSessions() sessionReport {
	if c.bgp.speaker == nil {
		return sessionReport{}
	}

	report := sessionReport{families: map[family]bool{}}
	established := 0
	for _, router := range c.config.Pool.BGP.Peers {
		address, _ := netip.ParseAddr(router.Address) // The plan has no peer with an invalid address.
		session := c.bgp.speaker.Session(address)
		report.list = append(report.list, v1alpha1.BGPSession{Peer: router.Address, Established: session.Established})
		if session.Established {
			established++
		}

		peer := c.bgp.peerAt(address)
		if peer != nil && isUpOrOpening(session) {
			for _, f := range carriedFamilies(*peer, session) {
				report.families[f] = true
			}
		} else if !report.problem.exists() {
			report.problem = problemf(v1alpha1.ReasonBGPSessionDown,
				"the BGP session with %s is down: %s", router.Address, sessionAdvice(router, peer, session))
		}
	}

	report.summary = fmt.Sprintf("%d/%d", established, len(report.list))
	return report
}

// peerAt returns the peer with an address, or nil if the plan omits that router.
func (p *bgpPlan) peerAt(address netip.Addr) *bgp.Peer {
	for i := range p.peers {
		if p.peers[i].Address == address {
			return &p.peers[i]
		}
	}
	return nil
}

func isUpOrOpening(s bgp.Session) bool {
	notAddedYet := s.Since.IsZero()
	return s.Established || notAddedYet || time.Since(s.Since) < sessionGrace
}

// carriedFamilies returns the families that a session offers, without those that the router refused.
func carriedFamilies(peer bgp.Peer, session bgp.Session) []family {
	offered := []family{familyOf(peer.Address)}
	if peer.BothFamilies {
		offered = []family{ipv4, ipv6}
	}
	if !session.Established {
		return offered
	}

	accepted := map[family]bool{ipv4: session.IPv4, ipv6: session.IPv6}
	return slices.DeleteFunc(offered, func(f family) bool { return !accepted[f] })
}

// sessionAdvice says how to repair a session. peer is nil if the plan omits the router.
func sessionAdvice(router v1alpha1.BGPPeer, peer *bgp.Peer, session bgp.Session) string {
	const basics = "the AS numbers, the router's list of neighbors, and TCP port 179"
	secret := router.PasswordSecretRef
	switch {
	case secret != nil && peer == nil:
		return fmt.Sprintf("the proxy cannot read a password of 1 to 80 bytes from key %s of Secret %s/%s; "+
			"create it, and grant the proxies access unless it is named %s",
			secret.Key, v1alpha1.SystemNamespace, secret.Name, v1alpha1.BGPSecret)
	case session.LastError != "":
		return session.LastError + "; compare the AS numbers and IP families in the ProxyPool with the router's configuration"
	case secret != nil:
		return fmt.Sprintf("the session does not open, possibly because of a wrong password; check key %s of Secret %s/%s, %s",
			secret.Key, v1alpha1.SystemNamespace, secret.Name, basics)
	default:
		return "the session does not open; if the router expects a password, set passwordSecretRef in the ProxyPool; " +
			"otherwise check " + basics
	}
}
