package announce

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/bgp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	defaultHoldTime    = 9 * time.Second
	defaultRestartTime = 30 * time.Second
	defaultBFDInterval = 300 * time.Millisecond
)

// bgpState is the part of a Coordinator that concerns BGP.
type bgpState struct {
	// speaker is nil if the pool has no BGP peers for this proxy.
	speaker speaker
	// interfaceName is the interface towards the first directly connected router. Without such a
	// router, it is the first interface of the ProxyPool, or "".
	interfaceName string
	peers         []bgp.Peer
	// connected is true once the speaker has been given the peers.
	connected bool
	err       error
}

// configureBGP starts, replaces or stops the speaker. connectBGP adds the peers later.
func (c *Coordinator) configureBGP() {
	b, spec := &c.bgp, c.config.Pool.BGP
	b.peers, b.interfaceName, b.connected, b.err = nil, "", false, nil
	var global bgp.Global
	if spec != nil && len(spec.Peers) > 0 {
		global = c.planBGP(spec)
	}
	if b.speaker != nil && b.speaker.Global() != global {
		for _, r := range c.routes {
			if r.Mode == lb.AnnounceBGP {
				c.withdraw(r)
			}
		}
		b.speaker.Stop(false)
		b.speaker = nil
	}
	if b.speaker == nil && global.ASN != 0 {
		b.speaker, b.err = c.host.StartSpeaker(global)
	}
	if b.speaker != nil {
		var communities []uint32
		for _, text := range spec.Communities {
			var high, low uint32
			fmt.Sscanf(text, "%d:%d", &high, &low) // The CRD validates the format.
			communities = append(communities, high<<16|low)
		}
		b.err = b.speaker.SetCommunities(communities)
	}
}

// planBGP sets the peers and the interface, and returns the settings of the speaker.
func (c *Coordinator) planBGP(spec *v1alpha1.BGP) bgp.Global {
	b := &c.bgp
	for _, p := range spec.Peers {
		address, err := netip.ParseAddr(p.Address)
		if l := containing(c.links, address); l != nil {
			b.interfaceName = cmp.Or(b.interfaceName, l.name)
		}
		password, ok := c.config.Passwords[p.Address]
		if err != nil || p.PasswordSecretRef != nil && !ok {
			continue
		}
		peer := bgp.Peer{Address: address, ASN: uint32(p.ASN), Password: string(password), Multihop: p.Multihop, HoldTime: duration(p.HoldTime, defaultHoldTime)}
		if p.BFD != nil {
			peer.BFDInterval = duration(p.BFD.Interval, defaultBFDInterval)
		} else {
			peer.RestartTime = duration(p.RestartTime, defaultRestartTime)
		}
		b.peers = append(b.peers, peer)
	}
	if interfaces := c.config.Pool.Interfaces; len(interfaces) > 0 {
		b.interfaceName = cmp.Or(b.interfaceName, interfaces[0])
	}
	id := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(c.o.Name)))
	g := bgp.Global{ASN: uint32(spec.LocalASN), RouterID: netip.AddrFrom4([4]byte(id)), NextHop4: netip.IPv4Unspecified(), NextHop6: netip.IPv6Unspecified()}
	if l := firstOn(c.links, true, b.interfaceName); l != nil {
		g.RouterID = l.address.Addr()
	}
	// An IP family without a session of its own uses the sessions on the interface.
	for is4, nextHop := range map[bool]*netip.Addr{true: &g.NextHop4, false: &g.NextHop6} {
		own := firstOn(c.links, is4, b.interfaceName)
		if own == nil || slices.ContainsFunc(b.peers, func(p bgp.Peer) bool { return p.Address.Is4() == is4 }) {
			continue
		}
		*nextHop = own.address.Addr()
		for i, p := range b.peers {
			l := containing(c.links, p.Address)
			b.peers[i].BothFamilies = l != nil && l.name == own.name
		}
	}
	return g
}

// connectBGP opens the sessions. It runs once this proxy knows which routes to advertise.
func (c *Coordinator) connectBGP() {
	if b := &c.bgp; b.speaker != nil && !b.connected {
		b.connected, b.err = true, cmp.Or(b.speaker.SetPeers(b.peers), b.err)
	}
}

func duration(d *metav1.Duration, otherwise time.Duration) time.Duration {
	if d == nil {
		return otherwise
	}
	return d.Duration
}
