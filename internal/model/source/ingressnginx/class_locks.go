package ingressnginx

// A lock compares the settings that result from all annotations and snippets with those of the class, so that it
// also covers new ways to change them. It rejects the Ingress instead of overriding it, because an override
// could drop a restriction of the Ingress.

import (
	"reflect"
	"strings"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// locksAccess reports whether class restricts even HTTP-01 challenges. The Ingress chooses their backend, so any
// application could be published as a solver.
func locksAccess(class ingressv1.IngressClassParametersSpec) bool {
	return class.HasLock(ingressv1.LockAuthenticator) || class.HasLock(ingressv1.LockAllowList)
}

// enforceLocks rejects an Ingress that weakens a setting which the administrator has locked in spec.locks of the
// IngressClassParameters, such as the authenticator or the allow list. It must run after all annotations are parsed.
func (s *settings) enforceLocks(class ingressv1.IngressClassParametersSpec) {
	if s.rejected || len(class.Locks) == 0 {
		return
	}

	ofClass := parseAnnotations(class.DefaultAnnotations).rule
	keepsAuthenticator := s.inherited.authenticator && reflect.DeepEqual(s.rule.ExternalAuth, ofClass.ExternalAuth)
	switch {
	case class.HasLock(ingressv1.LockAuthenticator) && !keepsAuthenticator:
		s.rejectForLock("its authenticator", "remove the annotations auth-url and enable-global-auth, and auth_request_set for other headers")
	case class.HasLock(ingressv1.LockAllowList) && tenancy.NarrowsSources(s.rule.SourceRanges, ofClass.SourceRanges):
		s.rejectForLock("its allow list", "remove the annotation allowlist-source-range, or keep it within that list")
	case locksAccess(class) && s.rule.SatisfyAny:
		s.rejectForLock("a restriction that every request must pass", "remove the annotation satisfy")
	case class.HasLock(ingressv1.LockMinTLSVersion) && s.passthrough:
		s.rejectForLock("its minimum TLS version", "remove the annotation ssl-passthrough")
	}
}

func (s *settings) rejectForLock(setting, fix string) {
	s.rejected = true
	s.problems.Add(feedback.ReasonIngressRejected, rejectionStart+"its IngressClass locks %s; %s, or use another class", setting, fix)
}

// LocksAccess reports whether no Ingress of the class may choose a backend that all clients can reach.
func (in Input) LocksAccess() bool { return locksAccess(in.Class) }

// checkLocks validates spec.locks of IngressClassParameters, which lists the settings that no Ingress may
// weaken. A lock is invalid if the class lacks that setting, or if an Ingress's namespace could still influence
// it.
func (v *classValidator) checkLocks(class ingressv1.IngressClassParametersSpec) {
	if len(class.Locks) == 0 {
		return
	}

	defaults := parseAnnotations(class.DefaultAnnotations)
	if class.HasLock(ingressv1.LockAuthenticator) {
		if why := whyNoLockedAuthenticator(&defaults, class.DefaultAnnotations); why != "" {
			v.invalid("spec.locks: %s %s", ingressv1.LockAuthenticator, why)
		}
	}
	if class.HasLock(ingressv1.LockAllowList) && len(defaults.rule.SourceRanges) == 0 {
		v.invalid("spec.locks: %s needs a default for allowlist-source-range; add that", ingressv1.LockAllowList)
	}
	if locksAccess(class) && strings.TrimSpace(class.DefaultAnnotations[Prefix+"satisfy"]) == "any" {
		v.invalid("spec.locks: with the default satisfy: any, an Ingress could admit clients with its own password; remove that default")
	}
	if class.HasLock(ingressv1.LockMinTLSVersion) && (class.TLS == nil || class.TLS.MinVersion == "") {
		v.invalid("spec.locks: %s needs spec.tls.minVersion; set that", ingressv1.LockMinTLSVersion)
	}
}

// whyNoLockedAuthenticator explains why a class cannot lock its default authenticator: it has none, or an Ingress's
// namespace could influence it. The result completes a sentence about the lock, or is "". defaults is parsed from
// annotations.
func whyNoLockedAuthenticator(defaults *settings, annotations map[string]string) string {
	_, isService := ServiceNamedBy(defaults.auth.Host)
	switch {
	case defaults.rule.ExternalAuth == nil:
		return "needs a default for auth-url; add that"
	case !isService && defaults.auth.caSecret == "":
		return "needs an auth-url for which no Ingress can answer; name a Service as NAME.NAMESPACE.svc, " +
			"or verify an HTTPS server with a default for " + AuthCAAnnotation
	case defaults.auth.caSecret != "" && !strings.Contains(defaults.auth.caSecret, "/"):
		return "cannot take the CA from the namespace of each Ingress; write " + AuthCAAnnotation + " as NAMESPACE/NAME"
	case hasValue(annotations, Prefix+authProxyHeaders):
		return "cannot take " + authProxyHeaders + " from the namespace of each Ingress; use a default for auth-snippet"
	}
	return ""
}
