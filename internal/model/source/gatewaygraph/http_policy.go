package gatewaygraph

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// applyRoutePolicies adds the policies of a route to one of its rules, whose backends are set.
func (b *Binding) applyRoutePolicies(rule *v1alpha1.RouteRule, in gwv1.HTTPRouteRule) error {
	policies, err := b.policies.forSection(ruleName(in))
	for _, p := range policies {
		b.applyPolicy(rule, p)
	}
	return firstError(err, b.applyPolicyAuth(rule, policies))
}

// rulesOn returns a route's rules as listener l serves them, with the RoutePolicies of l and its Gateway added. If a
// restriction of those policies cannot be enforced, the rule fails its requests. It does not modify its argument.
func (b *Binding) rulesOn(l *Listener, rules []v1alpha1.RouteRule) []v1alpha1.RouteRule {
	if !l.changesRules() {
		return rules
	}

	rules = slices.Clone(rules)
	for i, rule := range rules {
		switch {
		case rule.DenyHost:
		case l.Closed != nil:
			rules[i] = failingRule(rule)
		default:
			for _, p := range l.policies {
				b.applyPolicy(&rules[i], p)
			}
			if err := b.applyListenerAuth(&rules[i], l); err != nil {
				rules[i] = failingRule(rule)
			}
		}
	}
	return rules
}

// failingRule returns a rule that fails the requests that another one matches.
func failingRule(rule v1alpha1.RouteRule) v1alpha1.RouteRule {
	return v1alpha1.RouteRule{
		Path:        rule.Path,
		Method:      rule.Method,
		Headers:     rule.Headers,
		QueryParams: rule.QueryParams,
		Split:       failingShares(),
	}
}

func (l *Listener) changesRules() bool { return l.Closed != nil || len(l.policies) > 0 }

// applyPolicy adds p, except for its authentication, to a rule that has the more specific policies already.
// It replaces the fields of rule instead of modifying their contents, which other rules share.
func (b *Binding) applyPolicy(rule *v1alpha1.RouteRule, p *RoutePolicy) {
	rule.DeniedSourceRanges = sortedUnion(rule.DeniedSourceRanges, p.settings.DeniedSourceRanges)
	allowRanges(rule, p.settings.SourceRanges)
	if limit := p.settings.MaxBodyBytes; limit > 0 {
		rule.MaxBodyBytes = min(limit, cmp.Or(rule.MaxBodyBytes, limit))
	}
	rule.ClientLimits = cmp.Or(rule.ClientLimits, p.settings.ClientLimits)
	rule.Compression = cmp.Or(rule.Compression, p.settings.Compression)
	b.applyBackendPolicy(rule, p)

	if p.settings.Affinity == nil || rule.Affinity != nil || rule.Redirect != nil {
		return
	}
	if err := b.checkAffinityBackend(rule, "affinity"); err != nil {
		b.reportOmittedSetting(p, err)
		return
	}
	rule.Affinity = p.settings.Affinity
}

// reportOmittedSetting records in the status of p that a rule gets all of its settings but one.
func (b *Binding) reportOmittedSetting(p *RoutePolicy, cause error) {
	p.report(b.Gateway, b.Route, diagnostic.Problemf(gwv1.PolicyReasonInvalid,
		"a rule of %s %s gets all settings but one: %v", b.Route.Kind, keyOf(b.Route), cause))
}

// allowRanges adds the allow list of a RoutePolicy to rule. A client must pass the lists of all policies, such
// as the route's and the Gateway's, so the rule keeps only their intersection. Empty ranges allow all clients.
func allowRanges(rule *v1alpha1.RouteRule, ranges []string) {
	if len(ranges) == 0 {
		return
	}
	if len(rule.SourceRanges) == 0 {
		rule.SourceRanges = ranges
		return
	}

	common := sortedUnion(rangesWithin(rule.SourceRanges, ranges), rangesWithin(ranges, rule.SourceRanges))
	if len(common) == 0 {
		rule.DeniedSourceRanges = []string{"0.0.0.0/0", "::/0"} // An empty sourceRanges would allow everyone.
		return
	}
	rule.SourceRanges = common
}

func sortedUnion(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// rangesWithin returns the inner ranges that one of the outer ones contains. All must be valid CIDRs.
func rangesWithin(inner, outer []string) (within []string) {
	var prefixes []netip.Prefix
	for _, text := range outer {
		prefixes = append(prefixes, netip.MustParsePrefix(text))
	}
	for _, text := range inner {
		candidate := netip.MustParsePrefix(text)
		contains := func(p netip.Prefix) bool { return p.Bits() <= candidate.Bits() && p.Contains(candidate.Addr()) }
		if slices.ContainsFunc(prefixes, contains) {
			within = append(within, text)
		}
	}
	return within
}

// convertRoutePolicy sets the settings of p, and returns an error if the proxies cannot apply them.
func (gr *Graph) convertRoutePolicy(p *RoutePolicy) error {
	var allowedErr, deniedErr error
	p.settings.SourceRanges, allowedErr = canonicalRanges("allowedSourceRanges", p.Spec.AllowedSourceRanges)
	p.settings.DeniedSourceRanges, deniedErr = canonicalRanges("deniedSourceRanges", p.Spec.DeniedSourceRanges)
	p.settings.ClientLimits = p.Spec.ClientLimits
	p.settings.MaxBodyBytes = p.Spec.MaxBodyBytes
	p.settings.Compression = p.Spec.Compression
	if affinity := p.Spec.Affinity; affinity != nil {
		p.settings.Affinity = &v1alpha1.Affinity{HashKey: v1alpha1.Template(affinity.HashKey)}
	}
	authErr := firstError(gr.convertBasicAuth(p), gr.convertPolicyAuth(p))

	sample := withMatch(p.settings, gwv1.HTTPRouteMatch{})
	sample.Backend = "sample"
	_, ruleErr := translate.CheckRule(&sample)
	return firstError(checkPolicyKnown(p.RoutePolicy), allowedErr, deniedErr, authErr, ruleErr)
}

// canonicalRanges validates the allowed or denied client ranges of a RoutePolicy, and clears their host bits.
// One invalid entry fails the whole list, because skipping it could admit clients that the policy excludes.
func canonicalRanges(field string, ranges []string) (canonical []string, err error) {
	for _, text := range ranges {
		prefix, err := netip.ParsePrefix(text)
		if err != nil || prefix.Addr().Is4In6() {
			return nil, fmt.Errorf("%q in spec.%s is not an IPv4 or IPv6 CIDR; correct it", text, field)
		}
		canonical = append(canonical, prefix.Masked().String())
	}
	return canonical, nil
}
