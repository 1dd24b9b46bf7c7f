package ingressnginx

// A request can skip the authenticator of its class in several ways: its Ingress opts out, has its own
// authenticator or only solves challenges, its path is exempt, or its host is unlisted. All of them end in
// routespec.RemoveIdentityHeaders.

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
)

// authKinds selects kinds of authentication.
type authKinds struct{ passwords, authenticator bool }

func inheritedAuth(annotations map[string]string) authKinds {
	return authKinds{
		passwords:     hasValue(annotations, inheritedPasswords),
		authenticator: hasValue(annotations, inheritedAuthenticator),
	}
}

// LacksAuthentication reports whether ing has a path that clients can reach with neither a password nor an
// authenticator. noAuthPaths lists the paths that its class exempts. The agent uses it to warn about an
// auth-url on the Ingress's own host, which needs such a path to answer.
func LacksAuthentication(ing *networkingv1.Ingress, noAuthPaths []string) bool {
	required := authKinds{passwords: annotationValue(ing, "auth-type") != "", authenticator: annotationValue(ing, "auth-url") != ""}
	if required == (authKinds{}) {
		return true
	}

	isExempt := func(e entry) bool {
		if enablesRegex(ing) && lb.HasOperators(e.path) {
			e.form = formExpression
		}
		return e.staysWithin(noAuthPaths)
	}
	return required == inheritedAuth(ing.Annotations) && slices.ContainsFunc(entries(ing), isExempt)
}

// hideClassIdentity protects an Ingress that does not use the default authenticator of its class. It removes that
// authenticator's headers, such as a user name, from requests, because backends may trust them and clients could
// forge them. If that fails, it rejects the Ingress.
func (s *settings) hideClassIdentity(class ingressv1.IngressClassParametersSpec) {
	if s.rejected || s.inherited.authenticator || !hasValue(class.DefaultAnnotations, Prefix+"auth-url") {
		return
	}

	headers := identityHeaders(parseAnnotations(class.DefaultAnnotations).rule)
	if err := routespec.RemoveIdentityHeaders(&s.rule, headers); err != nil {
		s.rejected = true
		s.problems.Add(feedback.ReasonIngressRejected, rejectionStart+"clients could forge the headers of its class's authenticator: %v; "+
			"use that authenticator, or another IngressClass", err)
	}
}

// identityHeaders returns the request headers that the authenticator of rule sets, also through a snippet.
// Backends may trust these headers, so they must be removed from requests that skip the authenticator.
func identityHeaders(rule v1alpha1.RouteRule) []string {
	if rule.ExternalAuth == nil {
		return nil
	}
	headers := slices.Clone(rule.ExternalAuth.ResponseHeaders)
	if rule.RequestHeaders == nil {
		return headers
	}

	for _, header := range rule.RequestHeaders.Set {
		isSource := func(name string) bool { return strings.Contains(header.Value, "${header."+strings.ToLower(name)+"}") }
		if slices.ContainsFunc(rule.ExternalAuth.ResponseHeaders, isSource) {
			headers = append(headers, header.Name)
		}
	}
	return headers
}

// exempt removes the login or the HTTPS redirect from the rule for the Ingress path e if the class lists the
// path in noAuthPaths or noRedirectPaths. noAuthPaths removes only the login that the class added. A path for
// ACME HTTP-01 challenges loses any login, unless it is rewritten or spec.locks of the class enforces its
// authenticator on every Ingress.
func (t *translation) exempt(class ingressv1.IngressClassParametersSpec, rule *v1alpha1.RouteRule, e entry) {
	if rule.RedirectToHTTPS && t.isListed(e, "noRedirectPaths", class.NoRedirectPaths) {
		rule.RedirectToHTTPS = false
	}

	isLocked := class.HasLock(ingressv1.LockAuthenticator)
	rewrites := rule.RewritePath != ""
	switch {
	case e.matchesOnlyChallenges() && !rewrites && !isLocked:
		removeAuthentication(rule, authKinds{passwords: true, authenticator: true})
	case t.inherited == (authKinds{}) || !t.isListed(e, "noAuthPaths", class.NoAuthPaths):
	case rewrites && isLocked:
		t.problems.Add(feedback.ReasonSettingIgnored, "The path %.100q needs a login despite spec.noAuthPaths of the "+
			"IngressClassParameters, because it is rewritten; move it to an Ingress without rewrite-target", e.path)
	default:
		removeAuthentication(rule, t.inherited)
	}
}

// dropUnlockedErrorPages removes the Ingress's own error pages from a rule that is exempt from a locked authenticator.
// The request for a page has the path /, so it leaves noAuthPaths like a rewritten one.
func dropUnlockedErrorPages(class ingressv1.IngressClassParametersSpec, rule *v1alpha1.RouteRule) {
	isExempt := class.HasLock(ingressv1.LockAuthenticator) && rule.ExternalAuth == nil
	if isExempt && rule.ErrorPages != nil && rule.ErrorPages.Backend == FallbackBackend {
		rule.ErrorPages = nil
	}
}

// matchesOnlyChallenges reports whether e is for a certificate authority, which cannot authenticate.
func (e entry) matchesOnlyChallenges() bool { return e.staysWithin([]string{lb.ACMEChallengePath}) }

// isListed reports whether prefixes, the exempt paths in the named field of the class (noAuthPaths or
// noRedirectPaths), cover all requests for the Ingress path e. It warns about a regular expression that starts
// with such a prefix, because that can match other requests and so is not exempt.
func (t *translation) isListed(e entry, field string, prefixes []string) bool {
	if e.staysWithin(prefixes) {
		return true
	}
	if lb.HasOperators(e.path) && e.withForm(formLiteral).staysWithin(prefixes) {
		t.problems.Add(feedback.ReasonSettingIgnored, "The path %.100q is not exempt because it can match requests outside "+
			"spec.%s of the IngressClassParameters; use a path that is not a regular expression", e.path, field)
	}
	return false
}

// staysWithin reports whether one of prefixes has all the requests that e matches. It compares whole segments.
func (e entry) staysWithin(prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool {
		prefix = strings.TrimRight(prefix, "/") + "/"
		return prefix == "/" || strings.HasPrefix(e.path+"/", prefix) && !e.isExpression()
	})
}

// removeAuthentication removes the given kinds of login from the rule of an exempt path, and strips the
// authenticator's headers from its requests. If it cannot strip them, it leaves rule unchanged, because clients could
// forge them.
func removeAuthentication(rule *v1alpha1.RouteRule, kinds authKinds) {
	exempt := *rule
	if kinds.passwords {
		exempt.BasicAuth = nil
	}
	if kinds.authenticator {
		exempt.ExternalAuth = nil
	}
	if exempt.BasicAuth == nil && exempt.ExternalAuth == nil {
		exempt.SatisfyAny = false
	}

	if routespec.RemoveIdentityHeaders(&exempt, identityHeaders(*rule)) == nil {
		*rule = exempt
	}
}
