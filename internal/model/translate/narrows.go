package translate

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/equality"
)

// Narrows reports whether the rule next may refuse clients that old serves. The agent uses it to recognize an
// edit that tightens access, which must take effect at once. It ignores the rules' matches, and assumes that
// the backends exist. Only source ranges have an order, so any change to another restriction counts.
func Narrows(old, next *v1alpha1.RouteRule) bool {
	if RefusesAll(old) || !Restricted(next) {
		return false
	}
	if RefusesAll(next) || tenancy.NarrowsSources(old.SourceRanges, next.SourceRanges) {
		return true
	}
	if old.SatisfyAny && len(old.SourceRanges) > 0 && len(next.SourceRanges) == 0 {
		return true // The clients in the ranges must authenticate now.
	}
	return !equality.Semantic.DeepEqual(otherRestrictions(*old), otherRestrictions(*next))
}

// RefusesAll reports whether a rule serves no request. It assumes that the backends exist.
func RefusesAll(in *v1alpha1.RouteRule) bool {
	rule, _, _ := convertRule(in, assumeBackend)
	return in.DenyHost || rule.RefusesAll()
}

// otherRestrictions returns the fields of a rule that may restrict access, except the source ranges. It
// clears the harmless fields instead of copying the others, so that a new field fails closed.
func otherRestrictions(rule v1alpha1.RouteRule) v1alpha1.RouteRule {
	rule.SourceRanges = nil

	rule.Path = nil
	rule.Headers = nil
	rule.Method = ""
	rule.QueryParams = nil
	rule.Percent = 0
	rule.Canary = false
	rule.ToMain = false
	rule.LastResort = false

	rule.Backend = ""
	rule.Split = nil
	rule.Redirect = nil
	rule.Response = nil
	rule.Affinity = nil
	rule.Retry = nil
	rule.Mirrors = nil
	rule.MirrorHostname = ""
	rule.ErrorPages = nil

	rule.RequestHeaders = nil
	rule.ResponseHeaders = nil
	rule.ResponseRewrites = nil
	rule.Compression = nil
	rule.RedirectToHTTPS = false
	rule.RewritePath = ""
	rule.RewritePrefix = ""
	rule.RewriteHostname = ""
	rule.Timeout = nil
	rule.IdleTimeout = nil
	rule.MaxBodyBytes = 0
	rule.BufferBody = false
	rule.GRPCWeb = false
	rule.CORS = nil
	rule.ClientLimits = nil

	if rule.BasicAuth != nil {
		// Passwords take effect without the Route. Equal ones have another version in another cluster.
		auth := *rule.BasicAuth
		auth.CredentialsVersion = ""
		rule.BasicAuth = &auth
	}
	return rule
}
