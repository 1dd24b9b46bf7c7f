package hollow

import (
	"fmt"
	"net/netip"
)

// podsPerNode is how many Pod addresses a node has: .1 to .250 of its /24.
const podsPerNode = 250

// podCIDRs returns the Pod CIDRs of the node with the given 1-based index: IPv4, followed by IPv6
// if families is 2.
func podCIDRs(index, families int) []string {
	return []string{fmt.Sprintf("10.244.%d.0/24", index), netip.PrefixFrom(podAddress6(index, 0), 64).String()}[:families]
}

// podAddress6 returns the IPv6 address of the Pod whose IPv4 address is 10.244.<index>.<last>.
func podAddress6(index int, last byte) netip.Addr {
	return netip.AddrFrom16([16]byte{0xfd, 0, 0, 0x10, 0x02, 0x44, 0, byte(index), 15: last})
}

// ipAllocator allocates the Pod IPs of one node. It is not safe for concurrent use.
type ipAllocator struct {
	index int
	used  map[netip.Addr]bool
	last  int
}

func newIPAllocator(index int) *ipAllocator {
	return &ipAllocator{index: index, used: map[netip.Addr]bool{}}
}

// allocate returns the preferred IP if it is available, and otherwise the next free IP in
// round-robin order, which delays the reuse of released IPs. It returns false if the range is
// exhausted.
func (a *ipAllocator) allocate(preferred string) (netip.Addr, bool) {
	if ip, err := netip.ParseAddr(preferred); err == nil && a.owns(ip) && !a.used[ip] {
		a.used[ip] = true
		return ip, true
	}
	for range podsPerNode {
		a.last = a.last%podsPerNode + 1
		if ip := a.at(a.last); !a.used[ip] {
			a.used[ip] = true
			return ip, true
		}
	}
	return netip.Addr{}, false
}

func (a *ipAllocator) free(ip netip.Addr) { delete(a.used, ip) }

func (a *ipAllocator) at(last int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 244, byte(a.index), byte(last)})
}

func (a *ipAllocator) owns(ip netip.Addr) bool {
	return ip.Is4() && netip.PrefixFrom(a.at(0), 24).Contains(ip)
}
