package layer2

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
)

type arpProtocol struct {
	client *arp.Client
	local  netip.Addr
}

func listenARP(ifi *net.Interface, local netip.Addr) (protocol, error) {
	c, err := arp.Dial(ifi)
	if err != nil {
		return nil, fmt.Errorf("opening an ARP socket (requires CAP_NET_RAW): %w", err)
	}
	return arpProtocol{c, local}, nil
}

// read returns the next ARP packet. A gratuitous request, in which a host asks for its own address, gets no
// answer.
func (p arpProtocol) read() (m message, err error) {
	in, _, err := p.client.Read()
	if err != nil {
		return m, err
	}
	if !in.SenderIP.IsUnspecified() {
		isAnswer := in.Operation == arp.OperationReply && in.TargetIP == p.local
		m.claim = Claim{Address: in.SenderIP, MAC: in.SenderHardwareAddr, IsAnswer: isAnswer}
	}
	if in.Operation == arp.OperationRequest && in.TargetIP != in.SenderIP {
		m.target = in.TargetIP
		m.answer = func() error { return p.send(arp.OperationReply, in.TargetIP, in.SenderHardwareAddr, in.SenderIP) }
	}
	return m, nil
}

func (p arpProtocol) send(op arp.Operation, sender netip.Addr, to net.HardwareAddr, target netip.Addr) error {
	out, err := arp.NewPacket(op, p.client.HardwareAddr(), sender, to, target)
	if err != nil {
		return err
	}
	return errors.Join(p.client.SetWriteDeadline(time.Now().Add(writeTimeout)), p.client.WriteTo(out, to))
}

// ARP requests are broadcasts, so they arrive without a subscription.
func (p arpProtocol) watch(netip.Addr) error   { return nil }
func (p arpProtocol) unwatch(netip.Addr) error { return nil }

// announce sends both forms of gratuitous ARP, because some devices accept only one.
func (p arpProtocol) announce(a netip.Addr) error {
	return errors.Join(p.send(arp.OperationRequest, a, ethernet.Broadcast, a), p.send(arp.OperationReply, a, ethernet.Broadcast, a))
}

func (p arpProtocol) probe(a netip.Addr) error {
	return p.send(arp.OperationRequest, p.local, ethernet.Broadcast, a)
}

func (p arpProtocol) close() { p.client.Close() }

// RestrictARP sets arp_ignore=1 and arp_announce=2 on an interface.
// Otherwise, the kernel of every proxy host would claim the addresses on its loopback interface.
func RestrictARP(ifi *net.Interface) error {
	const arpAnnounce, arpIgnore = 18, 19 // IPV4_DEVCONF_*
	if err := nl.ConfigureIPv4(ifi.Index, map[uint16]uint32{arpAnnounce: 2, arpIgnore: 1}); err != nil {
		return fmt.Errorf("setting arp_ignore and arp_announce (requires CAP_NET_ADMIN): %w", err)
	}
	return nil
}
