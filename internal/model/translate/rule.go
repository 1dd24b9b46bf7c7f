package translate

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// backendResolver returns the ID of a backend, or the zero value if there is none with that name.
// field is the path of the reference within the rule, such as ".split".
type backendResolver func(field, name string) lb.BackendID

// ruleConverter holds a rule during its conversion. Each feature has a method in a file of its own.
type ruleConverter struct {
	in      *v1alpha1.RouteRule
	out     *lb.Rule
	backend backendResolver
}

// convertRule returns why a proxy cannot evaluate the match of a rule, and why it cannot perform its
// actions. With an actionErr, the result refuses its requests. With a matchErr, it must be replaced
// with the result of its Unmatchable method. A rule that is served must also pass checkExpressions.
func convertRule(in *v1alpha1.RouteRule, backend backendResolver) (rule *lb.Rule, matchErr, actionErr error) {
	c := &ruleConverter{in: in, out: &lb.Rule{}, backend: backend}
	matchErr = c.convertMatch()
	for _, convert := range []func() error{
		c.convertClientAuth, // It is first, so that it also applies to an invalid rule.
		c.convertSourceRanges,
		c.convertCORS,
		c.convertClientLimits,
		c.convertAuthentication,
		c.convertDestination,
		c.convertMirrors,
		c.convertErrorPages,
		c.convertRedirects,
		c.convertResponse,
		c.convertAffinity,
		c.convertRetry,
		c.convertDeniedSourceRanges,
		c.convertRewrites,
		c.convertHeaderChanges,
		c.convertResponseRewrites,
		c.convertCompression,
		c.convertLimits,
		c.checkGrowth, // It is last, because it measures all other features.
	} {
		if err := convert(); err != nil {
			return c.out.Denied(), matchErr, err
		}
	}
	return c.out, matchErr, nil
}

// assumeBackend is a backendResolver for callers that check a rule without its Route.
func assumeBackend(_, name string) lb.BackendID { return lb.BackendID{Pool: lb.PoolID(name)} }

// CheckRule returns why a proxy cannot evaluate the match of a rule, and why it cannot perform its
// actions. It assumes that the backends exist.
func CheckRule(in *v1alpha1.RouteRule) (match, actions error) {
	return CheckRuleAmong(in, &regex.Set{})
}

// CheckRuleAmong is like CheckRule for one of several rules of an object, whose expressions share a limit.
func CheckRuleAmong(in *v1alpha1.RouteRule, expressions *regex.Set) (match, actions error) {
	rule, match, actions := convertRule(in, assumeBackend)
	if match == nil {
		match = checkExpressions(&rule.Match, expressions)
	}
	return match, actions
}

// Restricted reports whether a rule restricts access, as lb.Rule.Restricted defines it. It assumes
// that the backends exist.
func Restricted(in *v1alpha1.RouteRule) bool {
	rule, _, _ := convertRule(in, assumeBackend) // Invalid actions make the rule refuse its requests.
	return in.DenyHost || rule.Restricted()
}

// Unmatchable returns the replacement for a rule whose match cannot be expressed or evaluated. It is
// empty if the rule can be omitted. See lb.Rule.Unmatchable.
func Unmatchable(in *v1alpha1.RouteRule) []v1alpha1.RouteRule {
	rule, _, _ := convertRule(in, assumeBackend)
	if !in.DenyHost && rule.Unmatchable() == nil {
		return nil
	}
	return []v1alpha1.RouteRule{{DenyHost: true}}
}

func isPrintable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}
