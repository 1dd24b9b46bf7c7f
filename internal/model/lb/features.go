package lb

import (
	"fmt"
	"slices"
	"strings"
)

// Features is a set of optional capabilities of an HTTP data plane. Each data plane declares the ones
// that it implements, so a new feature is unsupported until it does.
type Features uint

const (
	FeatureRegexPaths Features = 1 << iota
	FeatureHeaderMatches
	FeaturePercent
	FeatureRewrite
	FeatureBodyLimit
	FeatureSourceRanges
	FeatureCORS
	FeatureIdleTimeout
	FeatureHTTP2Backends
	FeatureTLSBackends
	FeaturePassthrough
	FeatureTLSPolicy
	FeatureRequestMatches
	FeatureSplit
	FeatureRedirect
	FeatureMirrors
	FeatureCompression
	FeatureErrorPages
	FeatureHeaderChanges
	FeatureTimeout
	FeatureListeners
	FeatureVerifyBackends
	FeatureDeepWildcards
	FeatureTrustedProxies
	FeatureClientAuth
	FeatureDeniedSources
	FeatureBlock
	FeatureAuthentication
	FeatureClientLimits
	FeatureResponses
	FeatureAffinity
	FeatureRetries
	FeatureTemplates
	FeatureResponseRewrites
	FeatureBackendServerName
	FeatureSlowStart

	// AllFeatures is for tests. A data plane must not declare it.
	AllFeatures Features = 1<<iota - 1
)

// featureKind says what it means for a rule if its feature cannot be applied.
type featureKind int

const (
	// accessFeature refuses some clients. See Rule.Restricted. It is the zero value, so that a feature
	// without a kind fails closed.
	accessFeature featureKind = iota
	// matchFeature is needed to tell whether the rule applies to a request.
	matchFeature
	// actionFeature changes how an allowed request is served.
	actionFeature
)

// feature describes one of the Features. Each function reports whether its argument needs the
// feature, and is nil if no value of that type does.
type feature struct {
	id Features
	// name completes "the data plane does not support".
	name    string
	kind    featureKind
	rule    func(*Rule) bool
	host    func(*VirtualHost) bool
	backend func(*Backend) bool
}

// featureTable must not be modified.
var featureTable = []feature{{
	id: FeatureRegexPaths, kind: matchFeature, name: "regular expressions",
	rule: func(r *Rule) bool { return r.PathType == PathRegex },
}, {
	id: FeatureHeaderMatches, kind: matchFeature, name: "header matches",
	rule: func(r *Rule) bool { return len(r.Headers) > 0 },
}, {
	id: FeaturePercent, kind: matchFeature, name: "percentages",
	rule: func(r *Rule) bool { return r.Percent > 0 },
}, {
	id: FeatureRewrite, kind: actionFeature, name: "rewrites",
	rule: func(r *Rule) bool { return r.RewritePath != "" || r.RewritePrefix != "" || r.RewriteHostname != "" },
}, {
	id: FeatureBodyLimit, kind: actionFeature, name: "body size limits",
	rule: func(r *Rule) bool { return r.MaxBodyBytes > 0 },
}, {
	id: FeatureSourceRanges, kind: accessFeature, name: "source ranges",
	rule: func(r *Rule) bool { return len(r.Sources) > 0 },
}, {
	id: FeatureCORS, kind: actionFeature, name: "CORS",
	rule: func(r *Rule) bool { return r.CORS != nil },
}, {
	id: FeatureIdleTimeout, kind: actionFeature, name: "request timeouts",
	rule: func(r *Rule) bool { return r.IdleTimeout > 0 },
}, {
	id: FeatureHTTP2Backends, kind: actionFeature, name: "HTTP/2 and gRPC backends",
	backend: func(b *Backend) bool { return b.HTTP2 },
}, {
	id: FeatureTLSBackends, kind: actionFeature, name: "TLS backends",
	backend: func(b *Backend) bool { return b.TLS },
}, {
	id: FeaturePassthrough, kind: actionFeature, name: "TLS passthrough",
	host: func(h *VirtualHost) bool { return len(h.Passthrough) > 0 },
}, {
	id: FeatureTLSPolicy, kind: actionFeature, name: "settings for TLS versions and ciphers",
	host: func(h *VirtualHost) bool { return !h.TLS.IsZero() },
}, {
	id: FeatureRequestMatches, kind: matchFeature, name: "method and query matches",
	rule: func(r *Rule) bool { return r.Method != "" || len(r.Query) > 0 },
}, {
	id: FeatureSplit, kind: actionFeature, name: "weighted backends",
	rule: func(r *Rule) bool { return len(r.Split) > 0 },
	host: func(h *VirtualHost) bool { return len(h.Passthrough) > 1 },
}, {
	id: FeatureRedirect, kind: actionFeature, name: "redirects",
	rule: func(r *Rule) bool { return r.Redirect != nil },
}, {
	id: FeatureMirrors, kind: actionFeature, name: "mirrors",
	rule: func(r *Rule) bool { return len(r.Mirrors) > 0 || r.MirrorHostname != "" },
}, {
	id: FeatureCompression, kind: actionFeature, name: "compression",
	rule: func(r *Rule) bool { return r.Compression != Compression{} },
}, {
	id: FeatureErrorPages, kind: actionFeature, name: "error pages",
	rule: func(r *Rule) bool { return r.ErrorPages != nil },
}, {
	id: FeatureHeaderChanges, kind: actionFeature, name: "header changes",
	rule: changesHeaders,
}, {
	id: FeatureTimeout, kind: actionFeature, name: "response time limits",
	rule: func(r *Rule) bool { return r.Timeout > 0 },
}, {
	id: FeatureListeners, kind: matchFeature, name: "Gateway listeners",
	host: func(h *VirtualHost) bool { return h.Listener != ListenerID{} },
}, {
	id: FeatureVerifyBackends, kind: actionFeature, name: "verification of backend certificates",
	backend: func(b *Backend) bool { return b.Verify != nil },
}, {
	id: FeatureDeepWildcards, kind: matchFeature, name: "wildcards for several labels",
	host: func(h *VirtualHost) bool { return h.Depth == AnyLabels && IsWildcard(h.Name) },
}, {
	id: FeatureTrustedProxies, kind: actionFeature, name: "trusted proxies", // A Frontend needs it.
}, {
	id: FeatureClientAuth, kind: accessFeature, name: "client certificates",
	rule: func(r *Rule) bool { return r.ClientAuth.Usable() },
}, {
	id: FeatureDeniedSources, kind: accessFeature, name: "denied source ranges",
	rule: func(r *Rule) bool { return len(r.DeniedSources) > 0 },
}, {
	id: FeatureBlock, kind: accessFeature, name: "block lists",
	host: func(h *VirtualHost) bool { return h.Block != nil },
}, {
	id: FeatureAuthentication, kind: accessFeature, name: "authentication",
	rule: func(r *Rule) bool { return r.BasicAuth != nil || r.ExternalAuth != nil || r.SatisfyAny },
}, {
	id: FeatureClientLimits, kind: actionFeature, name: "limits for each client",
	rule: func(r *Rule) bool { return r.ClientLimits != nil },
}, {
	id: FeatureResponses, kind: actionFeature, name: "fixed responses",
	rule: func(r *Rule) bool { return r.Response != nil },
}, {
	id: FeatureAffinity, kind: actionFeature, name: "session affinity",
	rule:    func(r *Rule) bool { return r.Affinity != nil },
	backend: func(b *Backend) bool { return b.Affinity || b.Hashed },
}, {
	id: FeatureRetries, kind: actionFeature, name: "retry settings",
	rule:    func(r *Rule) bool { return r.Retry != nil },
	backend: func(b *Backend) bool { return b.RuleRetries },
}, {
	id: FeatureTemplates, kind: actionFeature, name: "variables in headers",
	rule: usesHeaderTemplates,
}, {
	id: FeatureResponseRewrites, kind: actionFeature, name: "changes to a backend's redirects and cookies",
	rule: func(r *Rule) bool { return len(r.ResponseRewrites) > 0 },
}, {
	id: FeatureBackendServerName, kind: actionFeature, name: "server names for backends",
	backend: func(b *Backend) bool { return b.ServerName != "" },
}, {
	id: FeatureSlowStart, kind: actionFeature, name: "slow starts",
	backend: func(b *Backend) bool { return b.SlowStart > 0 },
}}

func usesHeaderTemplates(r *Rule) bool {
	headers := slices.Concat(r.RequestHeaders.Set, r.RequestHeaders.Add, r.ResponseHeaders.Set, r.ResponseHeaders.Add)
	return slices.ContainsFunc(headers, func(h Header) bool { return h.Template })
}

func changesHeaders(r *Rule) bool {
	if !r.RequestHeaders.Empty() || !r.ResponseHeaders.Empty() {
		return true
	}
	return slices.ContainsFunc(r.Split, func(s Share) bool { return s.Headers != nil })
}

// Has reports whether f includes all of other.
func (f Features) Has(other Features) bool { return f&other == other }

// String lists the names of the features, for users.
func (f Features) String() string {
	var names []string
	for _, feature := range featureTable {
		if f.Has(feature.id) {
			names = append(names, feature.name)
		}
	}
	return strings.Join(names, ", ")
}

// features returns the features of the given kinds that r needs.
func (r *Rule) features(kinds ...featureKind) (needed Features) {
	for _, f := range featureTable {
		if f.rule != nil && slices.Contains(kinds, f.kind) && f.rule(r) {
			needed |= f.id
		}
	}
	return needed
}

// Features returns the features that r needs.
func (r *Rule) Features() Features { return r.features(matchFeature, accessFeature, actionFeature) }

// Features returns the features that h and its rules need.
func (h *VirtualHost) Features() (needed Features) {
	for _, f := range featureTable {
		if f.host != nil && f.host(h) {
			needed |= f.id
		}
	}
	for _, rule := range h.Rules {
		needed |= rule.Features()
	}
	return needed
}

// Features returns the features that b needs.
func (b *Backend) Features() (needed Features) {
	for _, f := range featureTable {
		if f.backend != nil && f.backend(b) {
			needed |= f.id
		}
	}
	return needed
}

// Features returns the features that r needs.
func (r *Route) Features() (needed Features) {
	if len(r.Listeners) > 0 {
		needed |= FeatureListeners
	}
	if !r.TLS.IsZero() || slices.ContainsFunc(r.Listeners, func(l RouteListener) bool { return !l.TLS.IsZero() }) {
		needed |= FeatureTLSPolicy
	}
	for _, backend := range r.Backends {
		needed |= backend.Features()
	}
	for _, host := range r.Hosts {
		needed |= host.Features()
	}
	if r.Unlisted != nil {
		needed |= r.Unlisted.Features()
	}
	return needed
}

// HTTPSupport describes what an HTTP data plane can serve.
type HTTPSupport struct {
	// Dataplane is the name in messages.
	Dataplane string
	Features  Features
}

// Restrict returns r if the data plane supports it. Otherwise, it returns the reason and a Route that
// refuses the same requests, so that no other Route serves them without r's access restrictions.
// If only compression is missing, the Route is served without it, and the problem is a warning.
func (s HTTPSupport) Restrict(tenant TenantID, r *Route) (*Route, *Problem) {
	r = s.restrictUnserved(r)
	missing := r.Features() &^ s.Features
	if missing == 0 {
		return r, nil
	}
	if missing == FeatureCompression {
		return s.omitCompression(tenant, r)
	}
	missing &^= FeatureCompression

	denied := *r
	denied.Listeners = nil
	denied.Backends = nil
	denied.Hosts = nil
	denied.Unlisted = nil
	effect := "requests are refused"
	if isCanary(r) {
		effect = "the canary gets no requests"
	}
	for _, host := range r.Hosts {
		denied.Hosts = append(denied.Hosts, VirtualHost{
			Listener:    host.Listener,
			Name:        host.Name,
			Owner:       host.Owner,
			Certificate: host.Certificate,
			Rules:       s.deny(host.Rules),

			CertificateIsFallback: host.CertificateIsFallback,
		})
		// The denials above cover only one label. The default host would serve the longer names.
		if host.Features().Has(FeatureDeepWildcards) && slices.ContainsFunc(host.Rules, (*Rule).Restricted) {
			denied.Hosts = append(denied.Hosts, VirtualHost{Listener: host.Listener, Rules: []*Rule{DenyHost(tenant, r.Name)}})
		}
	}
	return &denied, &Problem{
		Object: ObjectRef{Kind: KindRoute, Namespace: string(tenant), Name: r.Name},
		Reason: "NotSupported",
		Message: fmt.Sprintf("%s because the %s data plane does not support %s; do without them, "+
			"or ask the hub administrator for a class that uses Envoy (Helm value envoy.enabled)", effect, s.Dataplane, missing),
	}
}

// isCanary reports whether r has rules, and all of them are canaries.
func isCanary(r *Route) bool {
	found := false
	for _, host := range r.Hosts {
		for _, rule := range host.Rules {
			if !rule.Canary {
				return false
			}
			found = true
		}
	}
	return found
}

// deny returns rules that refuse the requests of the given ones, and that use only features of this data plane. They
// replace rules that cannot be served, so that no less specific rule gets those requests. Canaries are skipped,
// because their main rule covers their requests.
func (s HTTPSupport) deny(rules []*Rule) (denials []*Rule) {
	for _, rule := range rules {
		if rule.Canary {
			continue
		}
		denial := rule.Denied()
		if !s.Features.Has(denial.Features()) {
			denial = rule.Unmatchable()
		}
		if denial != nil {
			denials = append(denials, denial)
		}
	}
	return denials
}
