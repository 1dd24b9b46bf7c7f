package layer2

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"golang.org/x/sys/unix"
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

func (p arpProtocol) read() (m message, err error) {
	in, _, err := p.client.Read()
	if err != nil {
		return m, err
	}
	if !in.SenderIP.IsUnspecified() {
		m.sender, m.mac = in.SenderIP, in.SenderHardwareAddr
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
// It uses netlink because /proc/sys is read-only in containers.
func RestrictARP(ifi *net.Interface) error {
	const inetConf, arpAnnounce, arpIgnore = 1, 18, 19 // IFLA_INET_CONF and IPV4_DEVCONF_*
	c, err := nl.Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer c.Close()

	var attrs nl.Attrs
	spec := attrs.Begin(unix.IFLA_AF_SPEC)
	family := attrs.Begin(unix.AF_INET)
	conf := attrs.Begin(inetConf)
	attrs.Bytes(arpAnnounce, binary.NativeEndian.AppendUint32(nil, 2))
	attrs.Bytes(arpIgnore, binary.NativeEndian.AppendUint32(nil, 1))
	attrs.End(conf)
	attrs.End(family)
	attrs.End(spec)

	head := make([]byte, unix.SizeofIfInfomsg)
	binary.NativeEndian.PutUint32(head[4:], uint32(ifi.Index))
	if err := c.Do(unix.RTM_SETLINK, 0, head, attrs); err != nil {
		return fmt.Errorf("setting arp_ignore and arp_announce (requires CAP_NET_ADMIN): %w", err)
	}
	return nil
}
