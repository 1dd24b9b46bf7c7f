package tunnel

import (
	"net"
	"net/netip"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// RouteTo returns the change that routes ranges to a peer. WireGuard takes them from their previous peer.
func RouteTo(key Key, ranges ...netip.Prefix) wgtypes.PeerConfig {
	peer := wgtypes.PeerConfig{PublicKey: key}
	for _, r := range ranges {
		peer.AllowedIPs = append(peer.AllowedIPs, *IPNet(r))
	}
	return peer
}

// IPNet converts a prefix for wgctrl and netlink.
func IPNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
