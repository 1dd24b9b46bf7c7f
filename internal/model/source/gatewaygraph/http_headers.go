package gatewaygraph

import (
	"errors"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// headerChanges converts a RequestHeaderModifier or ResponseHeaderModifier.
func headerChanges(in *gwv1.HTTPHeaderFilter) *v1alpha1.HeaderChanges {
	return &v1alpha1.HeaderChanges{Set: convertHeaders(in.Set), Add: convertHeaders(in.Add), Remove: in.Remove}
}

// moveHostHeader turns a change that sets Host into a rewrite, which is how a Route expresses it. The
// rule must not redirect, because the rewrite would change the redirect's location.
func moveHostHeader(rule *v1alpha1.RouteRule) error {
	changes := rule.RequestHeaders
	if changes == nil {
		return nil
	}
	i := slices.IndexFunc(changes.Set, func(header v1alpha1.Header) bool { return strings.EqualFold(header.Name, "Host") })
	if i < 0 {
		return nil
	}

	host := strings.ToLower(changes.Set[i].Value)
	if rule.RewriteHostname != "" && rule.RewriteHostname != host {
		return errors.New("the filters URLRewrite and RequestHeaderModifier set different hosts; remove one of them")
	}
	rule.RewriteHostname = host
	changes.Set = slices.Delete(changes.Set, i, i+1)
	if len(changes.Set)+len(changes.Add)+len(changes.Remove) == 0 {
		rule.RequestHeaders = nil
	}
	return nil
}

func convertHeaders(in []gwv1.HTTPHeader) (out []v1alpha1.Header) {
	for _, header := range in {
		out = append(out, v1alpha1.Header{Name: string(header.Name), Value: header.Value})
	}
	return out
}
