package membership

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

const (
	// messagesPerHeartbeat is the number of PathMessages that fit beside a page of reports.
	messagesPerHeartbeat = 11
	maxQueuedMessages    = 256
)

// PathMessage asks a peer to connect to a port through the sender, or carries the result. It is sent only once.
type PathMessage struct {
	Address  [16]byte
	Port     uint16
	IsResult bool
	// Answered counts the handshakes that succeeded. In a request, it is 0 or WantsDatagram.
	Answered uint8
}

// WantsDatagram makes a PathMessage a request for a UDP datagram, which has no result. A peer of an earlier
// version tests the TCP port instead, if that exists.
const WantsDatagram = 0xff

// Destination returns the load balancer port to test.
func (m PathMessage) Destination() netip.AddrPort {
	return netip.AddrPortFrom(addressKey(m.Address).address(), m.Port)
}

func enqueue(queue []PathMessage, messages ...PathMessage) []PathMessage {
	queue = append(queue, messages...)
	return queue[:min(len(queue), maxQueuedMessages)]
}

func (h heartbeat) supportsPathTests() bool { return h.hasFlag(flagPathTests) }

// pathMessages returns the requests for path tests, and their results, that a peer appended to a heartbeat. It
// returns nil if the peer's version has no path tests, or if the data is malformed.
func (h heartbeat) pathMessages() []PathMessage {
	if !h.supportsPathTests() || len(h.extension) < 2 {
		return nil
	}
	messages := make([]PathMessage, h.extension[1])
	if _, err := binary.Decode(h.extension[2:], binary.BigEndian, messages); err != nil {
		return nil
	}
	return messages
}

// takeOutbox encodes the messages for the next heartbeat.
func (p *peer) takeOutbox() []byte {
	n := min(len(p.outbox), messagesPerHeartbeat)
	b, _ := binary.Append([]byte{byte(n)}, binary.BigEndian, p.outbox[:n]) // Fixed-size values always encode.
	p.outbox = p.outbox[n:]
	return b
}

// PathTesters returns the peers that can take part in a path test of an address. It prefers those that
// could take the address over.
func (g *Group) PathTesters(a netip.Addr) []Peer {
	var all, candidates []Peer
	for _, p := range g.peers {
		if !p.isHeard() || !p.isMember() || !p.last.supportsPathTests() {
			continue
		}
		all = append(all, p.Peer)
		if p.status == Ready && p.reports.of(a).isCandidate() {
			candidates = append(candidates, p.Peer)
		}
	}

	if len(candidates) > 0 {
		return candidates
	}
	return all
}

// SendPathMessage adds a message to the next heartbeats for a peer.
func (g *Group) SendPathMessage(name string, m PathMessage) {
	for _, p := range g.peers {
		if p.Name == name && p.isHeard() {
			p.outbox = enqueue(p.outbox, m)
		}
	}
}

// ReceivePathMessages calls handle for each message that has arrived since the last call.
func (g *Group) ReceivePathMessages(handle func(sender string, m PathMessage)) {
	for _, p := range g.peers {
		for _, m := range p.inbox {
			if !p.Fenced {
				handle(p.Name, m)
			}
		}
		p.inbox = nil
	}
}

// IsDraining reports whether a peer is draining.
func (g *Group) IsDraining(name string) bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return p.Name == name && p.status == Draining })
}
