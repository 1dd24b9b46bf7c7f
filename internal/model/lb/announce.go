package lb

import "net/netip"

// AnnounceMode is a way to attract traffic for an address. The zero value means none.
type AnnounceMode string

const (
	AnnounceLayer2 AnnounceMode = "Layer2"
	AnnounceBGP    AnnounceMode = "BGP"
)

// Owner returns the proxy that answers ARP or NDP requests for an address, or "" if there is none.
// It uses rendezvous hashing, so adding or removing a proxy moves only that proxy's addresses.
func Owner(a netip.Addr, proxies []string) string {
	owner, best := "", uint64(0)
	for _, name := range proxies {
		if score := hashAddr(mix(hashString(fnvOffset, name)), a); owner == "" || score > best {
			owner, best = name, score
		}
	}
	return owner
}
