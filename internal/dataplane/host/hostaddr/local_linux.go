package hostaddr

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// These are offsets in struct rtmsg.
const prefixLengthOffset, tableOffset, typeOffset = 1, 4, 7

const (
	// localRouteTimeout allows for a kernel whose work queue waits for other changes to the network.
	localRouteTimeout  = 5 * time.Second
	localRouteInterval = 100 * time.Microsecond
)

// waitUntilLocal waits until the host delivers the packets for a new address to itself. The kernel adds the
// local route of an IPv6 address later, from a work queue, even without duplicate address detection.
func waitUntilLocal(a netip.Addr) error {
	if a.Is4() {
		return nil
	}
	c, err := nl.Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer c.Close()

	request := [unix.SizeofRtMsg]byte{0: unix.AF_INET6, prefixLengthOffset: byte(a.BitLen())}
	var destination nl.Attrs
	destination.Bytes(unix.RTA_DST, a.AsSlice())

	for began := time.Now(); time.Since(began) < localRouteTimeout; time.Sleep(localRouteInterval) {
		isLocal := false
		// The lookup fails if the host has no route at all yet.
		err := c.Get(unix.RTM_GETROUTE, request[:], destination, unix.SizeofRtMsg, func(head []byte, _ nl.Attrs) {
			isLocal = head[typeOffset] == unix.RTN_LOCAL
		})
		if err == nil && isLocal {
			return nil
		}
	}
	return fmt.Errorf("address %s has no local route after %s; check that its interface is up", a, localRouteTimeout)
}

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
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		filter := [unix.SizeofRtMsg]byte{0: family, tableOffset: unix.RT_TABLE_LOCAL, typeOffset: unix.RTN_LOCAL}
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
			if p := netip.PrefixFrom(a, int(head[prefixLengthOffset])); p.IsSingleIP() {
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
