package connector

import (
	"fmt"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/link/channel"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/stack/gro"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

const (
	nic = 1
	// maxGSOSize is the size of the TCP packets that the stack builds, and that the link splits.
	maxGSOSize = 60 << 10

	maxQueuedPackets = 16384
	maxQueuedBytes   = 16 << 20
	maxQueuedPings   = 256
)

// newStack returns the userspace TCP/IP stack that terminates the connections from the tunnel. It accepts packets
// for any address and can reply from any, because it answers for every alias of the tenant.
func newStack(l *link) (*stack.Stack, error) {
	s := stack.New(stack.Options{
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, ipv6.NewProtocol},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol, udp.NewProtocol},
	})
	errs := []tcpip.Error{s.CreateNIC(nic, l.endpoint), s.SetPromiscuousMode(nic, true), s.SetSpoofing(nic, true)}
	for _, option := range []tcpip.SettableTransportProtocolOption{
		new(tcpip.TCPSACKEnabled(true)),
		// In TIME_WAIT, a forwarder ignores a new SYN from the same port, and proxies reuse ports.
		new(tcpip.TCPTimeWaitTimeoutOption(0)),
		// This makes the window scale suit the largest buffer. The relay sets the sizes.
		new(tcpip.TCPModerateReceiveBufferOption(true)),
		&tcpip.TCPReceiveBufferSizeRangeOption{Min: tcp.MinBufferSize, Default: baseReceiveBuffer, Max: maxBuffer},
	} {
		errs = append(errs, s.SetTransportProtocolOption(tcp.ProtocolNumber, option))
	}
	for _, err := range errs {
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("configuring the network stack: %s", err)
		}
	}
	s.SetRouteTable([]tcpip.Route{{Destination: header.IPv4EmptySubnet, NIC: nic}, {Destination: header.IPv6EmptySubnet, NIC: nic}})
	return s, nil
}

// linkEndpoint is the stack's side of the link.
type linkEndpoint struct {
	*channel.Endpoint
	queue       chan *stack.PacketBuffer
	queuedBytes atomic.Int64
}

func (*linkEndpoint) GSOMaxSize() uint32 { return maxGSOSize }

// WritePackets queues the stack's outgoing packets for link.Read. Like a network card, it drops packets instead of
// blocking when the queue is full.
func (e *linkEndpoint) WritePackets(packets stack.PacketBufferList) (int, tcpip.Error) {
	for _, packet := range packets.AsSlice() {
		if e.queuedBytes.Load() > maxQueuedBytes {
			break
		}
		clone := packet.Clone()
		select {
		case e.queue <- clone:
			e.queuedBytes.Add(int64(packet.Size()))
		default:
			clone.DecRef()
		}
	}
	return packets.Len(), nil
}

func (e *linkEndpoint) DeliverNetworkPacket(protocol tcpip.NetworkProtocolNumber, packet *stack.PacketBuffer) {
	e.InjectInbound(protocol, packet)
}

func (*linkEndpoint) DeliverLinkPacket(tcpip.NetworkProtocolNumber, *stack.PacketBuffer) {}

type pingHandler func(from netip.AddrPort, to netip.Addr, request ping.Request)

// link is wireguard-go's TUN device. Like a network card, it splits and merges TCP segments, and
// computes their checksums. Pings bypass the stack and its queue, so that load causes no failover.
type link struct {
	endpoint    *linkEndpoint
	onPing      pingHandler
	pings       chan []byte
	pausedUntil atomic.Pointer[time.Time]
	// events is closed by Close, and carries nothing.
	events  chan tun.Event
	mergers sync.Pool

	// Only Read uses these.
	flat     []byte
	segments segmenter
}

// newLink returns the in-memory network device between wireguard-go and the connector's userspace TCP/IP
// stack. The proxies' pings bypass the stack and go to onPing, so that load does not cause a failover.
func newLink(onPing pingHandler) *link {
	e := &linkEndpoint{Endpoint: channel.New(0, tunnel.MTU, ""), queue: make(chan *stack.PacketBuffer, maxQueuedPackets)}
	e.SupportedGSOKind = stack.HostGSOSupported
	// The proxy's conntrack has verified the checksums, and WireGuard has authenticated the packets.
	e.LinkEPCapabilities = stack.CapabilityRXChecksumOffload | stack.CapabilityTXChecksumOffload

	l := &link{endpoint: e, onPing: onPing, pings: make(chan []byte, maxQueuedPings), events: make(chan tun.Event)}
	l.mergers.New = func() any {
		merger := &gro.GRO{Dispatcher: e}
		merger.Init(true)
		return merger
	}
	l.pause(0)
	return l
}

// pause delays all outgoing packets except pings.
func (l *link) pause(d time.Duration) { l.pausedUntil.Store(new(time.Now().Add(d))) }

func (l *link) sendPing(from netip.Addr, to netip.AddrPort, reply ping.Reply) {
	select {
	case l.pings <- udpPacket(netip.AddrPortFrom(from, ping.Port), to, reply.Encode()):
	default:
	}
}

// Read implements tun.Device. wireguard-go calls it for the next packets to encrypt and send to the proxies: ping
// replies, and the stack's packets split into segments. It blocks until it has at least one.
func (l *link) Read(packets [][]byte, sizes []int, offset int) (int, error) {
	n := 0
	for n < len(packets) {
		if l.segments.more() {
			sizes[n] = l.segments.next(packets[n][offset:])
			n++
			continue
		}

		queue := l.endpoint.queue
		var resume <-chan time.Time
		if pause := time.Until(*l.pausedUntil.Load()); pause > 0 {
			queue, resume = nil, time.After(pause)
		}
		if n > 0 && len(queue)+len(l.pings) == 0 {
			break
		}
		select {
		case packet := <-l.pings:
			sizes[n] = copy(packets[n][offset:], packet)
			n++
		case packet := <-queue:
			l.load(packet)
		case <-resume:
		case <-l.events:
			return 0, os.ErrClosed
		}
	}
	return n, nil
}

// load takes one outgoing packet from the gVisor stack, and copies it into l.segments. A TCP packet can be
// far larger than the tunnel's MTU, so Read passes it to WireGuard one segment at a time.
func (l *link) load(packet *stack.PacketBuffer) {
	defer packet.DecRef()
	l.endpoint.queuedBytes.Add(-int64(packet.Size()))
	views, unused := packet.AsViewList()
	l.flat = l.flat[:0]
	for view := views.Front(); view != nil; view = view.Next() {
		l.flat = append(l.flat, view.AsSlice()...)
	}
	l.segments = segmenter{packet: l.flat[unused:], mss: int(packet.GSOOptions.MSS)}
}

// Write implements tun.Device. wireguard-go calls it with decrypted packets from the proxies, each
// starting at offset. Pings go to onPing, and all other packets go to the gVisor stack. Write lowers
// the MSS of SYNs so that replies fit the tunnel, and merges TCP segments to save the stack work.
func (l *link) Write(packets [][]byte, offset int) (int, error) {
	merger := l.mergers.Get().(*gro.GRO)
	defer l.mergers.Put(merger)
	for _, bytes := range packets {
		bytes = bytes[offset:]
		ip, protocol, payload := parse(bytes)
		if protocol == header.UDPProtocolNumber && l.receivePing(ip, payload) {
			continue
		}
		if protocol == header.TCPProtocolNumber {
			clampMSS(payload, len(bytes)-len(payload))
		}

		packet := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithData(bytes)})
		packet.NetworkProtocolNumber = networkOf(addressOf(ip.SourceAddress()))
		packet.RXChecksumValidated = true
		if protocol == header.TCPProtocolNumber && len(packets) > 1 {
			merger.Enqueue(packet)
		} else {
			l.endpoint.InjectInbound(packet.NetworkProtocolNumber, packet)
		}
		packet.DecRef()
	}
	merger.Flush()
	return len(packets), nil
}

// receivePing reports whether a datagram is addressed to the connector's ping port, and so must bypass the stack. It
// passes a valid request to onPing.
func (l *link) receivePing(ip header.Network, datagram header.UDP) bool {
	to := addressOf(ip.DestinationAddress())
	if tunneladdr.IndexOf(to) >= ping.Slots || len(datagram) < header.UDPMinimumSize || datagram.DestinationPort() != ping.Port {
		return false
	}
	if request, ok := ping.DecodeRequest(datagram.Payload()); ok {
		l.onPing(netip.AddrPortFrom(addressOf(ip.SourceAddress()), datagram.SourcePort()), to, request)
	}
	return true
}

func (l *link) Close() error {
	close(l.events)
	return nil
}

func (l *link) Events() <-chan tun.Event { return l.events }
func (*link) BatchSize() int             { return conn.IdealBatchSize }
func (*link) File() *os.File             { return nil }
func (*link) MTU() (int, error)          { return tunnel.MTU, nil }
func (*link) Name() (string, error)      { return "netstack", nil }
