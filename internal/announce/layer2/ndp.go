package layer2

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/ndp"
	"golang.org/x/net/ipv6"
)

// groupsPerSocket keeps a socket's multicast memberships within net.core.optmem_max, which is
// 20 KiB on older kernels.
const groupsPerSocket = 200

type ndpProtocol struct {
	conn *ndp.Conn
	ifi  *net.Interface
	// source holds the source address and interface of outgoing packets.
	source *ipv6.ControlMessage
	// groups holds the joined solicited-node groups. Addresses with the same last 24 bits share one.
	groups  map[netip.Addr]*group
	sockets []*groupSocket
}

type group struct {
	socket *groupSocket
	refs   int
}

// groupSocket only holds multicast memberships. The packets arrive on ndpProtocol.conn.
type groupSocket struct {
	*ipv6.PacketConn
	groups int
}

// listenNDP opens the socket with which the proxy announces IPv6 addresses on an interface by neighbor
// discovery, the IPv6 counterpart of ARP. local is the source address of the messages that it sends.
func listenNDP(ifi *net.Interface, local netip.Addr) (protocol, error) {
	c, _, err := ndp.Listen(ifi, ndp.Unspecified)
	if err != nil {
		return nil, fmt.Errorf("opening an NDP socket (requires CAP_NET_RAW): %w", err)
	}
	var filter ipv6.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv6.ICMPTypeNeighborSolicitation)
	filter.Accept(ipv6.ICMPTypeNeighborAdvertisement)
	if err := errors.Join(c.SetICMPFilter(&filter), c.SetControlMessage(ipv6.FlagInterface|ipv6.FlagHopLimit, true)); err != nil {
		c.Close()
		return nil, fmt.Errorf("configuring an NDP socket: %w", err)
	}
	source := &ipv6.ControlMessage{HopLimit: ndp.HopLimit, Src: local.AsSlice(), IfIndex: ifi.Index}
	return &ndpProtocol{conn: c, ifi: ifi, source: source, groups: map[netip.Addr]*group{}}, nil
}

// read returns the next neighbor solicitation or advertisement. It returns an empty message for a packet from
// another interface, or whose hop limit shows that a router has forwarded it.
func (p *ndpProtocol) read() (m message, err error) {
	buf := make([]byte, 256)
	n, cm, from, err := p.conn.ReadRaw(buf)
	if err != nil || cm == nil || cm.IfIndex != p.ifi.Index || cm.HopLimit != ndp.HopLimit {
		return m, err
	}
	in, err := ndp.ParseMessage(buf[:n])
	switch in := in.(type) {
	case *ndp.NeighborSolicitation:
		if from.WithZone("").IsUnspecified() { // Duplicate address detection.
			from = netip.IPv6LinkLocalAllNodes()
		}
		m.target = in.TargetAddress
		m.answer = func() error { return p.advertise(in.TargetAddress, from) }
	case *ndp.NeighborAdvertisement:
		for _, o := range in.Options {
			if o, ok := o.(*ndp.LinkLayerAddress); ok {
				m.claim = Claim{Address: in.TargetAddress, MAC: o.Addr, IsAnswer: in.Solicited}
			}
		}
	}
	return m, err
}

func (p *ndpProtocol) send(m ndp.Message, to netip.Addr) error {
	return errors.Join(p.conn.SetWriteDeadline(time.Now().Add(writeTimeout)), p.conn.WriteTo(m, p.source, to))
}

func (p *ndpProtocol) advertise(a, to netip.Addr) error {
	return p.send(&ndp.NeighborAdvertisement{
		Solicited:     !to.IsMulticast(),
		Override:      true,
		TargetAddress: a,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: p.ifi.HardwareAddr}},
	}, to)
}

func (p *ndpProtocol) announce(a netip.Addr) error {
	return p.advertise(a, netip.IPv6LinkLocalAllNodes())
}

// probe asks which host on the link has an IPv6 address. The proxy uses the answers to detect another host on
// a load balancer's address, and to learn whether the host of a silent peer is still up.
func (p *ndpProtocol) probe(a netip.Addr) error {
	to, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	return p.send(&ndp.NeighborSolicitation{
		TargetAddress: a,
		Options:       []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: p.ifi.HardwareAddr}},
	}, to)
}

// watch joins the solicited-node multicast group of an IPv6 address that the proxy announces, because
// neighbors send their requests for the address to that group. Addresses can share a group, so it counts
// references.
func (p *ndpProtocol) watch(a netip.Addr) error {
	address, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	if g := p.groups[address]; g != nil {
		g.refs++
		return nil
	}

	s, err := p.freeSocket()
	if err == nil {
		err = s.JoinGroup(p.ifi, &net.IPAddr{IP: address.AsSlice()})
	}
	if err != nil {
		return fmt.Errorf("joining multicast group %s: %w", address, err)
	}
	s.groups++
	p.groups[address] = &group{socket: s, refs: 1}
	return nil
}

// unwatch leaves the solicited-node group of an address, unless another address needs it.
func (p *ndpProtocol) unwatch(a netip.Addr) error {
	address, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return err
	}
	g := p.groups[address]
	g.refs--
	if g.refs > 0 {
		return nil
	}

	delete(p.groups, address)
	g.socket.groups--
	return g.socket.LeaveGroup(p.ifi, &net.IPAddr{IP: address.AsSlice()})
}

// freeSocket returns a socket that can join another multicast group, and opens one if all are full.
func (p *ndpProtocol) freeSocket() (*groupSocket, error) {
	for _, s := range p.sockets {
		if s.groups < groupsPerSocket {
			return s, nil
		}
	}
	c, err := net.ListenPacket("udp6", "[::]:0")
	if err != nil {
		return nil, err
	}
	s := &groupSocket{PacketConn: ipv6.NewPacketConn(c)}
	p.sockets = append(p.sockets, s)
	return s, nil
}

func (p *ndpProtocol) close() {
	p.conn.Close()
	for _, s := range p.sockets {
		s.Close()
	}
}
