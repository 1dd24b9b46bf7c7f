package announce

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/announce/bgp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	defaultHoldTime    = 9 * time.Second
	defaultRestartTime = 30 * time.Second
	defaultBFDInterval = 300 * time.Millisecond
	// sessionGrace is how long a BGP session may take to come up before that is reported.
	sessionGrace = 10 * time.Second
)

// bgpPlan is the BGP configuration of one host. It is zero if the pool has no routers for the proxy.
type bgpPlan struct {
	global bgp.Global
	// interfaceName is the interface towards the first directly connected router. Without such a
	// router, it is the first interface of the ProxyPool, or "".
	interfaceName string
	// peers lacks the routers whose password is missing.
	peers       []bgp.Peer
	communities []uint32
}

// bgpSessions owns the BGP speaker and its sessions with the routers. Coordinator.mu guards it.
type bgpSessions struct {
	startSpeaker func(bgp.Global) (speaker, error)

	plan bgpPlan
	// speaker is nil if the plan is zero, or if the speaker failed to start.
	speaker speaker
	// connected is true once the speaker has been given the peers.
	connected bool
	// err is the last error of the speaker. Only configure clears it.
	err error
}

// configure starts, replaces or stops the speaker. It calls withdrawRoutes before it stops one.
// connect adds the peers later.
func (b *bgpSessions) configure(plan bgpPlan, withdrawRoutes func()) {
	b.plan = plan
	b.connected = false
	b.err = nil

	if b.speaker != nil && b.speaker.Global() != plan.global {
		withdrawRoutes()

		const keepRoutes = false
		b.speaker.Stop(keepRoutes)
		b.speaker = nil
	}
	if b.speaker == nil && plan.global.ASN != 0 {
		b.speaker, b.err = b.startSpeaker(plan.global)
	}
	if b.speaker != nil {
		b.err = b.speaker.SetCommunities(plan.communities)
	}
}

// close ends the sessions when the proxy stops. With keepRoutes, the routers wait for a restart.
func (b *bgpSessions) close(keepRoutes bool) {
	if b.speaker != nil {
		b.speaker.Stop(keepRoutes)
	}
}

// setLastResort replaces the addresses for which the routers should prefer other proxies. It needs
// a speaker.
func (b *bgpSessions) setLastResort(addresses map[netip.Addr]bool) {
	if err := b.speaker.SetLastResort(addresses); err != nil {
		b.err = err
	}
}

// connect opens the BGP sessions, once for each configuration. The Coordinator calls it only when it knows
// which routes to advertise, because after a graceful restart, a router drops the routes that a new session
// lacks.
func (b *bgpSessions) connect() {
	if b.speaker == nil || b.connected {
		return
	}

	b.connected = true
	if err := b.speaker.SetPeers(b.plan.peers); err != nil {
		b.err = err
	}
}

// hasSessionFor reports whether an established session carries the routes of a family. Heartbeats carry the
// result, so that peers leave a BGP route only to a proxy that can attract its traffic.
func (b *bgpSessions) hasSessionFor(f family) bool {
	if b.speaker == nil {
		return false
	}
	return slices.ContainsFunc(b.plan.peers, func(peer bgp.Peer) bool {
		session := b.speaker.Session(peer.Address)
		return session.Established && slices.Contains(carriedFamilies(peer, session), f)
	})
}

// planBGP computes this host's BGP settings from the ProxyPool and the host's links. It returns the zero plan
// if the pool has no routers for this proxy.
func planBGP(proxyName string, config *Config, links []link) bgpPlan {
	spec := config.Pool.BGP
	if spec == nil || len(spec.Peers) == 0 {
		return bgpPlan{}
	}

	plan := bgpPlan{
		interfaceName: bgpInterface(config.Pool, links),
		peers:         usableRouters(spec.Peers, config.Passwords),
		communities:   parseCommunities(spec.Communities),
	}
	plan.global = bgp.Global{
		ASN:      uint32(spec.LocalASN),
		RouterID: routerID(proxyName, firstLinkOn(links, ipv4, plan.interfaceName)),
		NextHop4: netip.IPv4Unspecified(),
		NextHop6: netip.IPv6Unspecified(),
	}
	plan.shareSessionsWith(ipv4, links)
	plan.shareSessionsWith(ipv6, links)
	return plan
}

// shareSessionsWith handles an IP family that has no router of its own, such as IPv6 if all routers have IPv4
// addresses. The sessions on the plan's interface then carry that family too, with the host's address on that
// interface as the next hop.
func (p *bgpPlan) shareSessionsWith(f family, links []link) {
	hasSession := slices.ContainsFunc(p.peers, func(peer bgp.Peer) bool { return familyOf(peer.Address) == f })
	own := firstLinkOn(links, f, p.interfaceName)
	if hasSession || own == nil {
		return
	}

	if f == ipv4 {
		p.global.NextHop4 = own.address.Addr()
	} else {
		p.global.NextHop6 = own.address.Addr()
	}
	for i, peer := range p.peers {
		l := linkContaining(links, peer.Address)
		p.peers[i].BothFamilies = l != nil && l.name == p.interfaceName
	}
}

// bgpInterface returns the interface on which BGP traffic is expected: the one toward the first directly
// connected router, or else the ProxyPool's first interface, or "". For BGP addresses, proxies exchange
// heartbeats and relay connections on its subnets.
func bgpInterface(pool v1alpha1.ProxyPoolSpec, links []link) string {
	for _, router := range pool.BGP.Peers {
		address, _ := netip.ParseAddr(router.Address) // No link contains an invalid address.
		if l := linkContaining(links, address); l != nil {
			return l.name
		}
	}
	if len(pool.Interfaces) > 0 {
		return pool.Interfaces[0]
	}
	return ""
}

// usableRouters converts the ProxyPool's routers to BGP peers, and omits those whose address is invalid or
// whose password is missing. A session uses either BFD or graceful restart.
func usableRouters(routers []v1alpha1.BGPPeer, passwords map[string][]byte) []bgp.Peer {
	var peers []bgp.Peer
	for _, router := range routers {
		address, err := netip.ParseAddr(router.Address)
		if err != nil {
			continue
		}
		password, hasPassword := passwords[router.Address]
		if router.PasswordSecretRef != nil && !hasPassword {
			continue
		}

		peer := bgp.Peer{
			Address:  address,
			ASN:      uint32(router.ASN),
			Password: string(password),
			HoldTime: durationOr(router.HoldTime, defaultHoldTime),
		}
		if router.BFD != nil {
			peer.BFDInterval = durationOr(router.BFD.Interval, defaultBFDInterval)
		} else {
			peer.RestartTime = durationOr(router.RestartTime, defaultRestartTime)
		}
		peers = append(peers, peer)
	}
	return peers
}

// routerID returns the host's address on an IPv4 link, or a hash of the proxy's name if l is nil.
func routerID(proxyName string, l *link) netip.Addr {
	if l != nil {
		return l.address.Addr()
	}

	var id [4]byte
	binary.BigEndian.PutUint32(id[:], crc32.ChecksumIEEE([]byte(proxyName)))
	return netip.AddrFrom4(id)
}

func parseCommunities(texts []string) []uint32 {
	var communities []uint32
	for _, text := range texts {
		var high, low uint32
		fmt.Sscanf(text, "%d:%d", &high, &low) // The CRD validates the format.
		communities = append(communities, high<<16|low)
	}
	return communities
}

func durationOr(d *metav1.Duration, otherwise time.Duration) time.Duration {
	if d == nil {
		return otherwise
	}
	return d.Duration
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

// describe returns the state of the BGP sessions for the Proxy's status, with advice for the first one that is
// down. It also notes which IP families have a session, to diagnose addresses that cannot be advertised. spec
// must be the settings from which b.plan was made.
func (b *bgpSessions) describe(spec *v1alpha1.BGP) sessionReport {
	if b.speaker == nil {
		return sessionReport{}
	}

	report := sessionReport{families: map[family]bool{}}
	established := 0
	for _, router := range spec.Peers {
		address, _ := netip.ParseAddr(router.Address) // The plan has no peer with an invalid address.
		session := b.speaker.Session(address)
		report.list = append(report.list, v1alpha1.BGPSession{Peer: router.Address, Established: session.Established})
		if session.Established {
			established++
		}

		peer := b.plan.peerAt(address)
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
