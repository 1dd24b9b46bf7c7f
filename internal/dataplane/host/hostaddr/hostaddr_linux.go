package hostaddr

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"syscall"

	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	// ifaMetric, the address's route metric, is reused to store the Owner.
	ifaMetric = unix.IFA_RT_PRIORITY
	// loopback is the interface index of lo, which is the same in every network namespace.
	loopback = 1
)

// Owner identifies a component that adds addresses to the host. Its methods act on the network
// namespace of the calling thread.
type Owner uint32

// OwnerOf derives an Owner from name. The result is the same in every process.
func OwnerOf(name string) Owner {
	h := fnv.New32a()
	h.Write([]byte(name))
	return Owner(max(h.Sum32(), 1)) // An Owner is stored as a route metric, and the kernel omits a metric of 0.
}

// HTTPOwner returns the Owner of the addresses that the layer 7 data plane adds.
func HTTPOwner() Owner { return OwnerOf("layer7") }

// BuiltinOwner returns the Owner of the addresses that the builtin data plane adds.
func BuiltinOwner() Owner { return OwnerOf("builtin") }

// NFTablesOwner returns the Owner of the addresses that the nftables data plane with a given table adds.
func NFTablesOwner(table string) Owner { return OwnerOf("nftables " + table) }

// List returns the addresses of all interfaces. The map value is true if o added the address.
func (o Owner) List() (map[netip.Addr]bool, error) {
	return list(o)
}

// Added is like Owner.List, but the map value is true if any of a proxy's data planes added the address.
func Added() (map[netip.Addr]bool, error) {
	return list(dataPlaneOwners()...)
}

func dataPlaneOwners() []Owner {
	return []Owner{HTTPOwner(), BuiltinOwner(), NFTablesOwner(netfilter.MainTable)}
}

// list returns the addresses of all of the host's interfaces. The map value is true if one of the owners added
// the address, so that a proxy can clean up its load balancer addresses, also after a restart, without
// touching the host's own.
func list(owners ...Owner) (map[netip.Addr]bool, error) {
	c, err := nl.Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	for range 5 { // Retry if the addresses change during the dump.
		var out map[netip.Addr]bool
		out, err = dump(c, owners)
		if !errors.Is(err, nl.ErrInterrupted) {
			return out, err
		}
	}
	return nil, err
}

// dump reads the host's addresses once over netlink, for list. An address counts as added by one of the owners
// if it is on an interface that Owner.Add uses, and its route metric, in which Add stores the Owner, matches.
func dump(c *nl.Conn, owners []Owner) (map[netip.Addr]bool, error) {
	ipv6Index, err := ipv6Interface()
	if err != nil {
		return nil, err
	}

	out := map[netip.Addr]bool{}
	err = c.Dump(unix.RTM_GETADDR, make([]byte, unix.SizeofIfAddrmsg), nil, unix.SizeofIfAddrmsg, func(head []byte, attrs nl.Attrs) error {
		local, address := netip.Addr{}, netip.Addr{}
		var owner Owner
		for t, v := range attrs.All() {
			switch t {
			case unix.IFA_LOCAL:
				local, _ = netip.AddrFromSlice(v)
			case unix.IFA_ADDRESS:
				address, _ = netip.AddrFromSlice(v)
			case ifaMetric:
				if len(v) == 4 {
					owner = Owner(binary.NativeEndian.Uint32(v))
				}
			}
		}
		if local.IsValid() { // On a point-to-point link, IFA_ADDRESS is the peer's address.
			address = local
		}
		index := binary.NativeEndian.Uint32(head[4:])
		isAdded := (index == loopback || index == ipv6Index) && slices.Contains(owners, owner)
		out[address] = out[address] || isAdded
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("listing addresses: %w", err)
	}
	return out, nil
}

// Add adds an address to the host, which accepts packets for it when Add returns. It returns nil if the
// address already exists.
func (o Owner) Add(a netip.Addr) error {
	index, err := interfaceFor(a)
	if err != nil {
		return err
	}

	err = o.change(unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_EXCL, index, a)
	switch {
	case errors.Is(err, unix.EEXIST):
		return nil
	case err == nil:
		return waitUntilLocal(a)
	case index != loopback && errors.Is(err, unix.EACCES):
		return fmt.Errorf("interface %[1]s has IPv6 disabled, and on lo, Cilium would serve node ports on %[2]s; "+
			"set net.ipv6.conf.%[1]s.disable_ipv6=0", ciliumInterface, a)
	}
	return fmt.Errorf("adding address %s to interface %s: %w", a, interfaceName(index), err)
}

// Remove undoes Add. It returns nil if the address does not exist.
func (o Owner) Remove(a netip.Addr) error {
	index, err := interfaceFor(a)
	if err != nil {
		return err
	}
	if index != loopback {
		err = o.removeFrom(index, a)
	}
	return errors.Join(err, o.removeFrom(loopback, a)) // The address may have been added before Cilium started.
}

func (o Owner) removeFrom(index uint32, a netip.Addr) error {
	if err := o.change(unix.RTM_DELADDR, 0, index, a); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("removing address %s from interface %s: %w", a, interfaceName(index), err)
	}
	return nil
}

// change sends the netlink request that adds or deletes address a on an interface. It stores o in the address's route
// metric, so that a later process can recognize the address.
func (o Owner) change(msgType, flags uint16, index uint32, a netip.Addr) error {
	c, err := nl.Dial(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer c.Close()
	head := make([]byte, unix.SizeofIfAddrmsg) // family, prefix length, flags, scope, index of the interface
	head[0], head[1] = unix.AF_INET, byte(a.BitLen())
	if a.Is4() {
		head[3] = ipv4Scope
	} else {
		head[0], head[2] = unix.AF_INET6, unix.IFA_F_NODAD // The interface has no neighbors.
	}
	binary.NativeEndian.PutUint32(head[4:], index)
	var attrs nl.Attrs
	attrs.Bytes(unix.IFA_LOCAL, a.AsSlice())
	attrs.Bytes(unix.IFA_ADDRESS, a.AsSlice())
	attrs.Bytes(ifaMetric, binary.NativeEndian.AppendUint32(nil, uint32(o)))
	if !a.Is4() {
		// Set the preferred lifetime to zero and the valid lifetime to infinity, so that the kernel
		// does not choose this address as the source of outgoing connections.
		lifetimes := make([]byte, 16)
		binary.NativeEndian.PutUint32(lifetimes[4:], 1<<32-1)
		attrs.Bytes(unix.IFA_CACHEINFO, lifetimes)
	}
	return c.Do(msgType, flags, head, attrs)
}

// IsPermission reports whether err means that the process is not permitted to change addresses.
func IsPermission(err error) bool {
	return errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EACCES)
}
