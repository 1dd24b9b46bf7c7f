package host

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"fairlead.dev/fairlead/sdk/provider"
)

// maxFallbackAttempts limits the search of Options.FallbackAddresses.
const maxFallbackAttempts = 1024

// chooseAddress returns the IP address on which a load balancer listens. An allocated address or an IP address in
// the endpoint comes first, and must be in the ranges that this host allows. Without either, the load balancer
// keeps its previous address, or gets one of FallbackAddresses. previous is nil if it is new.
func (h *Host) chooseAddress(desired provider.Desired, ports []port, previous *balancer) (netip.Addr, error) {
	endpoint, _ := netip.ParseAddr(desired.Endpoint.Host) // It may be empty or a DNS name.
	allocated, err := netip.ParseAddr(desired.Address)
	if err != nil && desired.Address != "" {
		return netip.Addr{}, provider.Terminal("spec.address: %q is not an IP address; correct it", desired.Address)
	}
	if allocated.IsValid() && endpoint.IsValid() && allocated != endpoint {
		return netip.Addr{}, provider.Terminal("spec.endpoint.host is %s, but the allocated address is %s; use that address or a DNS name", endpoint, allocated)
	}

	address := cmp.Or(allocated, endpoint)
	contains := func(p netip.Prefix) bool { return p.Contains(address) }
	switch {
	case slices.ContainsFunc(h.Addresses, contains) || contains(h.FallbackAddresses):
		return address, nil
	case address.IsValid():
		return netip.Addr{}, provider.Terminal("the HAProxy host does not allow the address %s; add its range to --addresses of fairlead-haproxy host", address)
	case previous != nil:
		return previous.Settings.Address, nil
	}
	return h.fallbackAddress(ports)
}

// fallbackAddress returns the first of Options.FallbackAddresses on which all ports are free.
func (h *Host) fallbackAddress(ports []port) (netip.Addr, error) {
	address := h.FallbackAddresses.Masked().Addr()
	for range maxFallbackAttempts {
		if !h.FallbackAddresses.Contains(address) {
			break
		}
		if checkPorts(settings{Address: address, Ports: ports}, nil) == nil {
			return address, nil
		}
		address = address.Next()
	}
	return netip.Addr{}, provider.Terminal("the load balancer needs an address; add addressPools to its class, set an IP address in the LoadBalancer's spec.endpoint, or extend --fallback-addresses of fairlead-haproxy host")
}

// checkPorts verifies that HAProxy can bind the ports that previous, which may be nil, does not have.
//
// HAProxy's own check does not bind. A reload that cannot bind pauses all other listeners for two
// seconds, and one that repeats a port of another frontend succeeds and takes part of its traffic.
func checkPorts(next settings, previous *balancer) error {
	for _, p := range next.Ports {
		samePort := func(other port) bool { return other.Listen == p.Listen }
		if previous != nil && previous.Settings.Address == next.Address && slices.ContainsFunc(previous.Settings.Ports, samePort) {
			continue
		}

		at := netip.AddrPortFrom(next.Address, p.Listen)
		listener, err := net.Listen("tcp", at.String())
		switch {
		case errors.Is(err, syscall.EADDRINUSE):
			return provider.Terminal("%s is in use on the HAProxy host; use another port or address, or bind the other listener to its own address", at)
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			return provider.Terminal("the HAProxy host does not have the address %s; run \"ip route add local %[1]s dev lo\" there, or add the address to an interface", next.Address)
		case err != nil:
			return provider.Terminal("the HAProxy host cannot listen on %s: %w; check the permissions of fairlead-haproxy host", at, err)
		}
		if err := listener.Close(); err != nil {
			return err
		}
	}
	return nil
}
