package direct

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// host describes the interfaces of the proxy's host.
type host struct {
	// devices lists the interfaces on which clients' packets are forwarded directly.
	devices []device
	// addresses holds all addresses of the host.
	addresses map[netip.Addr]bool
}

// device is an Ethernet interface.
type device struct {
	index int
	name  string
	// subnets holds the interface's addresses with their prefix lengths.
	subnets []netip.Prefix
}

// location says how this host reaches a node. The zero value means that the node is behind a router.
type location struct {
	isLocal bool
	// device is the index of the interface on the node's subnet, and source is the host's address there.
	device int
	source netip.Addr
}

func (l location) isReachable() bool { return l.isLocal || l.device != 0 }

func (h *host) locate(address netip.Addr) location {
	if h.addresses[address] {
		return location{isLocal: true}
	}
	return h.subnetOf(address)
}

// subnetOf returns the interface with the most specific subnet that contains address, even if the address is
// the host's own. It returns the zero location for a broadcast address, or if no subnet contains the address.
func (h *host) subnetOf(address netip.Addr) (best location) {
	bestBits := -1
	for _, d := range h.devices {
		for _, subnet := range d.subnets {
			if isBroadcast(subnet, address) {
				return location{} // Every host on the subnet would get the packets.
			}
			if subnet.Contains(address) && subnet.Bits() > bestBits {
				best = location{device: d.index, source: subnet.Addr()}
				bestBits = subnet.Bits()
			}
		}
	}
	return best
}

// isBroadcast reports whether address is the broadcast address of a subnet. A /31 has none.
func isBroadcast(subnet netip.Prefix, address netip.Addr) bool {
	return address.Is4() && subnet.Bits() < 31 && subnet.Contains(address) && !subnet.Contains(address.Next())
}

func (h *host) hasSameDevices(other *host) bool {
	return slices.EqualFunc(h.devices, other.devices, func(a, b device) bool { return a.index == b.index && a.name == b.name })
}

// hostReader reads the host's interfaces.
type hostReader struct {
	inNamespace func(func() error) error
	// sockets and current are nil until a frontend needs them. The caller of read updates current.
	sockets *sockets
	current *host
}

// read reads the host's interfaces, and opens the sockets for that if necessary.
func (r *hostReader) read() (*host, error) {
	if r.sockets == nil {
		err := r.inNamespace(func() (err error) {
			r.sockets, err = openSockets()
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("opening sockets: %w", err)
		}
	}
	return r.sockets.readHost()
}

func (r *hostReader) close() {
	if r.sockets != nil {
		r.sockets.close()
	}
}

// sockets gives access to the interfaces and neighbors of a network namespace.
type sockets struct {
	routes *netlink.Handle
	// packets sends frames, and receives none.
	packets int
}

// openSockets opens sockets in the namespace of the calling thread.
func openSockets() (*sockets, error) {
	routes, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	packets, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		routes.Close()
		return nil, err
	}
	return &sockets{routes, packets}, nil
}

func (s *sockets) close() {
	s.routes.Close()
	unix.Close(s.packets)
}

// dump repeats a netlink dump until no concurrent change interrupts it.
func dump[T any](list func() ([]T, error)) (items []T, err error) {
	for range 5 {
		if items, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return items, err
}

// readHost reads the host's addresses, and finds the Ethernet interfaces on which clients' packets can
// arrive: those with a default route, and those with a subnet that do not lead to the host's own Pods.
func (s *sockets) readHost() (*host, error) {
	links, err := dump(s.routes.LinkList)
	if err != nil {
		return nil, fmt.Errorf("listing interfaces: %w", err)
	}
	addresses, err := dump(func() ([]netlink.Addr, error) { return s.routes.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("listing addresses: %w", err)
	}

	h := &host{addresses: map[netip.Addr]bool{}}
	subnets := map[int][]netip.Prefix{}
	for _, a := range addresses {
		address := toAddr(a.IP)
		h.addresses[address] = true
		if bits, size := a.Mask.Size(); bits < size && address.IsGlobalUnicast() {
			subnets[a.LinkIndex] = append(subnets[a.LinkIndex], netip.PrefixFrom(address, bits))
		}
	}

	uplinks := s.defaultRouteDevices()
	for _, link := range links {
		attrs := link.Attrs()
		facesClients := uplinks[attrs.Index] || len(subnets[attrs.Index]) > 0 && !facesPods(link, links)
		if attrs.EncapType == "ether" && facesClients {
			h.devices = append(h.devices, device{attrs.Index, attrs.Name, subnets[attrs.Index]})
		}
	}
	return h, nil
}

// defaultRouteDevices returns the interfaces of the routes to the Internet.
func (s *sockets) defaultRouteDevices() map[int]bool {
	devices := map[int]bool{}
	for _, documentationAddress := range []string{"203.0.113.1", "2001:db8::1"} {
		routes, _ := s.routes.RouteGet(net.ParseIP(documentationAddress)) // It fails without a route.
		for _, r := range routes {
			devices[r.LinkIndex] = true
		}
	}
	return devices
}

// facesPods reports whether an interface connects the host to its own Pods or containers. Nodes of other
// clusters have no route to those, so their connections need NAT. readHost therefore attaches no direct
// forwarding rules to such an interface.
func facesPods(link netlink.Link, all []netlink.Link) bool {
	switch link.Type() {
	case "openvswitch":
		return true
	case "bridge":
		isUplink := func(port netlink.Link) bool {
			return port.Attrs().MasterIndex == link.Attrs().Index && port.Type() != "veth"
		}
		return !slices.ContainsFunc(all, isUplink)
	}
	return false
}

// neighbor identifies a host on the subnet of an interface.
type neighbor struct {
	device  int
	address netip.Addr
}

// readNeighbors returns the MAC addresses of the neighbors that answer ARP or NDP.
func (s *sockets) readNeighbors() (map[neighbor]net.HardwareAddr, error) {
	entries, err := dump(func() ([]netlink.Neigh, error) { return s.routes.NeighList(0, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("listing neighbors: %w", err)
	}

	const resolved = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE | netlink.NUD_PERMANENT
	macs := map[neighbor]net.HardwareAddr{}
	for _, e := range entries {
		if e.State&resolved != 0 && len(e.HardwareAddr) > 0 {
			macs[neighbor{e.LinkIndex, toAddr(e.IP)}] = e.HardwareAddr
		}
	}
	return macs, nil
}

// resolve makes the kernel find or confirm the MAC address of a neighbor, as if it sent a packet there.
func (s *sockets) resolve(n neighbor) error {
	return s.routes.NeighSet(&netlink.Neigh{LinkIndex: n.device, IP: n.address.AsSlice(), Flags: netlink.NTF_USE})
}

// send sends an IP packet to a MAC address. It bypasses the host's own rules for Services.
func (s *sockets) send(device int, mac net.HardwareAddr, etherType uint16, packet []byte) error {
	to := &unix.SockaddrLinklayer{Ifindex: device, Protocol: networkOrder(etherType), Halen: uint8(len(mac))}
	copy(to.Addr[:], mac)
	return unix.Sendto(s.packets, packet, 0, to)
}

func networkOrder(value uint16) uint16 { return binary.NativeEndian.Uint16(nft.Network16(value)) }

func toAddr(ip net.IP) netip.Addr {
	address, _ := netip.AddrFromSlice(ip)
	return address.Unmap()
}
