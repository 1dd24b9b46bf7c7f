package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// fromGRPC converts the rules of a GRPCRoute. The path of a call is /SERVICE/METHOD.
func fromGRPC(rules []gwv1.GRPCRouteRule) (out []gwv1.HTTPRouteRule) {
	filters := func(in []gwv1.GRPCRouteFilter) (out []gwv1.HTTPRouteFilter) {
		for _, f := range in {
			out = append(out, gwv1.HTTPRouteFilter{
				Type: gwv1.HTTPRouteFilterType(f.Type), RequestHeaderModifier: f.RequestHeaderModifier, ResponseHeaderModifier: f.ResponseHeaderModifier,
				RequestMirror: f.RequestMirror, ExtensionRef: f.ExtensionRef,
			})
		}
		return out
	}
	for _, in := range rules {
		rule := gwv1.HTTPRouteRule{Filters: filters(in.Filters), SessionPersistence: in.SessionPersistence}
		for _, ref := range in.BackendRefs {
			rule.BackendRefs = append(rule.BackendRefs, gwv1.HTTPBackendRef{BackendRef: ref.BackendRef, Filters: filters(ref.Filters)})
		}
		for _, m := range in.Matches {
			match := gwv1.HTTPRouteMatch{Path: grpcPath(ptr.Deref(m.Method, gwv1.GRPCMethodMatch{}))}
			for _, h := range m.Headers {
				match.Headers = append(match.Headers, gwv1.HTTPHeaderMatch{Type: (*gwv1.HeaderMatchType)(h.Type), Name: gwv1.HTTPHeaderName(h.Name), Value: h.Value})
			}
			rule.Matches = append(rule.Matches, match)
		}
		out = append(out, rule)
	}
	return out
}

func grpcPath(m gwv1.GRPCMethodMatch) *gwv1.HTTPPathMatch {
	service, method := ptr.Deref(m.Service, ""), ptr.Deref(m.Method, "")
	kind, path := gwv1.PathMatchExact, "/"+service+"/"+method
	switch {
	case ptr.Deref(m.Type, "") == gwv1.GRPCMethodMatchRegularExpression:
		part := func(text string) string {
			return "/(?:" + cmp.Or(strings.TrimSuffix(strings.TrimPrefix(text, "^"), "$"), "[^/]+") + ")"
		}
		kind, path = gwv1.PathMatchRegularExpression, part(service)+part(method)
	case method == "":
		kind, path = gwv1.PathMatchPathPrefix, "/"+service
	case service == "":
		kind, path = gwv1.PathMatchRegularExpression, "/.+/"+regexp.QuoteMeta(method)
	}
	return &gwv1.HTTPPathMatch{Type: &kind, Value: &path}
}

// httpRules returns one rule for each match. A rule with an unsupported action still matches and
// fails its requests, so that they do not bypass a filter through another rule.
func (b *binding) httpRules() (out []v1alpha1.RouteRule) {
	failure := v1alpha1.RouteRule{Split: []v1alpha1.WeightedBackend{{Weight: 1}}}
	valid := len(b.route.rules) == 0
	for i, in := range b.route.rules {
		actions, err := b.actions(in)
		matches := in.Matches
		if len(matches) == 0 {
			matches = []gwv1.HTTPRouteMatch{{}}
		}
		var first error
		for _, m := range matches {
			rule := withMatch(actions, m)
			matchErr, actionErr := translate.CheckRule(&rule)
			switch first = cmp.Or(first, err, matchErr, actionErr); {
			case matchErr != nil:
			case err != nil || actionErr != nil:
				out = append(out, withMatch(failure, m))
			default:
				out, valid = append(out, rule), true
			}
		}
		if first != nil {
			b.dropped = append(b.dropped, fmt.Sprintf("spec.rules[%d]: %v", i, first))
		}
	}
	if !valid {
		b.rejected = problemf(gwv1.RouteReasonUnsupportedValue, "%s", diag.Clauses(b.dropped, 3))
	}
	return out
}

func withMatch(rule v1alpha1.RouteRule, m gwv1.HTTPRouteMatch) v1alpha1.RouteRule {
	path := ptr.Deref(m.Path, gwv1.HTTPPathMatch{})
	rule.Path = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: cmp.Or(ptr.Deref(path.Value, ""), "/")}
	if kind := ptr.Deref(path.Type, gwv1.PathMatchPathPrefix); kind != gwv1.PathMatchPathPrefix {
		rule.Path.Type = v1alpha1.PathType(kind)
	}
	rule.Method = string(ptr.Deref(m.Method, ""))
	for _, h := range m.Headers {
		// Only the first match for a header counts.
		if !slices.ContainsFunc(rule.Headers, func(other v1alpha1.HeaderMatch) bool { return strings.EqualFold(other.Name, string(h.Name)) }) {
			rule.Headers = append(rule.Headers, v1alpha1.HeaderMatch{Name: string(h.Name), Value: h.Value, RegularExpression: ptr.Deref(h.Type, "") == gwv1.HeaderMatchRegularExpression})
		}
	}
	for _, q := range m.QueryParams {
		rule.QueryParams = append(rule.QueryParams, v1alpha1.HeaderMatch{Name: string(q.Name), Value: q.Value, RegularExpression: ptr.Deref(q.Type, "") == gwv1.QueryParamMatchRegularExpression})
	}
	return rule
}

// actions converts all of a rule but its matches.
func (b *binding) actions(in gwv1.HTTPRouteRule) (rule v1alpha1.RouteRule, err error) {
	for _, f := range in.Filters {
		err = cmp.Or(err, b.addFilter(&rule, f))
	}
	for _, ref := range in.BackendRefs {
		for _, f := range ref.Filters {
			if f.Type != gwv1.HTTPRouteFilterRequestHeaderModifier && f.Type != gwv1.HTTPRouteFilterResponseHeaderModifier {
				err = fmt.Errorf("the filter %s is not supported in backendRefs; move it to the rule", f.Type)
			}
		}
	}
	if in.Retry != nil || in.SessionPersistence != nil {
		err = errors.New("retry and sessionPersistence are not supported; remove them")
	}
	if rule.Redirect != nil {
		rule.Mirrors = nil
		return rule, err
	}
	// A response is never retried, so both timeouts limit the same time.
	if t := in.Timeouts; t != nil {
		for _, text := range []*gwv1.Duration{t.Request, t.BackendRequest} {
			limit, parseErr := time.ParseDuration(string(ptr.Deref(text, "0s")))
			if err = cmp.Or(err, parseErr); limit > 0 && (rule.Timeout == nil || limit < rule.Timeout.Duration) {
				rule.Timeout = &metav1.Duration{Duration: min(limit, 720*time.Hour)}
			}
		}
	}
	// A rule without a backend answers 503, which gRPC requires, and an empty share answers 500.
	rule.Split = b.split(in.BackendRefs, true)
	if s := rule.Split[0]; len(rule.Split) == 1 && s.RequestHeaders == nil && s.ResponseHeaders == nil && (s.Backend != "" || b.route.kind == kindGRPC) {
		rule.Backend, rule.Split = s.Backend, nil
	}
	return rule, err
}

func (b *binding) addFilter(rule *v1alpha1.RouteRule, f gwv1.HTTPRouteFilter) error {
	switch {
	case f.RequestHeaderModifier != nil:
		rule.RequestHeaders = headerChanges(f.RequestHeaderModifier)
	case f.ResponseHeaderModifier != nil:
		rule.ResponseHeaders = headerChanges(f.ResponseHeaderModifier)
	case f.URLRewrite != nil:
		rewrite(rule, f.URLRewrite.Hostname, f.URLRewrite.Path)
	case f.RequestRedirect != nil:
		to := f.RequestRedirect
		rewrite(rule, to.Hostname, to.Path)
		rule.Redirect = &v1alpha1.Redirect{Scheme: ptr.Deref(to.Scheme, ""), Port: ptr.Deref(to.Port, 0), StatusCode: int32(ptr.Deref(to.StatusCode, 302))}
	case f.RequestMirror != nil:
		share := ptr.Deref(f.RequestMirror.Fraction, gwv1.Fraction{Numerator: ptr.Deref(f.RequestMirror.Percent, 100)})
		perMillion := min(1e6, 1e6*int64(share.Numerator)/int64(max(1, ptr.Deref(share.Denominator, 100))))
		if name := b.backend(f.RequestMirror.BackendRef, true); name != "" && perMillion > 0 {
			rule.Mirrors = append(rule.Mirrors, v1alpha1.Mirror{Backend: name, PerMillion: int32(perMillion)})
		}
	case f.CORS != nil:
		c := f.CORS
		rule.CORS = &v1alpha1.CORS{
			WildcardDepth: v1alpha1.WildcardAnyLabels, AnswerAllPreflights: true,
			AllowOrigins: toStrings(c.AllowOrigins), AllowCredentials: ptr.Deref(c.AllowCredentials, false), MaxAgeSeconds: c.MaxAge,
			AllowMethods: strings.Join(toStrings(c.AllowMethods), ", "), AllowHeaders: strings.Join(toStrings(c.AllowHeaders), ", "), ExposeHeaders: strings.Join(toStrings(c.ExposeHeaders), ", "),
		}
	default:
		if ref := f.ExtensionRef; ref != nil {
			b.unresolved = cmp.Or(b.unresolved, problemf(gwv1.RouteReasonInvalidKind, "the filter kind %s is not supported; remove the filter", ref.Kind))
		}
		return fmt.Errorf("the filter %s is not supported; remove it", f.Type)
	}
	return nil
}

func toStrings[S ~string](in []S) []string {
	out := make([]string, len(in))
	for i, s := range in {
		out[i] = string(s)
	}
	return out
}

func rewrite(rule *v1alpha1.RouteRule, hostname *gwv1.PreciseHostname, path *gwv1.HTTPPathModifier) {
	rule.RewriteHostname = string(ptr.Deref(hostname, ""))
	if path != nil && path.ReplaceFullPath != nil {
		rule.RewritePath = cmp.Or(*path.ReplaceFullPath, "/")
	} else if path != nil && path.ReplacePrefixMatch != nil {
		rule.RewritePrefix = cmp.Or(*path.ReplacePrefixMatch, "/")
	}
}

func headerChanges(in *gwv1.HTTPHeaderFilter) *v1alpha1.HeaderChanges {
	if in == nil {
		return nil
	}
	convert := func(headers []gwv1.HTTPHeader) (out []v1alpha1.Header) {
		for _, h := range headers {
			out = append(out, v1alpha1.Header{Name: string(h.Name), Value: h.Value})
		}
		return out
	}
	return &v1alpha1.HeaderChanges{Set: convert(in.Set), Add: convert(in.Add), Remove: in.Remove}
}

// forListener returns rules with the scheme and port of their redirects filled in. Both default to
// the listener's, and the standard port of the scheme is omitted.
func forListener(rules []v1alpha1.RouteRule, l *listener) []v1alpha1.RouteRule {
	rules = slices.Clone(rules)
	for i, rule := range rules {
		if rule.Redirect == nil {
			continue
		}
		to := *rule.Redirect
		if to.Scheme == "" {
			to.Scheme, to.Port = strings.ToLower(string(l.Protocol)), cmp.Or(to.Port, l.Port)
		}
		if to.Scheme == "http" && to.Port == 80 || to.Scheme == "https" && to.Port == 443 {
			to.Port = 0
		}
		rules[i].Redirect = &to
	}
	return rules
}
