package lb

import (
	"net/netip"
	"slices"
)

// TrustedProxies describes the CDNs and load balancers in front of an HTTP frontend. The client that one of
// them names replaces it in all source ranges, limits, headers and logs. A nil value trusts no peer.
type TrustedProxies struct {
	// Ranges lists the proxies whose HTTP headers are believed, in both IP families.
	Ranges []netip.Prefix
	// Header, if set, has the client's address instead of X-Forwarded-For. It is in lower case.
	Header string
	// ProxyProtocolFrom, if set, closes the connections that come from elsewhere or start without a PROXY header.
	ProxyProtocolFrom []netip.Prefix
}

// BelievesHeaders reports whether the HTTP headers of any peer can name the client and its scheme.
func (t *TrustedProxies) BelievesHeaders() bool { return t != nil && len(t.Ranges) > 0 }

// Contains reports whether a is the address of a trusted proxy.
func (t *TrustedProxies) Contains(a netip.Addr) bool {
	contains := func(p netip.Prefix) bool { return p.Contains(a) }
	return t != nil && (slices.ContainsFunc(t.Ranges, contains) || slices.ContainsFunc(t.ProxyProtocolFrom, contains))
}

// Equal reports whether two values have the same settings.
func (t *TrustedProxies) Equal(o *TrustedProxies) bool {
	if t == o || t == nil || o == nil {
		return t == o
	}
	return t.Header == o.Header && slices.Equal(t.ProxyProtocolFrom, o.ProxyProtocolFrom) && slices.Equal(t.Ranges, o.Ranges)
}

// WorksWithoutTLS reports whether all restrictions of r still apply if a trusted proxy has ended TLS. It
// names those that do, so that any other one, such as a client certificate, keeps its redirect to HTTPS.
func (r *Rule) WorksWithoutTLS() bool {
	rest := *r
	rest.Sources, rest.DeniedSources = nil, nil
	rest.BasicAuth, rest.ExternalAuth, rest.SatisfyAny = nil, nil, false
	return rest.RefusesAll() || !rest.Restricted()
}
