package gatewaygraph

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxPathLength is the limit of a PathMatch. The service and method of a GRPCRoute can exceed it.
const maxPathLength = 1024

// withMatch returns rule, which has no match yet, with the given one.
func withMatch(rule v1alpha1.RouteRule, match gwv1.HTTPRouteMatch) v1alpha1.RouteRule {
	rule.Path = pathMatch(ptr.Deref(match.Path, gwv1.HTTPPathMatch{}))
	rule.Method = string(ptr.Deref(match.Method, ""))
	rule.Headers = headerMatches(match.Headers)
	for _, param := range match.QueryParams {
		rule.QueryParams = append(rule.QueryParams, v1alpha1.HeaderMatch{
			Name:              string(param.Name),
			Value:             param.Value,
			RegularExpression: ptr.Deref(param.Type, "") == gwv1.QueryParamMatchRegularExpression,
		})
	}
	return rule
}

func pathMatch(in gwv1.HTTPPathMatch) *v1alpha1.PathMatch {
	out := &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: cmp.Or(ptr.Deref(in.Value, ""), "/")}
	if in.Type != nil && *in.Type != gwv1.PathMatchPathPrefix {
		out.Type = v1alpha1.PathType(*in.Type) // The other types have the same names in both APIs.
	}
	return out
}

// headerMatches keeps only the first match for each header, as the specification requires.
func headerMatches(in []gwv1.HTTPHeaderMatch) (out []v1alpha1.HeaderMatch) {
	for _, header := range in {
		sameName := func(other v1alpha1.HeaderMatch) bool { return strings.EqualFold(other.Name, string(header.Name)) }
		if slices.ContainsFunc(out, sameName) {
			continue
		}
		out = append(out, v1alpha1.HeaderMatch{
			Name:              string(header.Name),
			Value:             header.Value,
			RegularExpression: ptr.Deref(header.Type, "") == gwv1.HeaderMatchRegularExpression,
		})
	}
	return out
}

// checkRule is like translate.CheckRule. It also finds a path for which the hub would reject the Route.
func (r *Route) checkRule(rule *v1alpha1.RouteRule) (matchErr, actionErr error) {
	matchErr, actionErr = translate.CheckRuleAmong(rule, &r.expressions)
	if len(rule.Path.Value) > maxPathLength {
		matchErr = fmt.Errorf("the path is longer than %d characters; shorten it", maxPathLength)
	}
	return matchErr, actionErr
}
