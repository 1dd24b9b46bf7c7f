package lb

import (
	"net/netip"
	"slices"
)

// NoClients returns Sources that allow no client, in the IP family of a. No packet comes from a multicast address.
func NoClients(a netip.Addr) []netip.Prefix {
	if a.Is4() {
		return []netip.Prefix{netip.MustParsePrefix("224.0.0.0/32")}
	}
	return []netip.Prefix{netip.MustParsePrefix("ff00::/128")}
}

// AllClients returns ranges that contain every address.
func AllClients() []netip.Prefix {
	return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
}

// NeedsClientAddress reports whether the ranges distinguish between clients of one IP family.
func NeedsClientAddress(ranges []netip.Prefix) bool {
	return slices.ContainsFunc(AllClients(), func(family netip.Prefix) bool {
		return slices.ContainsFunc(ranges, family.Overlaps) && !slices.Contains(ranges, family)
	})
}

// UnknownClientEffect says what a Route loses without the clients' addresses. Higher values are worse.
type UnknownClientEffect int

const (
	// NoEffect means that the Route does not depend on the address.
	NoEffect UnknownClientEffect = iota
	// LimitsShared means that limits per client count the clients together, and exempt none.
	LimitsShared
	// AuthenticationRequired means that no address replaces authentication.
	AuthenticationRequired
	// RequestsRefused means that a rule or a host refuses all requests.
	RequestsRefused
)

// ForUnknownClients returns the Route to serve on a Frontend with ClientUnknown. It treats each client as
// outside of every allow list, and inside of every deny list. With NoEffect, the result is r.
func (r *Route) ForUnknownClients() (*Route, UnknownClientEffect) {
	out := *r
	worst := NoEffect

	out.Hosts = slices.Clone(r.Hosts)
	for i := range out.Hosts {
		worst = max(worst, out.Hosts[i].closeToUnknownClients())
	}
	if r.Unlisted != nil {
		out.Unlisted = new(*r.Unlisted)
		worst = max(worst, out.Unlisted.closeToUnknownClients())
	}

	if worst == NoEffect {
		return r, NoEffect
	}
	return &out, worst
}

// closeToUnknownClients adapts h to a frontend that cannot see its clients' IP addresses. Restrictions by address
// then fail closed. It returns the worst effect on the host or its rules. It changes h, but nothing that it points to.
func (h *VirtualHost) closeToUnknownClients() UnknownClientEffect {
	worst := NoEffect
	if h.Block != nil && NeedsClientAddress(h.Block.Sources) {
		h.Block = &Block{Route: h.Block.Route, Sources: AllClients()}
		worst = RequestsRefused
	}

	h.Rules = slices.Clone(h.Rules)
	for i, rule := range h.Rules {
		closed := *rule
		if effect := closed.closeToUnknownClients(); effect != NoEffect {
			h.Rules[i] = &closed
			worst = max(worst, effect)
		}
	}
	return worst
}

// closeToUnknownClients adapts r to a frontend that cannot see its clients' IP addresses. No client is exempt from
// limits or authentication, and a rule that needs an allow or deny list refuses everyone. It changes r, but nothing
// that it points to.
func (r *Rule) closeToUnknownClients() UnknownClientEffect {
	effect := NoEffect
	if r.ClientLimits != nil {
		r.ClientLimits = new(*r.ClientLimits)
		r.ClientLimits.Exempt = nil
		effect = LimitsShared
	}

	switch {
	case NeedsClientAddress(r.RequiredSources()) || NeedsClientAddress(r.DeniedSources):
		// Some data planes have only Sources. With the others, a header could claim any address in it.
		r.Sources = NoClients(netip.IPv4Unspecified())
		r.DeniedSources = AllClients()
		return RequestsRefused
	case NeedsClientAddress(r.Sources):
		r.Sources = nil
		return AuthenticationRequired
	}
	return effect
}
