package lb

import (
	"encoding/binary"
	"net/netip"
)

// The hashes have a fixed seed, so that every proxy chooses the same target for the same flow.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// hashString returns the FNV-1a hash of s, starting from seed.
func hashString(seed uint64, s string) uint64 {
	for i := range len(s) {
		seed = (seed ^ uint64(s[i])) * fnvPrime
	}
	return seed
}

// mix is the MurmurHash3 finalizer. It compensates for the poor bit dispersion of FNV.
func mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}

func hashAddr(seed uint64, a netip.Addr) uint64 {
	b := a.Unmap().As16()
	seed = mix(seed ^ binary.BigEndian.Uint64(b[:8]))
	return mix(seed ^ binary.BigEndian.Uint64(b[8:]))
}

// FlowHash hashes a client's address and port. An IPv4 address and its IPv4-mapped IPv6 form have
// the same hash.
func FlowHash(c netip.AddrPort) uint64 {
	return mix(hashAddr(fnvOffset, c.Addr()) + uint64(c.Port()))
}

// ClientHash hashes only a client's address.
func ClientHash(a netip.Addr) uint64 { return hashAddr(fnvOffset, a) }

// Sum hashes the client's address and, unless h is HashClientIP, its port.
func (h Hash) Sum(client netip.AddrPort) uint64 {
	if h == HashClientIP {
		return ClientHash(client.Addr())
	}
	return FlowHash(client)
}

func (k TargetKey) hash(seed uint64) uint64 {
	return hashAddr(mix(hashString(seed, k.UID)), k.Address)
}
