package ingressnginx

// In ingress-nginx, the unmatched requests for a host have the annotations of its oldest Ingress, including the
// controller's defaults. Those for unlisted hosts have only the controller's headers.

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
)

// withLastResort adds a rule that sends the host's unmatched requests to the default backend of the IngressClass. It
// adds none if the class has no such backend, or if a path of the Ingress already matches all requests.
func (t *translation) withLastResort(in Input, plan hostPlan, rules []v1alpha1.RouteRule) []v1alpha1.RouteRule {
	if !in.Prepared.Has(ClassBackend) || in.Canary != nil || t.rejected || solvesChallenges(in.Main) {
		return rules
	}
	matchesAll := func(e entry) bool {
		return e.isDefaultBackend() || e.path == "/" && e.pathType != networkingv1.PathTypeExact
	}
	if plan.redirectTo != "" || len(rules) >= maxItems || slices.ContainsFunc(plan.paths, matchesAll) {
		return rules
	}

	rule := t.rule
	rule.LastResort = true
	rule.Backend = ClassBackend
	rule.Affinity = nil // The backend may have a node port.
	rule.RedirectToHTTPS = t.redirect.appliesTo(in.usesTLS(plan.name))
	t.exempt(in.Class, &rule, entry{path: "/"})
	t.hidePassword(&rule)
	return append(rules, rule)
}

// UnlistedHosts returns the default backend and certificate of the class for requests whose hostname no Ingress
// lists, or nil if there is nothing to serve. certificate names the hub's copy of the default certificate, or is "".
func (in Input) UnlistedHosts(certificate string) *v1alpha1.UnlistedHosts {
	hasBackend := in.Prepared.Has(ClassBackend)
	if in.Canary != nil || in.SharedByTenants || certificate == "" && !hasBackend {
		return nil
	}

	unlisted := &v1alpha1.UnlistedHosts{Certificate: certificate}
	if !hasBackend {
		return unlisted
	}

	s := parseInClass(nil, in.Class)
	s.hideClassIdentity(in.Class)
	if !s.rejected {
		unlisted.Backend = ClassBackend
		unlisted.RequestHeaders = s.rule.RequestHeaders
		unlisted.ResponseHeaders = s.rule.ResponseHeaders
	}
	return unlisted
}
