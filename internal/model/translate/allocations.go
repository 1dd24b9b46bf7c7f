package translate

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
)

// holder identifies a LoadBalancer that uses an Address.
type holder struct{ namespace, name string }

// allocation is a parsed Address that is allocated to this proxy's pool.
type allocation struct {
	name string
	// created is the creation time in Unix nanoseconds. The older Address wins a conflict.
	created int64
	// translated is true if clients connect to another address.
	translated bool
	holders    []holderSockets
}

type holderSockets struct {
	holder
	sockets []lb.Socket
	// onHost is true if the ports are served on the proxy host's own IP addresses. If the proxy has
	// none configured, the sockets have the address 0.0.0.0 or ::.
	onHost bool
}

// claim records that an Address assigns an IP, protocol and port to a LoadBalancer.
type claim struct {
	allocation *allocation
	index      int
	holder     holder
}

// allocationIndex indexes Address objects by LoadBalancer and by socket.
type allocationIndex struct {
	pool      string
	hostAddrs []netip.Addr
	byName    map[string]*allocation
	// byHolder maps each LoadBalancer to the sorted names of the Address objects allocated to it.
	byHolder map[holder][]string
	// claims maps each socket to the LoadBalancers that it is assigned to. If there are several, the
	// proxy serves only the first.
	claims   map[lb.Socket][]claim
	external externalIndex
}

// newAllocationIndex returns an empty index of the Address objects of one proxy pool, from which the proxy
// learns the sockets to serve for each LoadBalancer. hostAddrs are this host's own addresses, for Addresses
// that allocate a port on all hosts of the pool.
func newAllocationIndex(pool string, hostAddrs []netip.Addr) *allocationIndex {
	return &allocationIndex{
		pool:      pool,
		hostAddrs: hostAddrs,
		byName:    map[string]*allocation{},
		byHolder:  map[holder][]string{},
		claims:    map[lb.Socket][]claim{},
		external:  newExternalIndex(hostAddrs),
	}
}

// parseAllocation converts an Address to the sockets (IP address, protocol and port) that this proxy may serve
// for each of its holders. The IP address 0.0.0.0 or :: stands for hostAddrs, the host's own addresses. It
// returns nil if the Address is invalid, is being released or deleted, or is not allocated to the given proxy
// pool.
func parseAllocation(a *v1alpha1.Address, pool string, hostAddrs []netip.Addr) *allocation {
	if a == nil || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressAllocated && a.Spec.Phase != v1alpha1.AddressMoved {
		return nil
	}
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil || addr.Zone() != "" {
		return nil
	}
	addr = addr.Unmap()
	l := &allocation{name: a.Name, created: a.CreationTimestamp.UnixNano(), translated: len(a.Spec.Public) > 0}
	for _, h := range a.Spec.Holders {
		x := holderSockets{holder: holder{h.Namespace, h.Name}, onHost: addr.IsUnspecified()}
		for _, s := range h.Ports {
			p, port, ok := parsePort(s)
			if !ok {
				continue
			}
			for _, at := range listenAddresses(addr, hostAddrs) {
				x.sockets = append(x.sockets, lb.Socket{Address: at, Protocol: p, Port: port})
			}
		}
		l.holders = append(l.holders, x)
	}
	return l
}

// listenAddresses returns the IPs to listen on for address a. It expands 0.0.0.0 or :: to this
// host's own addresses of that family, unless hostAddrs is empty.
func listenAddresses(a netip.Addr, hostAddrs []netip.Addr) []netip.Addr {
	if !a.IsUnspecified() || len(hostAddrs) == 0 {
		return []netip.Addr{a}
	}
	var out []netip.Addr
	for _, o := range hostAddrs {
		if familyOf(o) == familyOf(a) {
			out = append(out, o)
		}
	}
	return out
}

// ServedAt returns what an Address object reserves on this proxy host: entire IP addresses, or only sockets if
// the Address allocates a single port. While the Address is being released, the proxy uses the result to find
// the frontends that keep it from confirming the release. hostAddrs are the host's own IP addresses.
func ServedAt(a *v1alpha1.Address, hostAddrs []netip.Addr) (whole []netip.Addr, sockets []lb.Socket) {
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return nil, nil
	}
	at := listenAddresses(addr.Unmap(), hostAddrs)
	w, err := ipam.ParseName(a.Name)
	if err != nil || w.Port == (ipam.Port{}) {
		return at, nil
	}
	for _, x := range at {
		sockets = append(sockets, lb.Socket{Address: x, Protocol: lb.Protocol(w.Port.Protocol), Port: uint16(w.Port.Number)})
	}
	return nil, sockets
}

// AllocatedOnHost reports whether a is allocated to the given proxy pool and uses one of this
// host's own IP addresses.
func AllocatedOnHost(a *v1alpha1.Address, pool string, hostAddrs []netip.Addr) bool {
	if len(hostAddrs) == 0 || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressAllocated && a.Spec.Phase != v1alpha1.AddressMoved {
		return false
	}
	addr, err := netip.ParseAddr(a.Spec.Address)
	return err == nil && (addr.IsUnspecified() || slices.Contains(hostAddrs, addr.Unmap()))
}

// FrontendsOf returns the IDs of the frontends (IP address, protocol and port) that an Address allows this
// proxy host to serve. The proxy uses them to tell which Address a frontend belongs to when it reports on a
// release.
func FrontendsOf(a *v1alpha1.Address, hostAddrs []netip.Addr) []lb.FrontendID {
	addr, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return nil
	}
	var out []lb.FrontendID
	for _, at := range listenAddresses(addr.Unmap(), hostAddrs) {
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

// parsePort parses a string such as TCP/80.
func parsePort(s string) (lb.Protocol, uint16, bool) {
	p, n, ok := strings.Cut(s, "/")
	port, err := strconv.ParseUint(n, 10, 16)
	return lb.Protocol(p), uint16(port), ok && err == nil && port > 0
}

// equal reports whether two versions of an Address give the same sockets to the same LoadBalancers, with the
// same age and NAT. If so, the index needs no update. Either can be nil.
func (l *allocation) equal(o *allocation) bool {
	if l == nil || o == nil {
		return l == o
	}
	if l.created != o.created || l.translated != o.translated {
		return false
	}
	return slices.EqualFunc(l.holders, o.holders, func(a, b holderSockets) bool {
		return a.holder == b.holder && a.onHost == b.onHost && slices.Equal(a.sockets, b.sockets)
	})
}

// set updates an Address, or removes it if a is nil. It returns the affected LoadBalancers.
func (g *allocationIndex) set(name string, a *v1alpha1.Address) map[holder]bool {
	old, next := g.byName[name], parseAllocation(a, g.pool, g.hostAddrs)
	touched := map[holder]bool{}
	g.external.set(name, a, next, touched)
	if old.equal(next) {
		return touched
	}
	g.remove(old, touched)
	g.add(next, touched)
	return touched
}

// remove takes the parsed Address l, which may be nil, out of the index. It adds to touched the LoadBalancers that
// must be translated again: the holders of l, and those that claim one of the same sockets and may now get it.
func (g *allocationIndex) remove(l *allocation, touched map[holder]bool) {
	if l == nil {
		return
	}
	delete(g.byName, l.name)
	for _, h := range l.holders {
		touched[h.holder] = true
		names := slices.DeleteFunc(g.byHolder[h.holder], func(n string) bool { return n == l.name })
		if len(names) == 0 {
			delete(g.byHolder, h.holder)
		} else {
			g.byHolder[h.holder] = names
		}
		for _, s := range h.sockets {
			g.external.touch(s, touched)
			left := slices.DeleteFunc(g.claims[s], func(c claim) bool { return c.allocation == l })
			if len(left) == 0 {
				delete(g.claims, s)
			} else {
				g.claims[s] = left
			}
			for _, c := range left {
				touched[c.holder] = true
			}
		}
	}
}

// add indexes the parsed Address l, which may be nil, by name, holder and socket. It adds to touched the
// LoadBalancers that must be translated again: the holders of l, and those that claim one of the same sockets and
// may now lose it.
func (g *allocationIndex) add(l *allocation, touched map[holder]bool) {
	if l == nil {
		return
	}
	g.byName[l.name] = l
	for i, h := range l.holders {
		touched[h.holder] = true
		if at, found := slices.BinarySearch(g.byHolder[h.holder], l.name); !found {
			g.byHolder[h.holder] = slices.Insert(g.byHolder[h.holder], at, l.name)
		}
		for _, s := range h.sockets {
			g.external.touch(s, touched)
			c := claim{l, i, h.holder}
			for _, x := range g.claims[s] {
				touched[x.holder] = true
			}
			at, _ := slices.BinarySearchFunc(g.claims[s], c, compareClaims)
			g.claims[s] = slices.Insert(g.claims[s], at, c)
		}
	}
}

// compareClaims decides which LoadBalancer gets a socket that is assigned to several. It orders by
// the Address's age, then its name, then the position in spec.holders.
func compareClaims(a, b claim) int {
	return cmp.Or(
		cmp.Compare(a.allocation.created, b.allocation.created),
		strings.Compare(a.allocation.name, b.allocation.name),
		cmp.Compare(a.index, b.index),
	)
}

// socketsOf returns the sorted, unique sockets allocated to a LoadBalancer. A socket's won field is false if
// another LoadBalancer also has the socket and takes precedence. The LoadBalancer gets frontends only on the
// sockets that it has won.
func (g *allocationIndex) socketsOf(h holder) []allocatedSocket {
	var out []allocatedSocket
	for _, name := range g.byHolder[h] {
		for _, x := range g.byName[name].holders {
			if x.holder != h {
				continue
			}
			for _, s := range x.sockets {
				out = append(out, allocatedSocket{
					socket:     s,
					won:        g.claims[s][0].holder == h,
					onHost:     x.onHost,
					translated: g.byName[name].translated,
					arrivals:   g.externalSocketsOf(name, s),
				})
			}
		}
	}
	slices.SortFunc(out, func(a, b allocatedSocket) int { return a.socket.Compare(b.socket) })
	return slices.CompactFunc(out, func(a, b allocatedSocket) bool { return a.socket == b.socket })
}

type allocatedSocket struct {
	socket lb.Socket
	won    bool
	// onHost is true if the address belongs to the proxy's host.
	onHost bool
	// translated is true if clients connect to another address.
	translated bool
	// arrivals is nil unless the address is behind an external load balancer.
	arrivals *externalSockets
}
