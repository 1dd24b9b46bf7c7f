package lb

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
)

// Authenticates reports whether r asks for a password or asks an authenticator.
func (r *Rule) Authenticates() bool { return r.BasicAuth != nil || r.ExternalAuth != nil }

// AsksRequestHost reports whether the host of a request selects the authenticator of r.
func (r *Rule) AsksRequestHost() bool {
	auth := r.ExternalAuth
	return auth != nil && auth.Backend == BackendID{} && (auth.Host == "" || strings.Contains(string(auth.Host), "$"))
}

// RequiredSources returns the ranges that every allowed client is in, or nil if there are none.
func (r *Rule) RequiredSources() []netip.Prefix {
	if r.SatisfyAny && r.Authenticates() {
		return nil
	}
	return r.Sources
}

// Audience describes the restrictions and client limits of a rule that has a destination. Rules with the
// same Audience need no GuardSpelling against each other.
func (r *Rule) Audience() string {
	text, _ := json.Marshal([]any{r.Sources, r.DeniedSources, r.credentials(), r.ExternalAuth, r.SatisfyAny, r.ClientLimits})
	if r.ClientAuth.RequiresCertificate() {
		return string(text) + " with a certificate"
	}
	return string(text)
}

func (r *Rule) credentials() string {
	if r.BasicAuth == nil {
		return ""
	}
	return r.BasicAuth.Credentials
}

// allowsMore reports whether a may serve a client that b refuses. If so, a client could avoid the restriction of
// rule b with a spelling of the path that matches rule a.
func allowsMore(a, b *Rule) bool {
	switch {
	case a.RefusesAll():
		return false
	case b.RefusesAll() || !allWithin(b.DeniedSources, a.DeniedSources):
		return true
	case exceedsLimits(a.ClientLimits, b.ClientLimits):
		return true
	case b.ClientAuth.RequiresCertificate() && !a.ClientAuth.RequiresCertificate():
		return true
	case b.Authenticates() && !authenticateAlike(a, b):
		return true
	case b.Authenticates() && b.SatisfyAny:
		return !allWithin(a.Sources, b.Sources)
	case len(b.Sources) == 0:
		return false
	}
	return len(a.RequiredSources()) == 0 || !allWithin(a.Sources, b.Sources)
}

// exceedsLimits reports whether a may admit more of a client's requests than b. Both can be nil.
func exceedsLimits(a, b *ClientLimits) bool {
	if a == nil || b == nil {
		return b != nil
	}
	return exceedsLimit(a.RequestsPerSecond, b.RequestsPerSecond) ||
		exceedsLimit(a.RequestsPerMinute, b.RequestsPerMinute) ||
		exceedsLimit(a.ConcurrentRequests, b.ConcurrentRequests) ||
		a.BurstMultiplier > b.BurstMultiplier ||
		!allWithin(a.Exempt, b.Exempt)
}

// exceedsLimit takes 0 for no limit.
func exceedsLimit(a, b int) bool { return b > 0 && (a == 0 || a > b) }

func authenticateAlike(a, b *Rule) bool {
	return a.SatisfyAny == b.SatisfyAny && a.credentials() == b.credentials() && reflect.DeepEqual(a.ExternalAuth, b.ExternalAuth)
}

// allWithin reports whether each range in inner is contained in a range in outer. It runs for each pair of a host's
// rules, and takes linear time if both lists are sorted.
func allWithin(inner, outer []netip.Prefix) bool {
	if slices.Equal(inner, outer) {
		return true
	}

	rest := outer
	for _, p := range inner {
		covers := func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) }
		if i := slices.IndexFunc(rest, covers); i >= 0 {
			rest = rest[i:]
		} else if !slices.ContainsFunc(outer, covers) {
			return false
		}
	}
	return true
}
