package host

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/sdk/provider"
)

// maxServers limits the ports times the targets of one load balancer. Each server has its own health
// check and takes several commands to add, during which all other load balancers wait.
const maxServers = 5000

// isMetadataService reports whether an address is a cloud's metadata service that is not link-local.
func isMetadataService(address netip.Addr) bool {
	return slices.Contains([]string{"100.100.100.200", "168.63.129.16", "fd00:ec2::254", "fd20:ce::254"}, address.String())
}

// interfaceAddresses returns the addresses of this machine.
func interfaceAddresses() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("listing the addresses of the HAProxy host: %w", err)
	}

	var out []netip.Addr
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, prefix.Addr().Unmap())
		}
	}
	return out, nil
}

// allowsTarget reports whether HAProxy may connect to an address. A target on this machine would
// publish its private daemons, bypass the source ranges of other load balancers, or form a loop.
func (h *Host) allowsTarget(address netip.Addr, own []netip.Addr) bool {
	address = address.Unmap()
	contains := func(p netip.Prefix) bool { return p.Contains(address) }
	switch {
	case address.IsUnspecified(): // HAProxy would connect to the address that the client used.
		return false
	case slices.ContainsFunc(h.AllowedTargets, contains):
		return true
	case slices.Contains(own, address), slices.ContainsFunc(h.Addresses, contains), contains(h.FallbackAddresses):
		return false
	}
	return address.IsGlobalUnicast() && !isMetadataService(address)
}

// refusedAddresses returns those of the machine's own addresses that cannot be targets.
func (h *Host) refusedAddresses(own []netip.Addr) []string {
	var out []string
	for _, address := range own {
		if !h.allowsTarget(address, own) {
			out = append(out, address.String())
		}
	}
	return out
}

// admit filters the requested targets of b, to protect the host and its other load balancers. It drops the
// addresses that allowsTarget refuses, given the machine's own addresses, and new targets that would exceed
// maxServers. refusal is the error for the first dropped target, or nil.
func (h *Host) admit(b *balancer, targets []target, own []netip.Addr) (admitted []target, refusal error) {
	current := map[string]bool{}
	for _, t := range b.Targets {
		current[t.Address] = true
	}
	room := maxServers / len(b.Settings.Ports)
	for _, t := range targets {
		if current[t.Address] {
			room--
		}
	}

	for _, t := range targets {
		var problem error
		address, err := netip.ParseAddr(t.Address)
		switch {
		case err != nil || !h.allowsTarget(address, own):
			problem = provider.Terminal("the target %s is on the HAProxy host or is a special address, and gets no traffic; "+
				"remove it, or add it to --allow-targets of fairlead-haproxy host", t.Address)
		case current[t.Address]:
			admitted = append(admitted, t)
		case room > 0:
			room--
			admitted = append(admitted, t)
		default:
			problem = tooManyServers()
		}
		if refusal == nil {
			refusal = problem
		}
	}
	return admitted, refusal
}

func tooManyServers() error {
	return provider.Terminal("the number of ports times the number of targets exceeds %d; remove ports or targets", maxServers)
}
