// Package tunneladdr defines the addresses and the port of the WireGuard tunnel between proxies and tenants.
//
// The agent publishes an alias instead of each Pod's address, so the data planes see ordinary, unique
// targets. An alias has three parts:
//
//	block (16 bits) | lane (1) | index (15)
//
// Each tenant has a block, each of its two connectors a lane, and each target an index. The first block
// of the range holds the proxies' source addresses.
package tunneladdr

import (
	"encoding/binary"
	"net/netip"
)

const (
	// Port is the UDP port of WireGuard on a proxy's host.
	Port = 7981
	// Lanes is the number of a tenant's connectors. A connector's lane is its Pod's ordinal.
	Lanes = 2

	// DefaultAliasRange has room for 4,095 tenants.
	DefaultAliasRange = "240.0.0.0/4"
	// BlockBits is the prefix length of a tenant's block.
	BlockBits = 16

	// PingIndex is the alias on which a connector answers pings.
	PingIndex = 1
	// FirstTargetIndex and LastTargetIndex bound the aliases of targets.
	FirstTargetIndex = 2
	LastTargetIndex  = laneBit - 2

	laneBit = 1 << 15
)

// ipv6Prefix is a unique local /96. An alias's IPv6 form has the IPv4 form as its last 32 bits.
const ipv6Prefix = "\xfd\x1b\x7a\x4c\x9e\x52\x00\x00\x00\x00\x00\x00"

// Alias returns the IPv4 alias with an index in a block, on lane 0.
func Alias(block netip.Prefix, index int) netip.Addr {
	return withLast16Bits(block.Addr(), index)
}

// BlockOf returns the IPv4 block of an alias in either form.
func BlockOf(alias netip.Addr) netip.Prefix {
	return netip.PrefixFrom(IPv4(alias), BlockBits).Masked()
}

// IndexOf returns the index of an alias within its block and lane.
func IndexOf(alias netip.Addr) int {
	return last16Bits(alias) % laneBit
}

// LaneOf returns the lane of an alias.
func LaneOf(alias netip.Addr) int {
	return last16Bits(alias) / laneBit
}

// OnLane returns the same alias on a lane.
func OnLane(alias netip.Addr, lane int) netip.Addr {
	return withLast16Bits(alias, lane*laneBit+IndexOf(alias))
}

// IPv6 returns the IPv6 form of an alias in either form.
func IPv6(alias netip.Addr) netip.Addr {
	bytes := alias.As16()
	copy(bytes[:], ipv6Prefix)
	return netip.AddrFrom16(bytes)
}

// IPv4 returns the IPv4 form of an alias. It returns any other address unchanged.
func IPv4(alias netip.Addr) netip.Addr {
	bytes := alias.As16()
	if string(bytes[:len(ipv6Prefix)]) != ipv6Prefix {
		return alias
	}
	return netip.AddrFrom4([4]byte(bytes[len(ipv6Prefix):]))
}

// BothForms returns an IPv4 range of aliases and its IPv6 form.
func BothForms(aliases netip.Prefix) []netip.Prefix {
	return []netip.Prefix{aliases, netip.PrefixFrom(IPv6(aliases.Addr()), 8*len(ipv6Prefix)+aliases.Bits())}
}

// LaneRanges returns the aliases of a block on one lane, in both forms. TargetGroups use lane 0.
func LaneRanges(block netip.Prefix, lane int) []netip.Prefix {
	return BothForms(netip.PrefixFrom(OnLane(block.Addr(), lane), BlockBits+1))
}

func last16Bits(a netip.Addr) int {
	bytes := a.As16()
	return int(binary.BigEndian.Uint16(bytes[14:]))
}

func withLast16Bits(a netip.Addr, bits int) netip.Addr {
	bytes := a.As16()
	binary.BigEndian.PutUint16(bytes[14:], uint16(bits))
	return netip.AddrFrom16(bytes).Unmap()
}
