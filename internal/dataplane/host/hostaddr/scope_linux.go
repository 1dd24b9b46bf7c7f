package hostaddr

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// ipv4Scope keeps an added address from being taken for the node's own. The host still accepts its packets.
//
// With global scope, the kernel uses it as the source on interfaces without an address, such as Calico's.
// With any scope up to host, Cilium serves node ports and hostPorts on it, before netfilter can refuse them.
const ipv4Scope = unix.RT_SCOPE_NOWHERE

// ciliumInterface has the added IPv6 addresses, whose scope cannot be chosen, if the host runs Cilium.
//
// Cilium takes the addresses of lo, of dummy interfaces and of the interfaces that it attaches to for the
// node's own. This one, the peer of cilium_host, is none of those.
const ciliumInterface = "cilium_net"

// ipv6Interface returns the index of the interface for added IPv6 addresses.
func ipv6Interface() (uint32, error) {
	link, err := netlink.LinkByName(ciliumInterface)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return loopback, nil
	}
	if err != nil {
		return 0, fmt.Errorf("looking up interface %s: %w", ciliumInterface, err)
	}
	return uint32(link.Attrs().Index), nil
}

func interfaceFor(a netip.Addr) (uint32, error) {
	if a.Is4() {
		return loopback, nil
	}
	return ipv6Interface()
}

func interfaceName(index uint32) string {
	if index == loopback {
		return "lo"
	}
	return ciliumInterface
}

func loopbackAddresses(family int) ([]netlink.Addr, error) {
	return netlink.AddrList(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}}, family)
}

// CorrectScopes gives ipv4Scope to the load balancer addresses that an earlier process added with another
// scope, so that neither the kernel nor Cilium takes them for the Node's own. It removes and adds each one,
// because the kernel cannot change a scope in place. Sockets outlast the replacement.
func CorrectScopes() error {
	addresses, err := loopbackAddresses(unix.AF_INET)
	if err != nil {
		return fmt.Errorf("listing addresses: %w", err)
	}

	var errs []error
	for _, owner := range dataPlaneOwners() {
		owned, err := owner.List()
		if err != nil {
			return err
		}
		for _, address := range addresses {
			a, _ := netip.AddrFromSlice(address.IP.To4())
			if owned[a] && address.Scope != ipv4Scope {
				errs = append(errs, owner.Remove(a), owner.Add(a))
			}
		}
	}
	return errors.Join(errs...)
}

// HideFromCilium moves the load balancer IPv6 addresses that were added before Cilium started from lo to
// ciliumInterface. Cilium takes an address on lo for the Node's own, and would expose the node ports on it.
// An address that cannot be moved is therefore removed. Sockets outlast the move.
func HideFromCilium() error {
	index, err := ipv6Interface()
	if err != nil || index == loopback {
		return err
	}
	addresses, err := loopbackAddresses(unix.AF_INET6)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // The next call finds the others.
		return fmt.Errorf("listing addresses: %w", err)
	}
	if !slices.ContainsFunc(addresses, mayBeAdded) {
		return nil
	}

	var errs []error
	for _, owner := range dataPlaneOwners() {
		owned, err := owner.List()
		if err != nil {
			return err
		}
		for _, address := range addresses {
			if a, _ := netip.AddrFromSlice(address.IP); owned[a] {
				errs = append(errs, owner.Add(a), owner.removeFrom(loopback, a))
			}
		}
	}
	return errors.Join(errs...)
}

// mayBeAdded is true for all IPv6 addresses that Owner.Add has added.
func mayBeAdded(a netlink.Addr) bool { return a.Flags&unix.IFA_F_DEPRECATED != 0 }
