package ingressnginx

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

const enableGlobalAuth = Prefix + "enable-global-auth"

// WithDefaults adds these to the keys of the annotations. The API server refuses a key with a space, so an
// Ingress cannot forge them.
const (
	// classSnippetSuffix marks the snippet of a class beside that of an Ingress. In a joined text, an unfinished
	// directive of the Ingress would swallow the first one of the class.
	classSnippetSuffix = " of the class"
	// These keys are present if the Ingress has that kind of authentication only because of its class.
	inheritedAuthenticator = "inherited authenticator"
	inheritedPasswords     = "inherited passwords"
)

// challengePath matches the path of one HTTP-01 challenge.
var challengePath = regexp.MustCompile(`^/\.well-known/acme-challenge/[\w-]+$`)

// synonyms maps annotations to their other names.
var synonyms = map[string]string{
	Prefix + "allowlist-source-range": Prefix + "whitelist-source-range",
	Prefix + "whitelist-source-range": Prefix + "allowlist-source-range",
	Prefix + "limit-allowlist":        Prefix + "limit-whitelist",
	Prefix + "limit-whitelist":        Prefix + "limit-allowlist",
}

// WithDefaults returns ing with the default annotations of its class. It never changes ing, but the result
// shares memory with it.
//
// A canary gets none, because it has the settings of its main Ingress. Neither does the solver of an ACME
// challenge, which the certificate authority must reach, unless spec.locks of the class enforces its
// authenticator or allow list on every Ingress.
func WithDefaults(ing *networkingv1.Ingress, class ingressv1.IngressClassParametersSpec) *networkingv1.Ingress {
	if len(class.DefaultAnnotations) == 0 {
		return ing
	}

	out := *ing
	if IsCanary(ing) || solvesChallenges(ing) && !locksAccess(class) {
		out.Annotations = maps.Clone(ing.Annotations)
		if usesGlobalAuth(ing.Annotations, class.DefaultAnnotations) {
			delete(out.Annotations, enableGlobalAuth)
		}
		// The first Route of a host decides about HSTS.
		if hsts := class.DefaultAnnotations[v1alpha1.AnnotationHSTS]; hsts != "" {
			out.Annotations = mergeAnnotations(out.Annotations, map[string]string{v1alpha1.AnnotationHSTS: hsts})
		}
		return &out
	}
	out.Annotations = mergeAnnotations(ing.Annotations, class.DefaultAnnotations)
	return &out
}

// ClientCANamespace returns the namespace in which an Ingress of namespace may look up reference, its auth-tls-secret.
func ClientCANamespace(namespace, reference string, class ingressv1.IngressClassParametersSpec) string {
	if shared, _, ok := strings.Cut(reference, "/"); ok && slices.Contains(class.ClientCASecrets, reference) {
		return shared
	}
	return namespace
}

func solvesChallenges(ing *networkingv1.Ingress) bool {
	paths := entries(ing)
	isOther := func(e entry) bool { return !challengePath.MatchString(e.path) }
	return len(paths) > 0 && !slices.ContainsFunc(paths, isOther) && !enablesRegex(ing) // A rewrite enables expressions.
}

// InheritsAuthenticator reports whether the auth-url of ing, a result of WithDefaults, is that of its class.
func InheritsAuthenticator(ing *networkingv1.Ingress) bool {
	return hasValue(ing.Annotations, inheritedAuthenticator)
}

// mergeAnnotations returns a new map with an Ingress's own annotations and the defaults of its class. Its own values
// win, with two exceptions. Server and configuration snippets of both apply. The annotations for auth-url come either
// all from the class or all from the Ingress.
func mergeAnnotations(own, defaults map[string]string) map[string]string {
	merged := make(map[string]string, len(own)+len(defaults))
	maps.Copy(merged, own)

	globalAuth := usesGlobalAuth(own, defaults)
	if globalAuth {
		maps.DeleteFunc(merged, func(key, _ string) bool { return configuresExternalAuth(key) })
		merged[inheritedAuthenticator] = "true"
	}
	if hasPasswords(defaults) && !hasPasswords(own) {
		merged[inheritedPasswords] = "true"
	}

	for key, value := range defaults {
		isAdditive := key == Prefix+"server-snippet" || key == Prefix+"configuration-snippet"
		switch {
		case configuresExternalAuth(key):
			if globalAuth {
				merged[key] = value
			}
		case !hasValue(own, key) && !hasValue(own, synonyms[key]):
			merged[key] = value
		case isAdditive && own[key] != value:
			merged[key+classSnippetSuffix] = value
		}
	}
	return merged
}

// hasValue is false for an empty value, which charts often render. It must not remove a default restriction.
func hasValue(annotations map[string]string, key string) bool {
	return strings.TrimSpace(annotations[key]) != ""
}

func hasPasswords(annotations map[string]string) bool {
	return hasValue(annotations, Prefix+"auth-type") || hasValue(annotations, Prefix+"auth-secret")
}

func usesGlobalAuth(own, defaults map[string]string) bool {
	enabled, err := strconv.ParseBool(strings.TrimSpace(own[enableGlobalAuth]))
	return (enabled || err != nil) && hasValue(defaults, Prefix+"auth-url") && !hasValue(own, Prefix+"auth-url")
}

// configuresExternalAuth reports whether an annotation belongs to auth-url.
func configuresExternalAuth(key string) bool {
	name, isAuth := strings.CutPrefix(key, Prefix+"auth-")
	if !isAuth {
		return key == AuthCAAnnotation
	}
	isBasic := slices.Contains([]string{"type", "secret", "secret-type", "realm"}, name)
	return !isBasic && !strings.HasPrefix(name, "tls-") && lookUpAnnotation("auth-"+name).isKnown()
}

// setClassHeaders applies spec.headers of the IngressClassParameters to requests and responses, except for request
// headers that the authenticator sets. It must run after parseAuthentication, and before the features whose headers
// replace those of the class.
func (p *parser) setClassHeaders(headers *ingressv1.Headers) error {
	if headers == nil {
		return nil
	}

	snippets := &snippetParser{parser: p}
	for _, name := range slices.Sorted(maps.Keys(headers.Request)) {
		isName := func(other string) bool { return strings.EqualFold(other, name) }
		if auth := p.rule.ExternalAuth; auth != nil && slices.ContainsFunc(auth.ResponseHeaders, isName) {
			continue
		}
		if err := snippets.setRequestHeader(name, strings.TrimSpace(headers.Request[name])); err != nil {
			return fmt.Errorf("spec.headers.request[%.60s] %w", name, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(headers.Response)) {
		if err := p.replaceHeader(&p.rule.ResponseHeaders, name, strings.TrimSpace(headers.Response[name])); err != nil {
			return fmt.Errorf("spec.headers.response[%.60s] %w", name, err)
		}
	}
	return nil
}

func (p *parser) applyClass(class ingressv1.IngressClassParametersSpec) {
	if err := p.setClassHeaders(class.Headers); err != nil {
		p.rejected = true
		p.problems.Add(feedback.ReasonIngressRejected, rejectionStart+"its IngressClassParameters are invalid: %v", err)
	}
	if p.passthrough && class.Block != nil && len(class.Block.SourceRanges) > 0 {
		p.reject("ssl-passthrough", "bypasses spec.block.sourceRanges of the IngressClassParameters; remove it, or use another class")
	}
}
