package announce

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/bgp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	defaultHoldTime    = 9 * time.Second
	defaultRestartTime = 30 * time.Second
	defaultBFDInterval = 300 * time.Millisecond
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

// bgpState is the part of a Coordinator that concerns BGP.
type bgpState struct {
	bgpPlan
	// speaker is nil if the plan is zero, or if the speaker failed to start.
	speaker speaker
	// connected is true once the speaker has been given the peers.
	connected bool
	err       error
}

// configureBGP starts, replaces or stops the speaker. connectBGP adds the peers later.
func (c *Coordinator) configureBGP() {
	b := &c.bgp
	b.bgpPlan = planBGP(c.options.Name, c.config, c.links)
	b.connected = false
	b.err = nil

	if b.speaker != nil && b.speaker.Global() != b.global {
		c.stopSpeaker()
	}
	if b.speaker == nil && b.global.ASN != 0 {
		b.speaker, b.err = c.host.StartSpeaker(b.global)
	}
	if b.speaker != nil {
		b.err = b.speaker.SetCommunities(b.communities)
	}
}

func (c *Coordinator) stopSpeaker() {
	for _, r := range c.routes {
		if r.Mode == lb.AnnounceBGP {
			c.withdraw(r)
		}
	}

	const keepRoutes = false
	c.bgp.speaker.Stop(keepRoutes)
	c.bgp.speaker = nil
}

// connectBGP opens the sessions. It runs once this proxy knows which routes to advertise.
func (c *Coordinator) connectBGP() {
	b := &c.bgp
	if b.speaker == nil || b.connected {
		return
	}

	b.connected = true
	if err := b.speaker.SetPeers(b.peers); err != nil {
		b.err = err
	}
}

// hasSessionFor reports whether an established session carries the routes of a family.
func (b *bgpState) hasSessionFor(f family) bool {
	if b.speaker == nil {
		return false
	}
	return slices.ContainsFunc(b.peers, func(peer bgp.Peer) bool {
		session := b.speaker.Session(peer.Address)
		return session.Established && slices.Contains(carriedFamilies(peer, session), f)
	})
}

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

// shareSessionsWith lets a family without a session of its own use the sessions on the interface.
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

// usableRouters omits the routers whose address is invalid or whose password is missing.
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
