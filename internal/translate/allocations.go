package translate

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/lb"
)

// holder names a LoadBalancer.
type holder struct{ namespace, name string }

// allocation is a parsed Address that is allocated to this proxy's pool.
type line struct {
	name string
	// created is the creation time in Unix nanoseconds. The older Address wins a conflict.
	created int64
	holders []held
}

type held struct {
	holder
	sockets []lb.Socket
	// onHost is true if the sockets use the proxy host's addresses. If those are unknown, the sockets
	// have the unspecified address.
	own bool
}

// claim records that an Address lists a socket for a LoadBalancer.
type claim struct {
	line   *line
	index  int
	holder holder
}

// allocationIndex indexes Address objects by LoadBalancer and by socket.
type ledger struct {
	pool  string
	own   []netip.Addr
	lines map[string]*line
	// byHolder holds the sorted names of the Addresses that list each LoadBalancer.
	of map[holder][]string
	// claims holds the claims on each socket, with the winner first.
	claims map[lb.Socket][]claim
}

func newLedger(pool string, own []netip.Addr) *ledger {
	return &ledger{pool: pool, own: own, lines: map[string]*line{}, of: map[holder][]string{}, claims: map[lb.Socket][]claim{}}
}

// parseAllocation returns nil unless a is a valid Address that is allocated to the proxy pool.
func readLine(a *v1alpha1.Address, pool string, own []netip.Addr) *line {
	if a == nil || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressGranted && a.Spec.Phase != v1alpha1.AddressMoved {
		return nil
	}
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil || addr.Zone() != "" {
		return nil
	}
	addr = addr.Unmap()
	l := &line{name: a.Name, created: a.CreationTimestamp.UnixNano()}
	for _, h := range a.Spec.Holders {
		x := held{holder: holder{h.Namespace, h.Name}, own: addr.IsUnspecified()}
		for _, s := range h.Ports {
			p, port, ok := parsePort(s)
			if !ok {
				continue
			}
			for _, at := range places(addr, own) {
				x.sockets = append(x.sockets, lb.Socket{Address: at, Protocol: p, Port: port})
			}
		}
		l.holders = append(l.holders, x)
	}
	return l
}

// listenAddresses expands the unspecified address, which stands for all proxy hosts, to this host's
// addresses of the same family. If the host has none at all, it returns a unchanged, and the port
// is rejected later.
func places(a netip.Addr, own []netip.Addr) []netip.Addr {
	if !a.IsUnspecified() || len(own) == 0 {
		return []netip.Addr{a}
	}
	var out []netip.Addr
	for _, o := range own {
		if familyOf(o) == familyOf(a) {
			out = append(out, o)
		}
	}
	return out
}

// ServedAt returns where this host may have served an Address: whole IP addresses or, if the
// Address allocates a single port, the sockets of that port.
func ServedAt(a *v1alpha1.Address, own []netip.Addr) (whole []netip.Addr, sockets []lb.Socket) {
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return nil, nil
	}
	at := places(addr.Unmap(), own)
	w, err := ipam.ParseName(a.Name)
	if err != nil || w.Port == (ipam.Port{}) {
		return at, nil
	}
	for _, x := range at {
		sockets = append(sockets, lb.Socket{Address: x, Protocol: lb.Protocol(w.Port.Protocol), Port: uint16(w.Port.Number)})
	}
	return nil, sockets
}

// AllocatedOnHost reports whether an Address is allocated to the proxy pool on one of the given
// host addresses or on all proxy hosts.
func GrantedAtHost(a *v1alpha1.Address, pool string, own []netip.Addr) bool {
	if len(own) == 0 || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressGranted && a.Spec.Phase != v1alpha1.AddressMoved {
		return false
	}
	addr, err := netip.ParseAddr(a.Spec.Address)
	return err == nil && (addr.IsUnspecified() || slices.Contains(own, addr.Unmap()))
}

// FrontendsOf returns the IDs of the frontends that an Address allocates on this host.
func FrontendsOf(a *v1alpha1.Address, own []netip.Addr) []lb.FrontendID {
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return nil
	}
	var out []lb.FrontendID
	for _, at := range places(addr.Unmap(), own) {
		for _, h := range a.Spec.Holders {
			for _, s := range h.Ports {
				if p, port, ok := parsePort(s); ok {
					out = append(out, lb.FrontendID{Tenant: lb.TenantID(h.Namespace), LoadBalancer: h.Name, Address: at, Protocol: p, Port: port})
				}
			}
		}
	}
	return out
}

// parsePort reads a holder's port, such as TCP/80.
func parsePort(s string) (lb.Protocol, uint16, bool) {
	p, n, ok := strings.Cut(s, "/")
	port, err := strconv.ParseUint(n, 10, 16)
	return lb.Protocol(p), uint16(port), ok && err == nil && port > 0
}

func (l *line) equal(o *line) bool {
	if l == nil || o == nil {
		return l == o
	}
	return l.created == o.created && slices.EqualFunc(l.holders, o.holders, func(a, b held) bool {
		return a.holder == b.holder && a.own == b.own && slices.Equal(a.sockets, b.sockets)
	})
}

// set updates an Address, or removes it if a is nil. It returns the affected LoadBalancers.
func (g *ledger) set(name string, a *v1alpha1.Address) map[holder]bool {
	old, next := g.lines[name], readLine(a, g.pool, g.own)
	if old.equal(next) {
		return nil
	}
	touched := map[holder]bool{}
	g.remove(old, touched)
	g.add(next, touched)
	return touched
}

func (g *ledger) remove(l *line, touched map[holder]bool) {
	if l == nil {
		return
	}
	delete(g.lines, l.name)
	for _, h := range l.holders {
		touched[h.holder] = true
		names := slices.DeleteFunc(g.of[h.holder], func(n string) bool { return n == l.name })
		if g.of[h.holder] = names; len(names) == 0 {
			delete(g.of, h.holder)
		}
		for _, s := range h.sockets {
			left := slices.DeleteFunc(g.claims[s], func(c claim) bool { return c.line == l })
			if g.claims[s] = left; len(left) == 0 {
				delete(g.claims, s)
			}
			for _, c := range left {
				touched[c.holder] = true
			}
		}
	}
}

func (g *ledger) add(l *line, touched map[holder]bool) {
	if l == nil {
		return
	}
	g.lines[l.name] = l
	for i, h := range l.holders {
		touched[h.holder] = true
		if at, found := slices.BinarySearch(g.of[h.holder], l.name); !found {
			g.of[h.holder] = slices.Insert(g.of[h.holder], at, l.name)
		}
		for _, s := range h.sockets {
			c := claim{l, i, h.holder}
			for _, x := range g.claims[s] {
				touched[x.holder] = true
			}
			at, _ := slices.BinarySearchFunc(g.claims[s], c, compareClaims)
			g.claims[s] = slices.Insert(g.claims[s], at, c)
		}
	}
}

// compareClaims orders claims by precedence: older Address, then name, then position of the holder.
func compareClaims(a, b claim) int {
	return cmp.Or(
		cmp.Compare(a.line.created, b.line.created),
		strings.Compare(a.line.name, b.line.name),
		cmp.Compare(a.index, b.index),
	)
}

// socketsOf returns the sorted, unique sockets allocated to a LoadBalancer, including those that it
// loses in a conflict.
func (g *ledger) grants(h holder) []grant {
	var out []grant
	for _, name := range g.of[h] {
		for _, x := range g.lines[name].holders {
			if x.holder != h {
				continue
			}
			for _, s := range x.sockets {
				out = append(out, grant{s, g.claims[s][0].holder == h, x.own})
			}
		}
	}
	slices.SortFunc(out, func(a, b grant) int { return a.socket.Compare(b.socket) })
	return slices.CompactFunc(out, func(a, b grant) bool { return a.socket == b.socket })
}

type grant struct {
	socket lb.Socket
	won    bool
	// onHost is true if the address belongs to the proxy's host.
	own bool
}
