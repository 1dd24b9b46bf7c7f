package nft

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Some distributions build an iptables extension, but not its nftables counterpart. The module nft_compat
// runs such extensions in ip and ip6 tables. Prefer the counterpart, because nft cannot load a saved rule
// with an extension.

// XTReachesBoundSocket is `-m socket`. It matches the TCP and UDP packets for a socket that is bound to
// one address.
func XTReachesBoundSocket() Rule {
	var noFlags [8]byte // struct xt_socket_mtinfo1
	return extension("match", "socket", 1, noFlags[:])
}

// XTDuplicate is `-j TEE`, which runs the same kernel code as Duplicate.
func XTDuplicate(device string, neighbor netip.Addr) Rule {
	const deviceOffset = 16
	var info [40]byte // struct xt_tee_tginfo
	copy(info[:], neighbor.AsSlice())
	copy(info[deviceOffset:deviceOffset+unix.IFNAMSIZ-1], device)
	return extension("target", "TEE", 1, info[:])
}

// extension encodes a match or a target, which have the same attributes.
func extension(kind, name string, revision uint32, info []byte) Rule {
	var a nl.Attrs
	a.String(unix.NFTA_MATCH_NAME, name)
	a.U32(unix.NFTA_MATCH_REV, revision)
	a.Bytes(unix.NFTA_MATCH_INFO, info)
	return Rule{rawExpr{name: kind, attrs: a}}
}
