package lb

import (
	"net/netip"
	"slices"
)

// Placement determines whether all proxies serve an address, or only one at a time.
type Placement string

const (
	// PlacementActiveActive serves an address from all proxies.
	PlacementActiveActive Placement = "ActiveActive"
	// PlacementActiveStandby serves an address from one proxy and fails over to another.
	PlacementActiveStandby Placement = "ActiveStandby"
)

// ProxyRef identifies a candidate proxy for Place.
type ProxyRef struct {
	Name string
	// Zone is currently ignored by all placements.
	Zone string
}

// Place returns the sorted, unique names of the proxies that serve an address. The result is
// deterministic and independent of the order of proxies, so each proxy can compute it locally.
// PlacementActiveStandby uses rendezvous hashing: adding or removing a proxy moves addresses only
// to or from that proxy.
func Place(address netip.Addr, p Placement, proxies []ProxyRef) []string {
	names := make([]string, 0, len(proxies))
	for _, x := range proxies {
		names = append(names, x.Name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if p != PlacementActiveStandby || len(names) == 0 {
		return names
	}
	best, maxHash := names[0], uint64(0)
	for _, n := range names {
		if h := hashAddr(mix(hashString(fnvOffset, n)), address); h > maxHash {
			best, maxHash = n, h
		}
	}
	return []string{best}
}
