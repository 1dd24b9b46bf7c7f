package gatewaygraph

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// MaxListedRules limits the rules that a condition's message describes.
const MaxListedRules = 3

// httpRules converts the rules of an HTTPRoute or GRPCRoute to those of a hub Route. For the route's status, it
// explains in b.dropped which rules it cannot serve as written, and it rejects the route if that applies to
// all.
func (b *Binding) httpRules() (rules []v1alpha1.RouteRule) {
	var served bool
	var denials, others []string
	for i, in := range b.Route.rules {
		result := b.convertRule(in, checkEntryKnown(b.Route, rulesPath, i))
		rules = append(rules, result.rules...)
		served = served || result.served

		field := fmt.Sprintf("spec.rules[%d]", i)
		if result.hostDenial != nil {
			denials = append(denials, fmt.Sprintf("%s: all requests for the route's hostnames get status 503 "+
				"because this rule restricts access and its match is invalid: %v", field, result.hostDenial))
		} else if result.err != nil {
			others = append(others, fmt.Sprintf("%s: %v", field, result.err))
		}
	}

	// Denials affect other routes too, so they must not be cut from the message.
	b.Dropped = append(denials, others...)
	if !served && len(b.Route.rules) > 0 {
		b.Rejected = diagnostic.Problemf(gwv1.RouteReasonUnsupportedValue, "%s", diagnostic.Clauses(b.Dropped, MaxListedRules))
	}
	return rules
}

// convertedRule is the result for one rule of a route.
type convertedRule struct {
	rules []v1alpha1.RouteRule
	// served is true if at least one match is served as specified. err is why the first other one is not.
	served bool
	err    error
	// hostDenial is the error of a match for which rules refuses all requests for the hostnames.
	hostDenial error
}

// convertRule returns one rule for each match. If the actions are unsupported, the rule still matches
// and fails its requests, so that they do not bypass a filter through another rule. If a match is
// invalid, translate.Unmatchable decides whether it can be omitted. unknownErr describes a field that
// the Go type of the rule lacks.
func (b *Binding) convertRule(in gwv1.HTTPRouteRule, unknownErr error) (result convertedRule) {
	actions, unsupportedErr := b.actions(in)
	unsupportedErr = firstError(unknownErr, unsupportedErr)
	matches := in.Matches
	if len(matches) == 0 {
		matches = []gwv1.HTTPRouteMatch{{}}
	}

	for _, match := range matches {
		rule := withMatch(actions, match)
		matchErr, actionErr := b.Route.checkRule(&rule)
		if unsupportedErr != nil {
			actionErr = unsupportedErr
		}
		if actionErr != nil {
			// A new rule inherits no action, whichever fields RouteRule has.
			rule = withMatch(v1alpha1.RouteRule{Split: failingShares()}, match)
			result.err = firstError(result.err, actionErr)
		}
		if matchErr != nil {
			result.dropMatch(&rule, matchErr)
			continue
		}
		result.rules = append(result.rules, rule)
		result.served = result.served || actionErr == nil
	}
	return result
}

// dropMatch handles a rule whose match the proxies cannot apply. The rule is omitted, unless it restricts access. It
// is then replaced by a rule that refuses all requests for the route's hostnames, so that no other rule serves the
// restricted requests.
func (c *convertedRule) dropMatch(rule *v1alpha1.RouteRule, matchErr error) {
	c.err = firstError(c.err, matchErr)
	replacement := translate.Unmatchable(rule)
	if len(replacement) > 0 && c.hostDenial == nil {
		c.rules = append(c.rules, replacement...)
		c.hostDenial = matchErr
	}
}

// firstError returns the first error that is not nil. A route's status describes one for each rule.
func firstError(errs ...error) error { return cmp.Or(errs...) }

// actions converts what a rule of an HTTPRoute or GRPCRoute does with a request: its filters, backends,
// timeouts and RoutePolicies. The caller adds the matches, and makes the rule fail its requests after an error.
// actions continues after an error, because the status also reports invalid references.
func (b *Binding) actions(in gwv1.HTTPRouteRule) (v1alpha1.RouteRule, error) {
	var rule v1alpha1.RouteRule
	errs := []error{checkSupported(in)}
	if b.Route.unreadable != nil {
		errs = append(errs, errors.New(b.Route.unreadable.Message))
	}
	for _, filter := range in.Filters {
		errs = append(errs, b.applyFilter(&rule, filter))
	}

	if rule.Redirect != nil {
		rule.Mirrors = nil // A redirect forwards nothing.
	} else {
		errs = append(errs, moveHostHeader(&rule), setRetryAndTimeouts(&rule, in))
		b.setBackends(&rule, in.BackendRefs)
		errs = append(errs, b.setSessionPersistence(&rule, in))
	}
	errs = append(errs, b.applyRoutePolicies(&rule, in))
	return rule, firstError(errs...)
}

// checkSupported returns an error if a rule has a setting that actions does not convert. It clears the
// supported fields instead of testing the others, so that a field of a later Gateway API fails closed.
func checkSupported(in gwv1.HTTPRouteRule) error {
	rest := in
	rest.Name = nil
	rest.Matches = nil
	rest.Filters = nil
	rest.BackendRefs = nil
	rest.Timeouts = nil
	rest.Retry = nil
	rest.SessionPersistence = nil
	if field := firstSetField(rest); field != "" {
		return fmt.Errorf("%s is not supported; remove it", field)
	}
	return checkBackendFilters(in.BackendRefs)
}

// firstSetField returns the JSON name of a struct's first field that is not zero, or "".
func firstSetField(object any) string {
	for field, value := range reflect.ValueOf(object).Fields() {
		if !value.IsZero() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			return cmp.Or(name, field.Name)
		}
	}
	return ""
}

// applyFilter adds a filter to rule, or returns an error if it is not supported.
func (b *Binding) applyFilter(rule *v1alpha1.RouteRule, filter gwv1.HTTPRouteFilter) error {
	switch {
	case filter.Type == gwv1.HTTPRouteFilterRequestHeaderModifier && filter.RequestHeaderModifier != nil:
		rule.RequestHeaders = headerChanges(filter.RequestHeaderModifier)
	case filter.Type == gwv1.HTTPRouteFilterResponseHeaderModifier && filter.ResponseHeaderModifier != nil:
		rule.ResponseHeaders = headerChanges(filter.ResponseHeaderModifier)
	case filter.Type == gwv1.HTTPRouteFilterURLRewrite && filter.URLRewrite != nil:
		setRewrite(rule, filter.URLRewrite.Hostname, filter.URLRewrite.Path)
	case filter.Type == gwv1.HTTPRouteFilterRequestRedirect && filter.RequestRedirect != nil:
		setRedirect(rule, filter.RequestRedirect)
	case filter.Type == gwv1.HTTPRouteFilterRequestMirror && filter.RequestMirror != nil:
		b.addMirror(rule, filter.RequestMirror)
	case filter.Type == gwv1.HTTPRouteFilterCORS && filter.CORS != nil:
		if rule.CORS != nil { // The CRDs allow this before Gateway API 1.5.
			return fmt.Errorf("the filter %s is repeated; remove one", filter.Type)
		}
		setCORS(rule, filter.CORS)
	case filter.Type == gwv1.HTTPRouteFilterExternalAuth && filter.ExternalAuth != nil:
		return b.setExternalAuth(rule, filter.ExternalAuth)
	default:
		err := unsupportedFilter(filter)
		if filter.ExtensionRef != nil {
			b.Unresolved = diagnostic.First(b.Unresolved, diagnostic.Problemf(gwv1.RouteReasonInvalidKind, "%v", err))
		}
		return err
	}
	return nil
}

// unsupportedFilter gives no advice to remove the filter, because that could open the route to everyone.
func unsupportedFilter(filter gwv1.HTTPRouteFilter) error {
	name := string(filter.Type)
	if ref := filter.ExtensionRef; ref != nil {
		name += fmt.Sprintf(" (%s %s)", ref.Kind, ref.Name)
	}
	return fmt.Errorf("requests get status 500 because the filter %s is not supported and %s", name, replaceUnknown)
}
