package nftables

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"fairlead.dev/fairlead/internal/lb"
	"github.com/google/nftables/expr"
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
	// synProxyMark is the packet mark of an ACK that the SYN proxy is about to check.
	synProxyMark = 0x1bfa1000

	// synProxyMSS is the only TCP option that the SYN proxy offers, because it answers before it knows the
	// target's. Every IPv6 path supports this segment size. Window scaling would need timestamps, which
	// the kernel rewrites. A target that sends SYN cookies itself would read a random scale from them.
	synProxyMSS = 1220

	// afterRelay is a hook priority between the relay's chain and prerouting_filter.
	afterRelay = -140
	// beforeConntrack is the hook priority that nft calls raw.
	beforeConntrack = -300
)

// synProxy makes the kernel answer the SYNs for flooded ports with SYN cookies. The kernel opens a
// connection to a target only when the client returns its cookie, which a forged address cannot do.
// That connection enters the main table through its output chain.
//
// The rules have a table of their own that exists only during a flood, so they cost nothing otherwise.
// The table is the only record of the protected ports.
type synProxy struct {
	d      *Dataplane
	layout *layout
	sets   map[*family]synProxySets
	// mayExist is false if the table is known not to exist.
	mayExist bool
}

// synProxySets holds the sets of one IP family. Each has an element for every protected port.
type synProxySets struct {
	// syns counts the clients' SYNs, and opened those that the kernel sends toward the targets.
	syns, opened *set
	// cookies outlives the others by cookieTimeout.
	cookies *set
}

// protectedPort is what the table says about one port.
type protectedPort struct {
	// remaining is the time until the port stops sending cookies. It is zero after that.
	remaining time.Duration
	// syns and opened count since the last renewal.
	syns, opened uint64
}

func synProxyTable(mainTable string) string { return mainTable + "_synproxy" }

func newSYNProxy(d *Dataplane) *synProxy {
	p := &synProxy{
		d:        d,
		layout:   &layout{table: synProxyTable(d.layout.table)},
		sets:     map[*family]synProxySets{},
		mayExist: true,
	}
	for _, f := range d.layout.families() {
		ports := func(name string, timeout time.Duration) *set {
			return p.layout.add(&set{
				name:    name + f.suffix,
				keyType: f.frontends.keyType,
				keyLen:  f.frontends.keyLen,
				timeout: timeout,
				counter: true,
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
func (p *synProxy) chains() []chain {
	untrackSYNs := chain{name: "untrack_syns", kind: "filter", hook: unix.NF_INET_PRE_ROUTING, priority: beforeConntrack}
	markACKs := chain{name: "mark_acks", kind: "filter", hook: unix.NF_INET_PRE_ROUTING, priority: afterRelay}
	skipNAT := chain{name: "skip_nat", kind: "nat", hook: unix.NF_INET_PRE_ROUTING, priority: afterRelay}
	countOpened := chain{name: "count_opened", kind: "filter", hook: unix.NF_INET_LOCAL_OUT, priority: beforeConntrack}
	// A load balancer address may or may not be assigned to the host.
	input := chain{name: "input", kind: "filter", hook: unix.NF_INET_LOCAL_IN, priority: beforeConntrack}
	forward := chain{name: "forward", kind: "filter", hook: unix.NF_INET_FORWARD, priority: beforeConntrack}

	isPlainACK := tcpFlags(flagFin|flagSyn|flagRst|flagAck, flagAck, expr.CmpOpEq)
	setMark := []expr.Any{
		&expr.Immediate{Register: 1, Data: u32le(synProxyMark)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true},
	}
	proxy := []expr.Any{&expr.SynProxy{Mss: synProxyMSS}}

	for _, f := range p.d.layout.families() {
		sets := p.sets[f]
		portIn := func(s *set) []expr.Any { return join(f.match(), f.loadFrontendKey(), []expr.Any{lookup(s)}) }
		// Only the first NAT chain that translates a connection applies, even if it changes nothing.
		keepDestination := []expr.Any{
			network(1, f.daddr, f.addrLen),
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.nfproto), RegAddrMin: 1},
		}
		hasNoConnection := hasState(expr.CtStateBitNEW | expr.CtStateBitINVALID)
		answerSYN := join(hasState(expr.CtStateBitUNTRACKED), isInitialSYN(), portIn(sets.cookies), proxy)

		untrackSYNs.rules = append(untrackSYNs.rules, join(isInitialSYN(), portIn(sets.syns), []expr.Any{&expr.Notrack{}}))
		markACKs.rules = append(markACKs.rules, join(hasNoConnection, isPlainACK, portIn(sets.cookies), setMark))
		skipNAT.rules = append(skipNAT.rules, join(hasPacketMark(synProxyMark), f.match(), keepDestination))
		countOpened.rules = append(countOpened.rules, join(isInitialSYN(), portIn(sets.opened)))
		input.rules = append(input.rules, answerSYN)
		forward.rules = append(forward.rules, answerSYN)
	}

	checkCookie := join(hasPacketMark(synProxyMark), isTCP(), proxy)
	input.rules = append(input.rules, checkCookie)
	forward.rules = append(forward.rules, checkCookie)
	return []chain{untrackSYNs, markACKs, skipNAT, countOpened, input, forward}
}

// sync protects the flooded ports, and renews the protection of those whose flood continues. It
// deletes the table after the last protection has expired.
func (p *synProxy) sync(flooded []lb.Socket) error {
	if len(flooded) == 0 && !p.mayExist {
		return nil
	}

	handle, err := p.layout.handle(p.d.counts)
	if err != nil {
		return fmt.Errorf("looking up nftables table inet %s: %w", p.layout.table, err)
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
		err = deleteTable(p.d.counts, p.layout.table)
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
	p.d.metrics.setFloodedPorts(slices.Collect(maps.Keys(ports)))
	return nil
}

func (p *synProxy) read() (map[lb.Socket]protectedPort, error) {
	ports := map[lb.Socket]protectedPort{}
	var errs []error
	readSet := func(s *set, update func(*protectedPort, dumpedElement)) {
		errs = append(errs, p.layout.elements(p.d.counts, s, func(e dumpedElement) {
			at, _ := socketOf(e.key)
			port := ports[at]
			update(&port, e)
			ports[at] = port
		}))
	}

	for _, sets := range p.sets {
		readSet(sets.cookies, func(*protectedPort, dumpedElement) {})
		readSet(sets.opened, func(port *protectedPort, e dumpedElement) { port.opened = e.packets })
		readSet(sets.syns, func(port *protectedPort, e dumpedElement) {
			port.syns = e.packets
			port.remaining = e.expires
		})
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("reading nftables table inet %s: %w", p.layout.table, err)
	}
	return ports, nil
}

// portsToRenew returns the ports whose protection must start or be extended.
func (p *synProxy) portsToRenew(ports map[lb.Socket]protectedPort, flooded []lb.Socket) []lb.Socket {
	var renew []lb.Socket
	for at, port := range ports {
		isDue := port.remaining > 0 && port.remaining < synProxyTimeout/2
		if isDue && port.syns >= port.opened+unansweredCookies && p.d.serves(at) {
			renew = append(renew, at)
		}
	}

	for _, at := range flooded {
		if ports[at].remaining == 0 && p.d.serves(at) && p.hasRoute(at) {
			renew = append(renew, at)
		}
	}
	return renew
}

// hasRoute reports whether the host has a route to a load balancer address. Without one, the kernel
// discards a SYN before the SYN proxy sees it. Connecting a UDP socket sends no packet.
func (p *synProxy) hasRoute(at lb.Socket) bool {
	err := p.d.ns.do(func() error {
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
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, tableAttrs(p.layout.table))
	for _, s := range p.layout.sets {
		p.layout.addSet(b, s)
	}

	w := &ruleWriter{b: b, table: p.layout.table}
	for _, c := range p.chains() {
		w.addChain(c)
		for _, rule := range c.rules {
			w.addRule(c.name, rule)
		}
	}
	if err := p.d.counts.Commit(b); err != nil {
		return fmt.Errorf("creating nftables table inet %s (requires the kernel module nft_synproxy): %w", p.layout.table, err)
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
		sets := p.sets[p.d.layout.familyOf(at.Address)]
		key := frontendKey(at)
		port, hasCookies := existing[at]
		if hasCookies {
			c.delete(sets.cookies, owner{}, key)
		}
		if port.remaining > 0 {
			c.delete(sets.syns, owner{}, key)
			c.delete(sets.opened, owner{}, key)
		} else {
			p.d.log.Warn("answering a SYN flood with SYN cookies", "address", at.Address, "port", at.Port)
		}

		for _, s := range []*set{sets.syns, sets.opened, sets.cookies} {
			c.add(s, owner{}, key, nil, "")
		}
	}
	return c.commit(p.d.counts)
}

// serves reports whether a load balancer uses the port.
func (d *Dataplane) serves(at lb.Socket) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.sockets[at]
	return s != nil && s.have != nil
}

// deleteTable deletes an inet table. It returns nil if the table does not exist.
func deleteTable(c *nl.Conn, name string) error {
	b := &nl.Batch{}
	b.Add(unix.NFT_MSG_DELTABLE, 0, unix.NFPROTO_INET, tableAttrs(name))
	if err := c.Commit(b); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("deleting nftables table inet %s: %w", name, err)
	}
	return nil
}
