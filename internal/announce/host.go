package announce

import (
	"net/netip"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/announce/bgp"
	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/relay"
)

// host is a Coordinator's only access to the kernel and the network. linuxHost implements it.
//
// The Coordinator holds its lock while it uses the host, so callbacks must come from another
// goroutine.
type host interface {
	// Links returns the host's subnets, and the extra addresses of its interfaces.
	Links() ([]link, error)
	// Interfaces returns a link without an address for each Ethernet interface.
	Interfaces() ([]link, error)
	// WatchLinks sets changed whenever the result of Links may have changed.
	WatchLinks(changed *atomic.Bool) (stop func(), err error)
	HasDefaultRoute(family) bool
	// Router returns the first next hop of a link's default route. The result is invalid if there is none.
	Router(link) netip.Addr
	// RestrictARP stops the kernel from answering on a link for the addresses on lo.
	RestrictARP(link) error
	// OpenResponder calls claimed whenever another host on the link says that it has an address.
	OpenResponder(l link, claimed func(layer2.Claim)) (responder, error)
	// OpenSocket calls receive for each packet that arrives on a UDP port.
	OpenSocket(port int, receive func(packet []byte)) (socket, error)
	StartSpeaker(bgp.Global) (speaker, error)
	NewRing(link) ring
	// Handshakes has the contract of handshake.Count. It blocks, so it is called without the lock.
	Handshakes(l link, mac string, to netip.AddrPort) (answered int, err error)
	// SendDatagram has the contract of handshake.SendDatagram. It is called without the lock.
	SendDatagram(l link, mac string, to netip.AddrPort) error
	// DeleteRelayTablesExcept deletes the relay tables of all subnets except the given ones.
	DeleteRelayTablesExcept(keep ...netip.Prefix) error
}

// responder has the methods of layer2.Responder.
type responder interface {
	Protocol
	Repeat()
	Tick()
	Probe(netip.Addr) (sent bool)
	Close()
}

// socket carries heartbeats.
type socket interface {
	Port() int
	// Send ignores errors. The recipient reports missing heartbeats.
	Send(packet []byte, to netip.AddrPort, timeout time.Duration)
	Close()
}

// speaker has the methods of bgp.Speaker.
type speaker interface {
	Protocol
	Global() bgp.Global
	SetPeers([]bgp.Peer) error
	SetCommunities([]uint32) error
	SetLastResort(map[netip.Addr]bool) error
	Session(router netip.Addr) bgp.Session
	Stop(keepRoutes bool)
}

// ring has the methods of relay.Ring.
type ring interface {
	Set(a netip.Addr, relayed bool)
	Sync(relay.Settings) error
	Arrivals() uint64
	Verify()
	Close()
}
