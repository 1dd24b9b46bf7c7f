package hostaddr

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// Local returns the addresses that the host delivers to itself. It reads the local routing table,
// which also has the ranges that are not assigned to an interface.
func Local() (lb.LocalAddresses, error) {
	out := lb.LocalAddresses{IPs: map[netip.Addr]bool{}}
	ipv6Index, err := ipv6Interface()
	if err != nil {
		return out, err
	}
	c, err := nl.Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return out, err
	}
	defer c.Close()
	if err := c.FilterDumps(); err != nil {
		return out, fmt.Errorf("enabling netlink dump filters: %w", err)
	}
	const prefixLength, table, kind = 1, 4, 7 // Offsets in struct rtmsg.
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		filter := [unix.SizeofRtMsg]byte{0: family, table: unix.RT_TABLE_LOCAL, kind: unix.RTN_LOCAL}
		err := c.Dump(unix.RTM_GETROUTE, filter[:], nil, unix.SizeofRtMsg, func(head []byte, attrs nl.Attrs) error {
			a, external := netip.Addr{}, false
			for t, v := range attrs.All() {
				switch t {
				case unix.RTA_DST:
					a, _ = netip.AddrFromSlice(v)
				case unix.RTA_OIF:
					index := binary.NativeEndian.Uint32(v)
					external = index != loopback && index != ipv6Index
				}
			}
			if p := netip.PrefixFrom(a, int(head[prefixLength])); p.IsSingleIP() {
				out.IPs[a] = out.IPs[a] || external
			} else {
				out.Ranges = append(out.Ranges, p)
			}
			return nil
		})
		if err != nil && !errors.Is(err, unix.ENOENT) { // The kernel creates the table with its first route.
			return out, fmt.Errorf("listing local routes: %w", err)
		}
	}
	return out, nil
}
