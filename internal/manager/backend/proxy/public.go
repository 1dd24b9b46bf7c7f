package proxy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// maxAddresses is the maximum length of a LoadBalancer's status.addresses.
const maxAddresses = 8

// isTranslated reports whether e is behind NAT or an external load balancer. Clients then connect to a
// public address, and e.Address is only the internal one.
func (f *evaluation) isTranslated(e ipam.Entry) bool {
	return e.External != nil || len(e.Public) > 0 || f.nat[e.Pool].Translates(e.Address)
}

// addressesOf returns the addresses at which clients reach e: its public addresses if it is translated, and
// otherwise e.Address. It returns nil if e has no public address yet. It also returns nil for a host port,
// whose addresses come from publicHosts.
func (f *evaluation) addressesOf(e ipam.Entry) (out []clusterv1.LoadBalancerAddress) {
	if e.IsHostPort() {
		return nil
	}
	if !f.isTranslated(e) {
		return []clusterv1.LoadBalancerAddress{statusAddress(e.Address, e.Pool)}
	}
	if public, ok := f.nat[e.Pool].Public(e.Address); ok { // e.Public can lag behind an edit of the pool.
		return []clusterv1.LoadBalancerAddress{statusAddress(public, e.Pool)}
	}
	if e.External != nil && len(e.External.Ports)+len(e.Public) == 0 {
		// The Address was just created or rebuilt, and does not record the external load balancer's address
		// yet. Keep the addresses in the status, because removing them would also remove their DNS records.
		return f.shownFrom(e)
	}

	for _, public := range e.Public[:min(len(e.Public), maxAddresses/2)] { // Leave room for the other family.
		a := backend.AddressOf(cmp.Or(public.IP, public.Hostname))
		a.Pool = e.Pool
		out = append(out, a)
	}
	return out
}

// shownFrom returns the addresses in the LoadBalancer's current status that come from the AddressPool of e.
func (f *evaluation) shownFrom(e ipam.Entry) []clusterv1.LoadBalancerAddress {
	return slices.DeleteFunc(slices.Clone(f.LoadBalancer.Status.Addresses), func(a clusterv1.LoadBalancerAddress) bool {
		return a.Pool != e.Pool
	})
}

// addresses returns the addresses at which clients reach the LoadBalancer, except those of proxy hosts.
func (f *evaluation) addresses() (out []clusterv1.LoadBalancerAddress) {
	for _, e := range f.allocation.Entries {
		for _, a := range f.addressesOf(e) {
			if len(out) < maxAddresses && !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// targetFamilies maps each address of an external load balancer to the IP family of the internal address
// behind it. The targets need that family, whereas the public address may be a hostname or of another
// family.
func (f *evaluation) targetFamilies() map[string]clusterv1.IPFamily {
	families := map[string]clusterv1.IPFamily{}
	for _, e := range f.allocation.Entries {
		if e.External == nil {
			continue
		}
		for _, a := range f.addressesOf(e) {
			families[a.Value] = clusterv1.IPFamily(ipam.FamilyOf(e.Address))
		}
	}
	return families
}

// missingPublic returns why clients cannot reach one of the allocated addresses, or nil if they can reach
// all. An address is unreachable if it needs a public address and has none. blocking is true if that makes
// the LoadBalancer unusable, because it requires both IP families or has no reachable address.
func (f *evaluation) missingPublic() (problem *diagnostic.Problem, blocking bool) {
	reachable := map[netip.Addr]bool{}
	for _, e := range f.allocation.Entries {
		if e.IsHostPort() || len(f.addressesOf(e)) > 0 {
			reachable[e.Address] = true
		}
	}
	i := slices.IndexFunc(f.allocation.Entries, func(e ipam.Entry) bool { return !reachable[e.Address] })
	if i < 0 {
		return nil, false
	}

	_, required := families(f.LoadBalancer)
	return f.whyNotPublic(f.allocation.Entries[i]), required || len(reachable) == 0
}

// whyNotPublic explains why e has no public address: either its pool lacks a NAT mapping for it, or its
// external load balancer has failed or is not ready yet.
func (f *evaluation) whyNotPublic(e ipam.Entry) *diagnostic.Problem {
	if e.External == nil {
		return diagnostic.Problemf(clusterv1.ReasonNoPublicAddress,
			"address pool %s has no public address for %s; ask the hub administrator to add it to the pool's spec.nat", e.Pool, e.Address)
	}
	for _, p := range f.externalPortsOf(e) {
		if p.Reason != "" {
			return &diagnostic.Problem{Reason: p.Reason, Message: p.Message}
		}
	}
	return diagnostic.Problemf(clusterv1.ReasonPending, "waiting for the external load balancer to get an address")
}

// externalPortsOf returns the state of the LoadBalancer's ports on the external load balancer of e. That is a
// load balancer in front of the proxies, such as a cloud's. A port for which the Address records neither a
// node port nor a failure is reported as pending.
func (f *evaluation) externalPortsOf(e ipam.Entry) (out []v1alpha1.ExternalPort) {
	holder, _ := e.Holder(f.Ref())
	for _, port := range holder.Ports {
		state := v1alpha1.ExternalPort{Protocol: clusterv1.Protocol(port.Protocol), Port: port.Number}
		isPort := func(p v1alpha1.ExternalPort) bool { return p.Port == state.Port && p.Protocol == state.Protocol }
		if i := slices.IndexFunc(e.External.Ports, isPort); i >= 0 {
			state = e.External.Ports[i]
		}
		if state.Reason == "" && state.NodePort == 0 {
			state.Reason = clusterv1.ReasonPending
			state.Message = fmt.Sprintf("waiting for the external load balancer to forward port %s", port)
		}
		out = append(out, state)
	}
	return out
}

// externalProblems returns the ports that an external load balancer does not forward, divided into those
// that have failed and those that are still being set up. It skips external load balancers that have no
// address yet, which missingPublic reports.
func (f *evaluation) externalProblems() (failed, waiting []proxystate.Problem) {
	published := map[netip.Addr]bool{}
	for _, e := range f.allocation.Entries {
		if e.External != nil && len(f.addressesOf(e)) > 0 {
			published[e.Address] = true
		}
	}

	for _, e := range f.allocation.Entries {
		if e.External == nil || !published[e.Address] {
			continue
		}
		for _, p := range f.externalPortsOf(e) {
			problem := proxystate.Problem{Port: p.Port, Protocol: string(p.Protocol), Reason: p.Reason, Message: p.Message}
			switch {
			case clusterv1.IsTransient(p.Reason), p.Reason == clusterv1.ReasonWaitingForService:
				problem.Reason = clusterv1.ReasonPending
				waiting = append(waiting, problem)
			case p.Reason != "":
				failed = append(failed, problem)
			}
		}
	}
	return failed, waiting
}

// requirePublic corrects s for a LoadBalancer behind NAT or an external load balancer, which clients may be
// unable to reach although the proxies serve it. It sets Programmed to false if a required public address
// is missing, if a port is not forwarded yet, or if all ports have failed. In the first case, it also sets
// Allocated to false.
func (f *evaluation) requirePublic(s *backend.Status) {
	missing, blocking := f.missingPublic()
	failed, waiting := f.externalProblems()
	switch {
	case blocking:
		s.Allocated = backend.Unmet(missing.Reason, missing.Message)
		s.Programmed = s.Allocated
	case len(failed) > 0 && len(backend.FailedPorts(s.Ports)) == len(s.Ports):
		s.Programmed = backend.Unmet(failed[0].Reason, failed[0].Message)
	case len(waiting) > 0 && s.Programmed.OK:
		s.Programmed = backend.Unmet(waiting[0].Reason, waiting[0].Message)
	}
	s.AddressProblem = cmp.Or(s.AddressProblem, missing)
}

// withPublicHosts handles a LoadBalancer that is served on the proxy hosts' own IP addresses, from an
// AddressPool with NAT. Its status must list the addresses that clients can reach. withPublicHosts therefore
// returns copies of the proxies in which each host address is replaced by its public address, or omitted if
// it has no mapping. For other LoadBalancers, it returns the proxies unchanged.
func (f *evaluation) withPublicHosts(proxies []*proxystate.Proxy) []*proxystate.Proxy {
	byFamily := map[ipam.Family]ipam.NAT{}
	for _, e := range f.allocation.Entries {
		if e.IsHostPort() && f.nat[e.Pool].Translates(e.Address) {
			byFamily[ipam.FamilyOf(e.Address)] = f.nat[e.Pool]
		}
	}
	if len(byFamily) == 0 {
		return proxies
	}

	out := make([]*proxystate.Proxy, 0, len(proxies))
	for _, p := range proxies {
		next := *p
		next.Addresses = nil
		for _, a := range p.Addresses {
			nat, translated := byFamily[ipam.FamilyOf(a)]
			if public, ok := nat.Public(a); ok {
				next.Addresses = append(next.Addresses, public)
			} else if !translated {
				next.Addresses = append(next.Addresses, a)
			}
		}
		out = append(out, &next)
	}
	return out
}

// publicHosts is like hostAddresses. While the AddressPool's spec.nat is invalid, however, the public
// addresses are unknown, so it returns those that the status already lists.
func (f *evaluation) publicHosts(need proxystate.Vector, proxies []*proxystate.Proxy) (out []clusterv1.LoadBalancerAddress, awaited bool) {
	for _, e := range f.allocation.Entries {
		if e.IsHostPort() && f.nat[e.Pool].Invalid {
			return f.shownFrom(e), false
		}
	}
	return hostAddresses(f.LoadBalancer, f.allocation.Entries, need, proxies)
}
