package envoy

import (
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

const matchFeatures = lb.FeatureRegexPaths | lb.FeatureHeaderMatches | lb.FeatureRequestMatches | lb.FeaturePercent

// applyMatch sets the conditions under which a route matches: the rule's path, method, headers and query parameters,
// and the percentage of requests if the rule takes only some.
func applyMatch(route *routev3.Route, rule *lb.Rule) {
	match := route.Match
	switch {
	case rule.PathType == lb.PathExact:
		match.PathSpecifier = &routev3.RouteMatch_Path{Path: rule.Path}
	case rule.PathType == lb.PathRegex:
		match.PathSpecifier = &routev3.RouteMatch_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: rule.Path}}
	case rule.Path == "/":
		match.PathSpecifier = &routev3.RouteMatch_Prefix{Prefix: rule.Path}
	default:
		match.PathSpecifier = &routev3.RouteMatch_PathSeparatedPrefix{PathSeparatedPrefix: rule.Path}
	}

	if rule.Method != "" {
		match.Headers = append(match.Headers, headerMatcher(":method", exactMatcher(rule.Method)))
	}
	for _, header := range rule.Headers {
		match.Headers = append(match.Headers, headerMatcher(matchedHeader(header.Name), valueMatcher(header)))
	}
	for _, parameter := range rule.Query {
		match.QueryParameters = append(match.QueryParameters, &routev3.QueryParameterMatcher{
			Name:                         parameter.Name,
			QueryParameterMatchSpecifier: &routev3.QueryParameterMatcher_StringMatch{StringMatch: valueMatcher(parameter)},
		})
	}
	if rule.Percent > 0 {
		match.RuntimeFraction = fraction(rule.Percent, typev3.FractionalPercent_HUNDRED)
	}
}

func fraction(numerator int, denominator typev3.FractionalPercent_DenominatorType) *corev3.RuntimeFractionalPercent {
	return &corev3.RuntimeFractionalPercent{
		DefaultValue: &typev3.FractionalPercent{Numerator: uint32(numerator), Denominator: denominator},
	}
}

func valueMatcher(m lb.HeaderMatch) *matcherv3.StringMatcher {
	if m.Regex {
		return regexMatcher(m.Value)
	}
	return exactMatcher(m.Value)
}

func exactMatcher(value string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Exact{Exact: value}}
}

func containsMatcher(text string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_Contains{Contains: text}}
}

func regexMatcher(regex string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: regex}}}
}

func headerMatcher(name string, value *matcherv3.StringMatcher) *routev3.HeaderMatcher {
	return &routev3.HeaderMatcher{Name: name, HeaderMatchSpecifier: &routev3.HeaderMatcher_StringMatch{StringMatch: value}}
}
