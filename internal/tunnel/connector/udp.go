package connector

import (
	"container/list"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

const (
	flowTimeout = 5 * time.Minute
	// activeFlowAge is the idle time below which an evicted flow counts as lost. Many NATs forget a flow after it.
	activeFlowAge = 30 * time.Second
	// maxEarlyDatagrams limits the datagrams that wait for their target to be published.
	maxEarlyDatagrams = 64
)

type flowID struct{ proxy, alias netip.AddrPort }

func flowOf(id stack.TransportEndpointID) flowID {
	return flowID{
		proxy: netip.AddrPortFrom(addressOf(id.RemoteAddress), id.RemotePort),
		alias: netip.AddrPortFrom(addressOf(id.LocalAddress), id.LocalPort),
	}
}

type flow struct {
	flowID
	target  destination
	conn    *net.UDPConn
	used    time.Time
	element *list.Element
	entry   *fairshare.Entry[string, *flow]
}

// udpForwarder gives each flow a socket. The stack only fragments and reassembles, and buffers nothing.
type udpForwarder struct {
	stack     *stack.Stack
	targets   *targets
	metrics   *metrics
	shortages *shortages
	limit     int
	early     chan struct{}
	scratch   scratchPool

	mu sync.Mutex
	// flows is nil after close.
	flows map[flowID]*flow
	// byUse starts with the flow that has been idle for longest.
	byUse list.List
	// tracker has the same order for each Service.
	tracker fairshare.Tracker[string, *flow]
}

func newUDPForwarder(s *stack.Stack, targets *targets, metrics *metrics, shortages *shortages, limit int) *udpForwarder {
	u := &udpForwarder{
		stack: s, targets: targets, metrics: metrics, shortages: shortages, limit: limit,
		early: make(chan struct{}, maxEarlyDatagrams),
		flows: map[flowID]*flow{},
	}
	s.SetTransportProtocolHandler(header.UDPProtocolNumber, u.handle)
	return u
}

// handle receives a UDP datagram from the tunnel, and forwards it to the target behind its alias. If the alias is
// not published yet, a limited number of datagrams wait in the background. It always returns true, which tells the
// stack that the packet is handled.
func (u *udpForwarder) handle(endpoints stack.TransportEndpointID, packet *stack.PacketBuffer) bool {
	payload := packet.Data().AsRange().ToSlice()
	// Clients share the proxy's address, so reassembly can mix up their fragments.
	udp := header.UDP(packet.TransportHeader().Slice())
	mayBeReassembled := packet.Size() > maxTCPPacket && udp.Checksum() != 0
	if mayBeReassembled && !udp.IsChecksumValid(endpoints.RemoteAddress, endpoints.LocalAddress, checksum.Checksum(payload, 0)) {
		return true
	}

	id := flowOf(endpoints)
	if target, ok := u.targets.find(lb.UDP, id.alias); ok {
		u.forward(id, target, payload)
		return true
	}
	select {
	case u.early <- struct{}{}:
		go u.forwardLater(id, payload)
	default:
		u.metrics.unpublished.Inc()
	}
	return true
}

// forwardLater handles a datagram that arrived before the connector learned of its target. It waits briefly for the
// target, and otherwise answers "port unreachable".
func (u *udpForwarder) forwardLater(id flowID, payload []byte) {
	defer func() { <-u.early }()
	target, ok := u.targets.await(context.Background(), lb.UDP, id.alias)
	if !ok {
		u.metrics.unpublished.Inc()
		u.refuse(id)
		return
	}
	u.forward(id, target, payload)
}

// forward sends a datagram to the target through its flow's socket. If the socket's buffer is full, it drops the
// datagram, because waiting would stall the whole tunnel.
func (u *udpForwarder) forward(id flowID, target destination, payload []byte) {
	f, err := u.open(id, target)
	if err != nil {
		u.metrics.dialFailed.Inc()
		return
	}
	raw, err := f.conn.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { _, err = unix.Write(int(fd), payload) })
	if err == nil {
		u.metrics.uploaded.Add(float64(len(payload)))
	} else if errors.Is(err, unix.ECONNREFUSED) {
		u.refuse(id)
	}
}

// open returns the flow for a datagram. Each flow has its own socket to the target, so that replies reach the right
// client. It creates one if the flow is new or the alias now has another target, and evicts a flow at the limit.
func (u *udpForwarder) open(id flowID, target destination) (*flow, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch f := u.flows[id]; {
	case u.flows == nil:
		return nil, net.ErrClosed
	case f != nil && f.target.address == target.address:
		u.touch(f)
		return f, nil
	case f != nil:
		u.remove(f)
	case len(u.flows) >= u.limit:
		u.makeRoom(target.holder)
	}

	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(target.address))
	if err != nil {
		return nil, err
	}
	f := &flow{flowID: id, target: target, conn: conn, used: time.Now()}
	f.element = u.byUse.PushBack(f)
	f.entry = u.tracker.Add(f, 1, target.holder.path()...)
	u.flows[id] = f
	u.metrics.flows.Inc()
	go u.relayReplies(f)
	return f, nil
}

// makeRoom evicts one flow from a full table: the least recently used flow of a Service that holds more than the
// newcomer, or else of the newcomer's own Service. The caller must hold u.mu.
func (u *udpForwarder) makeRoom(newcomer holder) {
	path := newcomer.path()
	loser := u.tracker.Victim(0, path...).Oldest()
	if loser == nil {
		loser = u.tracker.Heaviest(path...).Oldest()
	}

	// Most flows carry one query, and stay only because UDP has no end. Their loss affects nobody.
	if time.Since(loser.Item.used) < activeFlowAge {
		u.shortages.record(udpFlows, loser.Item.target)
	}
	u.remove(loser.Item)
}

func (u *udpForwarder) oldest() *flow { return u.byUse.Front().Value.(*flow) }

func (u *udpForwarder) touch(f *flow) {
	f.used = time.Now()
	u.byUse.MoveToBack(f.element)
	f.entry.Touch()
}

func (u *udpForwarder) remove(f *flow) {
	delete(u.flows, f.flowID)
	u.byUse.Remove(f.element)
	f.entry.Remove()
	u.metrics.flows.Dec()
	_ = f.conn.Close()
}

func (u *udpForwarder) expire(now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for len(u.flows) > 0 && now.Sub(u.oldest().used) > flowTimeout {
		u.remove(u.oldest())
	}
}

func (u *udpForwarder) close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, f := range u.flows {
		u.remove(f)
	}
	u.flows = nil
}

// relayReplies sends the target's datagrams back through the tunnel, with the alias as their source, until the
// flow's socket is closed.
func (u *udpForwarder) relayReplies(f *flow) {
	raw, err := f.conn.SyscallConn()
	if err != nil {
		return
	}
	relayOne := func(fd uintptr) bool {
		scratch := u.scratch.get()
		defer u.scratch.put(scratch)
		n, err := unix.Read(int(fd), scratch[header.UDPMinimumSize:])
		if err == nil {
			datagram := scratch[:header.UDPMinimumSize+n]
			encodeUDP(datagram, f.alias, f.proxy)
			u.send(f.flowID, header.UDPProtocolNumber, datagram)
			u.metrics.downloaded.Add(float64(n))
		} else if errors.Is(err, unix.ECONNREFUSED) {
			u.refuse(f.flowID)
		}
		return !errors.Is(err, unix.EAGAIN)
	}
	for !errors.Is(raw.Read(relayOne), net.ErrClosed) {
		u.mu.Lock()
		u.touch(f)
		u.mu.Unlock()
	}
}

// refuse tells the client with an ICMP "port unreachable" that the target is unpublished or does not listen. The
// error quotes the alias on lane 0, because the proxy's conntrack knows the flow by that address.
func (u *udpForwarder) refuse(id flowID) {
	quoted := udpPacket(id.proxy, netip.AddrPortFrom(tunneladdr.OnLane(id.alias.Addr(), 0), id.alias.Port()), nil)
	message := append(make([]byte, header.ICMPv4MinimumSize), quoted...)
	if id.alias.Addr().Is4() {
		icmp := header.ICMPv4(message)
		icmp.SetType(header.ICMPv4DstUnreachable)
		icmp.SetCode(header.ICMPv4PortUnreachable)
		icmp.SetChecksum(^checksum.Checksum(icmp, 0))
		u.send(id, header.ICMPv4ProtocolNumber, icmp)
		return
	}
	icmp := header.ICMPv6(message)
	icmp.SetType(header.ICMPv6DstUnreachable)
	icmp.SetCode(header.ICMPv6PortUnreachable)
	icmp.SetChecksum(transportChecksum(header.ICMPv6ProtocolNumber, stackAddress(id.alias), stackAddress(id.proxy), icmp))
	u.send(id, header.ICMPv6ProtocolNumber, icmp)
}

// send sends a UDP or ICMP message to the proxy. Their headers have the same length.
func (u *udpForwarder) send(id flowID, protocol tcpip.TransportProtocolNumber, message []byte) {
	route, err := u.stack.FindRoute(nic, stackAddress(id.alias), stackAddress(id.proxy), networkOf(id.alias.Addr()), false)
	if err != nil {
		return
	}
	defer route.Release()
	packet := stack.NewPacketBuffer(stack.PacketBufferOptions{
		ReserveHeaderBytes: int(route.MaxHeaderLength()) + header.UDPMinimumSize,
		Payload:            buffer.MakeWithData(message[header.UDPMinimumSize:]),
	})
	defer packet.DecRef()
	copy(packet.TransportHeader().Push(header.UDPMinimumSize), message)
	packet.TransportProtocolNumber = protocol
	_ = route.WritePacket(stack.NetworkHeaderParams{Protocol: protocol, TTL: ttl}, packet)
}
