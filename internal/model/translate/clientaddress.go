package translate

import (
	"cmp"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// clientSource says how the clients of an Address are identified. The zero value uses the packets' source.
type clientSource struct {
	address           netip.Addr
	proxyProtocolFrom []netip.Prefix
	unknown           string
}

// clientSourceOf returns how the proxies learn a client's IP address when an external load balancer is in front of
// Address a: from a PROXY header, or not at all, with the reason. It returns the zero value if a is nil or has no
// external load balancer.
func clientSourceOf(a *v1alpha1.Address) clientSource {
	if a == nil || a.Spec.External == nil {
		return clientSource{}
	}
	address, _ := netip.ParseAddr(a.Spec.Address) // An invalid one has no frontends.
	out := clientSource{address: address.Unmap(), unknown: a.Spec.External.ClientUnknown}
	if len(a.Spec.External.ProxyProtocolFrom) == 0 {
		return out
	}

	ranges, err := parseSources(a.Spec.External.ProxyProtocolFrom)
	if err != nil || ranges[ipv4] == nil || ranges[ipv6] == nil {
		out.unknown = "the AddressPool's proxyProtocol.trustedProxies is invalid; ask the hub administrator to correct it"
		return out
	}
	out.proxyProtocolFrom = ranges.forBothFamilies()
	return out
}

// setClientSource records how clients are identified on an Address (see clientSourceOf), or forgets it if a is nil.
// If an update changes that, the LoadBalancers that hold the Address are marked for translation.
func (b *Builder) setClientSource(name string, a *v1alpha1.Address) {
	old, next := b.clientSources[name], clientSourceOf(a)
	if next.address.IsValid() {
		b.clientSources[name] = next
	} else {
		delete(b.clientSources, name)
	}
	if a == nil || old.unknown == next.unknown && slices.Equal(old.proxyProtocolFrom, next.proxyProtocolFrom) {
		return
	}

	for _, h := range a.Spec.Holders {
		if n := b.namespaces[h.Namespace]; n != nil && n.loadBalancers[h.Name] != nil {
			n.dirty[h.Name] = true
			b.dirty[n.name] = n
		}
	}
}

// identifyClients adapts the new frontends of l to the external load balancers in front of them. Such a load
// balancer can hide the client's IP address. Source ranges then cannot be enforced, so a frontend that has them
// refuses all clients, and l gets a Problem that explains why.
func (b *Builder) identifyClients(l *clusterv1.LoadBalancer, out *outputs) {
	byAddress := map[netip.Addr]clientSource{}
	for _, name := range b.allocations.byHolder[holder{l.Namespace, l.Name}] {
		// The Addresses for the ports of one IP address are not updated at the same time.
		if source, ok := b.clientSources[name]; ok && byAddress[source.address].unknown == "" {
			byAddress[source.address] = source
		}
	}
	if len(byAddress) == 0 {
		return
	}

	allowed, _ := parseSources(l.Spec.SourceRanges) // An error has rejected l.
	ranges := allowed.forBothFamilies()
	isRestricted := lb.NeedsClientAddress(ranges)
	cause := ""
	for _, frontend := range slices.Concat(out.frontends, out.httpFrontends) {
		source := byAddress[frontend.ID.Address]
		switch {
		case frontend.Mode != "":
			frontend.ClientUnknown = source.unknown
			frontend.TrustedProxies = source.trustedProxies(frontend.TrustedProxies, isRestricted)
			if frontend.TrustedProxies != nil {
				frontend.Sources = ranges
			} else {
				frontend.Sources = allowed.forAddress(frontend.ID.Address)
			}
		case len(source.proxyProtocolFrom) > 0:
			source.unknown = "only HTTP and HTTPS ports read the external load balancer's PROXY header; use a separate load balancer"
		}

		if source.unknown != "" && isRestricted {
			frontend.Sources = lb.NoClients(frontend.ID.Address)
		}
		cause = cmp.Or(cause, source.unknown)
	}

	f := &validator{object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: l.Namespace, Name: l.Name}}
	switch {
	case cause == "":
	case isRestricted:
		f.degrade("spec.sourceRanges", clusterv1.ReasonAllClientsBlocked,
			"the source ranges block all clients because the client's address is unknown: %s", cause)
	case l.Spec.SessionAffinity == clusterv1.SessionAffinityClientIP:
		f.degrade("spec.sessionAffinity", clusterv1.ReasonNotSupported,
			"session affinity is unreliable because the client's address is unknown: %s", cause)
	}
	out.rejected = append(out.rejected, f.problems...)
}

// trustedProxies returns the peers that may state a client's IP address to an HTTP frontend behind an external
// load balancer. It adds that load balancer's PROXY protocol to the class's trusted proxies, ofClass, and
// stops trusting HTTP headers where clients could forge them. isRestricted is true if the LoadBalancer has
// source ranges. Both ofClass and the result can be nil.
func (s clientSource) trustedProxies(ofClass *lb.TrustedProxies, isRestricted bool) *lb.TrustedProxies {
	trusted := *cmp.Or(ofClass, &lb.TrustedProxies{})
	if len(s.proxyProtocolFrom) > 0 {
		trusted.ProxyProtocolFrom = s.proxyProtocolFrom
	}

	// A load balancer that hides its clients passes on the headers of all of them. With source ranges, a
	// header could also claim the address in lb.NoClients.
	if s.unknown != "" && (len(trusted.ProxyProtocolFrom) == 0 || isRestricted) {
		trusted.Ranges = nil
		trusted.Header = ""
	}

	if len(trusted.Ranges)+len(trusted.ProxyProtocolFrom) == 0 {
		return nil
	}
	return &trusted
}
