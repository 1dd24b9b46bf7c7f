package nftables

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	// synProxyTimeout is how long a port stays protected unless the data plane renews its protection.
	// It covers a restart of the proxy.
	synProxyTimeout = time.Minute
	// cookieTimeout is how much longer the port accepts the cookies that it has sent.
	cookieTimeout = 10 * time.Second
	// A flood continues while unansweredCookies more SYNs arrive than connections open, within half of
	// synProxyTimeout. Such a flood would reach floodHandshakes before its entries expire.
	unansweredCookies = floodHandshakes / 4

	// synProxyMSS is the only TCP option that the SYN proxy offers, because it answers before it knows the
	// target's. Every IPv6 path supports this segment size. Window scaling would need timestamps, which
	// the kernel rewrites. A target that sends SYN cookies itself would read a random scale from them.
	synProxyMSS = 1220
)

// synProxy makes the kernel answer the SYNs for flooded ports with SYN cookies. The kernel opens a
// connection to a target only when the client returns its cookie, which a forged address cannot do.
// That connection enters the main table through its output chain.
//
// The rules have a table of their own that exists only during a flood, so they cost nothing otherwise.
// The table is the only record of the protected ports.
//
// It runs on the limiter's goroutine. Other goroutines may only call protectedPorts.
type synProxy struct {
	log  *slog.Logger
	conn *nl.Conn
	ns   *namespace
	// serves reports whether a load balancer uses a port.
	serves func(lb.Socket) bool
	// main describes the main table, and layout that of the SYN proxy.
	main, layout *layout
	sets         map[*family]synProxySets
	// mayExist is false if the table is known not to exist.
	mayExist bool
	// isSupported tests the kernel at the first flood.
	isSupported func() bool
	// protected holds the ports that the table had after the last sync.
	protected atomic.Pointer[[]lb.Socket]
}

// synProxySets holds the sets of one IP family. Each has an element for every protected port.
type synProxySets struct {
	// syns counts the clients' SYNs, and opened those that the kernel sends toward the targets.
	syns, opened *nft.Set
	// cookies outlives the others by cookieTimeout.
	cookies *nft.Set
}

// protectedPort is what the table says about one port.
type protectedPort struct {
	// remaining is the time until the port stops sending cookies. It is zero after that.
	remaining time.Duration
	// syns and opened count since the last renewal.
	syns, opened uint64
}

func synProxyTable(main nft.Table) nft.Table { return inetTable(main.Name + "_synproxy") }

// newSYNProxy returns the part of the flood protection that makes the kernel answer SYNs to flooded ports with
// SYN cookies. It only describes the sets of its nftables table, which exists only during a flood.
func newSYNProxy(log *slog.Logger, main *layout, conns *connections, serves func(lb.Socket) bool) *synProxy {
	p := &synProxy{
		log:         log,
		conn:        conns.counts,
		ns:          conns.ns,
		serves:      serves,
		main:        main,
		layout:      &layout{table: synProxyTable(main.table)},
		sets:        map[*family]synProxySets{},
		mayExist:    true,
		isSupported: sync.OnceValue(func() bool { return mayHave(log, conns.counts, feature.SYNProxy) }),
	}
	for _, f := range main.families() {
		ports := func(name string, timeout time.Duration) *nft.Set {
			return p.layout.add(&nft.Set{
				Name:    name + f.Suffix,
				KeyType: f.frontends.KeyType,
				KeyLen:  f.frontends.KeyLen,
				Timeout: timeout,
				Counter: true,
			})
		}
		p.sets[f] = synProxySets{
			syns:    ports("syns", synProxyTimeout),
			opened:  ports("opened", synProxyTimeout),
			cookies: ports("cookies", synProxyTimeout+cookieTimeout),
		}
	}
	return p
}

// chains returns the rules for a protected port. A connection passes them in three steps:
//
//  1. untrack_syns keeps the client's SYN out of conntrack, and input or forward answers it with a cookie.
//  2. mark_acks marks the client's ACK, and skip_nat keeps the main table from resetting it. Then input or
//     forward checks the cookie.
//  3. The kernel sends a new SYN in the client's name, which count_opened counts.
func (p *synProxy) chains() []nft.Chain {
	untrackSYNs := nft.FilterChain("untrack_syns", unix.NF_INET_PRE_ROUTING, netfilter.PriorityRaw)
	markACKs := nft.FilterChain("mark_acks", unix.NF_INET_PRE_ROUTING, netfilter.PrioritySYNProxyMark)
	skipNAT := nft.NATChain("skip_nat", unix.NF_INET_PRE_ROUTING, netfilter.PrioritySYNProxySkipNAT)
	countOpened := nft.FilterChain("count_opened", unix.NF_INET_LOCAL_OUT, netfilter.PriorityRaw)
	// A load balancer address may or may not be assigned to the host.
	input := nft.FilterChain("input", unix.NF_INET_LOCAL_IN, netfilter.PriorityRaw)
	forward := nft.FilterChain("forward", unix.NF_INET_FORWARD, netfilter.PriorityRaw)

	isPlainACK := nft.TCPFlagsAre(controlFlags, nft.ACK)
	hasNoConnection := nft.HasState(nft.StateNew | nft.StateInvalid)
	setMark := nft.SetPacketMark(nft.Constant(nft.Host32(netfilter.PacketMarkSYNProxy)...))
	isMarked := hasPacketMark(netfilter.PacketMarkSYNProxy)
	proxy := nft.SYNProxy(synProxyMSS)

	for _, f := range p.main.families() {
		sets := p.sets[f]
		untrackSYNs.Add(isInitialSYN(), f.SocketIn(sets.syns), nft.NoTrack())
		markACKs.Add(hasNoConnection, isPlainACK, f.SocketIn(sets.cookies), setMark)
		// Only the first NAT chain that translates a connection applies, even if it changes nothing.
		skipNAT.Add(isMarked, f.Match(), f.DNAT(f.Destination()))
		countOpened.Add(isInitialSYN(), f.SocketIn(sets.opened))

		answerSYN := nft.Join(nft.HasState(nft.StateUntracked), isInitialSYN(), f.SocketIn(sets.cookies), proxy)
		input.Add(answerSYN)
		forward.Add(answerSYN)
	}

	checkCookie := nft.Join(isMarked, nft.IsTCP(), proxy)
	input.Add(checkCookie)
	forward.Add(checkCookie)
	return []nft.Chain{untrackSYNs, markACKs, skipNAT, countOpened, input, forward}
}

// sync protects the flooded ports, and renews the protection of those whose flood continues. It
// deletes the table after the last protection has expired.
func (p *synProxy) sync(flooded []lb.Socket) error {
	if len(flooded) == 0 && !p.mayExist {
		return nil
	}

	handle, err := p.layout.table.Handle(p.conn)
	if err != nil {
		return fmt.Errorf("looking up nftables table inet %s: %w", p.layout.table.Name, err)
	}
	exists := handle != 0
	ports := map[lb.Socket]protectedPort{}
	if exists {
		if ports, err = p.read(); err != nil {
			return err
		}
	}

	renew := p.portsToRenew(ports, flooded)
	switch {
	case !exists && len(renew) > 0:
		err = p.createTable()
	case exists && len(ports)+len(renew) == 0:
		err = p.layout.table.Purge(p.conn)
	}
	if err != nil {
		return err
	}
	p.mayExist = len(ports)+len(renew) > 0

	if err := p.renew(renew, ports); err != nil {
		return err
	}
	for _, at := range renew {
		ports[at] = protectedPort{remaining: synProxyTimeout}
	}
	protected := slices.Collect(maps.Keys(ports))
	p.protected.Store(&protected)
	return nil
}

// protectedPorts returns the ports that were protected after the last sync.
func (p *synProxy) protectedPorts() []lb.Socket {
	if ports := p.protected.Load(); ports != nil {
		return *ports
	}
	return nil
}

// read returns the ports that the SYN proxy's table protects, with their remaining time and the counters that show
// whether the flood continues.
func (p *synProxy) read() (map[lb.Socket]protectedPort, error) {
	ports := map[lb.Socket]protectedPort{}
	var errs []error
	readSet := func(s *nft.Set, update func(*protectedPort, nft.Element)) {
		errs = append(errs, p.layout.table.Elements(p.conn, s, func(e nft.Element) {
			at, _ := nft.DecodeSocket(e.Key)
			port := ports[at]
			update(&port, e)
			ports[at] = port
		}))
	}

	for _, sets := range p.sets {
		readSet(sets.cookies, func(*protectedPort, nft.Element) {})
		readSet(sets.opened, func(port *protectedPort, e nft.Element) { port.opened = e.Packets })
		readSet(sets.syns, func(port *protectedPort, e nft.Element) {
			port.syns = e.Packets
			port.remaining = e.Expires
		})
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("reading nftables table inet %s: %w", p.layout.table.Name, err)
	}
	return ports, nil
}

// portsToRenew returns the ports that must start or continue to answer with SYN cookies. ports holds the
// protected ones, and flooded those with many incomplete handshakes. A protected port no longer shows such
// handshakes, so its protection is extended if it still gets far more SYNs than connections.
func (p *synProxy) portsToRenew(ports map[lb.Socket]protectedPort, flooded []lb.Socket) []lb.Socket {
	var renew []lb.Socket
	for at, port := range ports {
		isDue := port.remaining > 0 && port.remaining < synProxyTimeout/2
		if isDue && port.syns >= port.opened+unansweredCookies && p.serves(at) {
			renew = append(renew, at)
		}
	}

	for _, at := range flooded {
		if ports[at].remaining == 0 && p.serves(at) && p.isSupported() && p.hasRoute(at) {
			renew = append(renew, at)
		}
	}
	return renew
}

// hasRoute reports whether the host has a route to a load balancer address. Without one, the kernel
// discards a SYN before the SYN proxy sees it. Connecting a UDP socket sends no packet.
func (p *synProxy) hasRoute(at lb.Socket) bool {
	err := p.ns.do(func() error {
		c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(at.Address, at.Port)))
		if err != nil {
			return err
		}
		return c.Close()
	})
	return err == nil
}

func (p *synProxy) createTable() error {
	b := &nl.Batch{}
	p.layout.table.Create(b, p.layout.sets, p.chains())
	if err := p.conn.Commit(b); err != nil {
		return fmt.Errorf("creating nftables table inet %s: %w", p.layout.table.Name, err)
	}
	return nil
}

// renew replaces the elements of the given ports, which restarts their timeouts and counters.
// existing holds the ports that the table has.
func (p *synProxy) renew(ports []lb.Socket, existing map[lb.Socket]protectedPort) error {
	if len(ports) == 0 {
		return nil
	}

	c := newChange(p.layout)
	for _, at := range ports {
		sets := p.sets[p.main.familyOf(at.Address)]
		key := nft.SocketKey(at)
		port, hasCookies := existing[at]
		if hasCookies {
			c.delete(sets.cookies, owner{}, key)
		}
		if port.remaining > 0 {
			c.delete(sets.syns, owner{}, key)
			c.delete(sets.opened, owner{}, key)
		} else {
			p.log.Warn("answering a SYN flood with SYN cookies", "address", at.Address, "port", at.Port)
		}

		for _, s := range []*nft.Set{sets.syns, sets.opened, sets.cookies} {
			c.add(s, owner{}, key, nil, "")
		}
	}
	return c.commit(p.conn)
}
