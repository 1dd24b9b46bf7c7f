package direct

import (
	"encoding/binary"
	"math/bits"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// slotOf returns the slot that the rules compute for a client.
func slotOf(hash lb.Hash, client netip.AddrPort) int {
	key := client.Addr().AsSlice()
	if hash != lb.HashClientIP {
		key = nft.AppendPort(key, client.Port())
	}
	return int(uint64(jenkins(key, hashSeed)) * slotCount >> 32)
}

// jenkins is the hash function lookup3, which nftables calls jhash. key must not be empty, and its length
// must be a multiple of 4.
func jenkins(key []byte, seed uint32) uint32 {
	initial := 0xdeadbeef + uint32(len(key)) + seed
	state := [3]uint32{initial, initial, initial}

	for {
		for i := 0; i < len(state) && len(key) > 0; i++ {
			state[i] += binary.NativeEndian.Uint32(key)
			key = key[4:]
		}
		if len(key) == 0 {
			break
		}
		for round, rotation := range [...]int{4, 6, 8, 16, 19, 4} {
			x, y, z := &state[round%3], &state[(round+1)%3], &state[(round+2)%3]
			*x -= *z
			*x ^= bits.RotateLeft32(*z, rotation)
			*z += *y
		}
	}

	for round, rotation := range [...]int{14, 11, 25, 16, 4, 14, 24} {
		x, y := &state[(round+2)%3], &state[(round+1)%3]
		*x ^= *y
		*x -= bits.RotateLeft32(*y, rotation)
	}
	return state[2]
}
