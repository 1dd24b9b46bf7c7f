// Package layer2 attracts the traffic for addresses on the local subnet, by answering ARP (RFC 826) and NDP
// (RFC 4861) requests for them. The process answers, not the kernel, so a host without a running proxy claims
// nothing.
//
// Start reading at Responder.
package layer2

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// A new owner announces an address at once, and again after these numbers of ticks.
	firstRepeat, lastRepeat = 2, 10
	// burst is the number of addresses that are announced in one tick.
	burst = 1000
	// writeTimeout keeps a congested interface from delaying heartbeats.
	writeTimeout = 20 * time.Millisecond
)

// Claim is another host's statement that it has an address.
type Claim struct {
	Address netip.Addr
	MAC     net.HardwareAddr
	// IsAnswer is true if the packet answers a request of this host.
	IsAnswer bool
}

// message is an ARP or NDP packet.
type message struct {
	// claim is zero in a packet that only asks.
	claim Claim
	// target is the address that a request asks for. answer replies that it is at this host.
	target netip.Addr
	answer func() error
}

// protocol is ARP or NDP on one interface. Only read may be called concurrently.
type protocol interface {
	read() (message, error)
	// watch and unwatch start and stop receiving the requests for an address.
	watch(netip.Addr) error
	unwatch(netip.Addr) error
	announce(netip.Addr) error
	probe(netip.Addr) error
	close()
}

// Responder answers requests for the addresses of one IP family on one interface. It is safe for
// concurrent use.
type Responder struct {
	log      *slog.Logger
	errorLog rate.Sometimes

	mu       sync.Mutex
	protocol protocol
	owned    map[netip.Addr]bool
	// fresh holds the ticks since the first announcement of the addresses that need more of them.
	fresh map[netip.Addr]int
}

// Listen returns a Responder for the IP family of local, an address of the interface. It requires
// CAP_NET_RAW. It calls seen, from its own goroutine, whenever another host claims an address.
func Listen(ifi *net.Interface, local netip.Addr, log *slog.Logger, seen func(Claim)) (*Responder, error) {
	listen := listenARP
	if local.Is6() {
		listen = listenNDP
	}
	p, err := listen(ifi, local)
	if err != nil {
		return nil, err
	}

	r := &Responder{
		log:      log,
		errorLog: rate.Sometimes{Interval: time.Minute},
		protocol: p,
		owned:    map[netip.Addr]bool{},
		fresh:    map[netip.Addr]int{},
	}
	go r.serve(ifi.HardwareAddr.String(), seen)
	return r, nil
}

// serve answers the requests for the announced addresses, and passes other hosts' claims to seen, until the
// Responder is closed.
func (r *Responder) serve(ownMAC string, seen func(Claim)) {
	for {
		m, err := r.protocol.read()
		switch {
		case err != nil && r.isClosed():
			return
		case err != nil: // The packet was malformed, or the interface went down.
			continue
		}
		r.mu.Lock()
		if r.owned[m.target] {
			r.logFailure(m.answer())
		}
		r.mu.Unlock()
		if m.claim.MAC != nil && m.claim.MAC.String() != ownMAC {
			seen(m.claim)
		}
	}
}

func (r *Responder) isClosed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.owned == nil
}

func (r *Responder) logFailure(err error) {
	if err != nil {
		r.errorLog.Do(func() { r.log.Warn("failed to send an ARP or NDP packet", "err", err) })
	}
}

// Announce starts answering for an address. The next Tick tells the neighbors.
func (r *Responder) Announce(a netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.protocol.watch(a); err != nil {
		return err
	}
	r.owned[a] = true
	r.fresh[a] = 0
	return nil
}

// Withdraw stops answering for an address.
func (r *Responder) Withdraw(a netip.Addr) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.owned, a)
	delete(r.fresh, a)
	return r.protocol.unwatch(a)
}

// Repeat tells the neighbors about all addresses again.
func (r *Responder) Repeat() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := range r.owned {
		r.fresh[a] = 0
	}
}

// Tick sends the gratuitous ARP packets or unsolicited neighbor advertisements that are due. First
// announcements take precedence over repetitions.
func (r *Responder) Tick() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var first, again []netip.Addr
	for a, age := range r.fresh {
		switch age {
		case 0:
			first = append(first, a)
		case firstRepeat, lastRepeat:
			again = append(again, a)
		default:
			r.fresh[a]++
		}
	}

	due := append(first, again...)
	for _, a := range due[:min(len(due), burst)] {
		if err := r.protocol.announce(a); err != nil {
			r.logFailure(err)
			return
		}
		r.fresh[a]++
		if r.fresh[a] > lastRepeat {
			delete(r.fresh, a)
		}
	}
}

// Probe asks who has an address. An answer results in a call to the function passed to Listen.
// Probe reports whether it sent the request.
func (r *Responder) Probe(a netip.Addr) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.protocol.probe(a)
	r.logFailure(err)
	return err == nil
}

// Close stops answering. The Responder must not be used afterwards.
func (r *Responder) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.owned = nil
	r.protocol.close()
}
