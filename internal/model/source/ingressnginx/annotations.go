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
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

// Prefix starts the names of the annotations.
const Prefix = "nginx.ingress.kubernetes.io/"

// settings holds the meaning of an Ingress's ingress-nginx annotations.
type settings struct {
	// rule has the fields that all rules of the Ingress share.
	rule v1alpha1.RouteRule

	redirect    httpsRedirect
	passthrough bool
	// setsBodySize is true if an annotation or a directive sets a limit for request bodies, or removes it.
	setsBodySize bool
	// regex is true if the Ingress itself asks for regular expressions. Hosts says where they apply.
	regex bool
	// expressions holds those of the annotations and the paths.
	expressions regex.Set
	// rewrite is the rewrite target, or "".
	rewrite string
	// rewriteRedirect is set if the rewrite target is a URL. rewrite holds its path then.
	rewriteRedirect *reply
	// upstreamHost is the Host header for the backends, or "". See expandUpstreamHost.
	upstreamHost string
	// forwardedPrefix is the value of X-Forwarded-Prefix for rewritten requests, or "".
	forwardedPrefix string

	// response, if set, answers the requests for all paths instead of their backends.
	response *reply
	// appRoot, if set, answers the requests for "/" on all hosts of the Ingress.
	appRoot   *reply
	locations []fixedLocation
	answers   []answer
	// serverResponseHeaders holds the header changes of the class and of the server snippet.
	serverResponseHeaders *v1alpha1.HeaderChanges
	// locked is true if the class requires every request for content to pass its restrictions.
	locked bool
	// lostDenial is true if the server snippet denies paths that no rule can match.
	lostDenial bool

	// backend has the settings that all backends of the Ingress share.
	backend v1alpha1.RouteBackend

	// auth and proxySSL refer to other objects. usePrepared turns proxySSL into backend.TLS.
	auth     authSettings
	proxySSL proxySSL
	// inherited holds the kinds of authentication that come from the class.
	inherited authKinds

	clientAuth clientAuthSettings
	// cipherSuites is nil for those of the class.
	cipherSuites []string

	// splits divides requests between a canary and its main Ingress. The first match wins.
	splits []split
	// legacyCanary is true if affinity does not keep clients on a canary. Otherwise, canaryAffinity may
	// replace the affinity of the rules for the canary's backends.
	legacyCanary   bool
	canaryAffinity *v1alpha1.Affinity

	fallback fallback
	mirror   mirror
	// encodings holds those that a snippet turns on or off.
	encodings map[v1alpha1.Encoding]bool

	// rejected is true if no request may reach a backend.
	rejected bool
	problems feedback.Problems
	// notes holds the problems that a Preview omits, because ingress-nginx has them too or they are in differences.
	notes feedback.Problems
	// differences lists the deliberate differences from ingress-nginx that the annotations cause.
	differences []DifferenceID
}

const rejectionStart = "The Ingress answers with status 503 because "

// reject closes the Ingress because of an annotation. why completes a sentence about the annotation,
// and ends with the fix.
func (s *settings) reject(name, why string) {
	s.rejected = true
	s.problems.Add(feedback.ReasonIngressRejected, rejectionStart+"the annotation %s%s %s", Prefix, name, why)
}

// parser turns annotations into settings. Each feature has a method in a file annotation_FEATURE.go
// that takes its annotations from the parser, so that only the unsupported ones remain.
//
// A feature calls ignore for an invalid value, or reject if the Ingress would otherwise allow more
// than its owner intended. Values must stay within the limits of the Route schema.
type parser struct {
	settings
	// remaining is keyed by name, without Prefix.
	remaining map[string]string
}

// newParser returns a parser for the annotations whose names start with prefix. A prefix lets indexes
// and watches parse a single feature, which is much cheaper than parseAnnotations.
func newParser(annotations map[string]string, prefix string) *parser {
	p := &parser{remaining: map[string]string{}}
	for key, value := range annotations {
		name, ok := strings.CutPrefix(key, Prefix)
		if ok && strings.HasPrefix(name, prefix) {
			p.remaining[name] = strings.TrimSpace(value)
		}
	}
	return p
}

// annotationValue returns the value of an ingress-nginx annotation, or "" if it is unset.
func annotationValue(ing *networkingv1.Ingress, name string) string {
	return strings.TrimSpace(ing.Annotations[Prefix+name])
}

// annotationIsTrue returns false for an invalid value, which parseAnnotations reports.
func annotationIsTrue(ing *networkingv1.Ingress, name string) bool {
	value, err := strconv.ParseBool(annotationValue(ing, name))
	return err == nil && value
}

func parseAnnotations(annotations map[string]string) settings {
	return parseInClass(annotations, ingressv1.IngressClassParametersSpec{})
}

// parseMain returns the settings of an Ingress that is not a canary. It expects the annotations of WithDefaults.
func parseMain(annotations map[string]string, class ingressv1.IngressClassParametersSpec) settings {
	s := parseInClass(annotations, class)
	s.inherited = inheritedAuth(annotations)
	s.enforceLocks(class)
	s.hideClassIdentity(class)
	return s
}

// parseInClass converts all ingress-nginx annotations of an Ingress to settings, and reports the unsupported ones.
// annotations must already include the defaults of class; see WithDefaults.
func parseInClass(annotations map[string]string, class ingressv1.IngressClassParametersSpec) settings {
	p := newParser(annotations, "")
	p.locked = locksAccess(class)

	p.parseHTTPSRedirect()
	p.parsePassthrough()
	p.parseRegex()
	p.parseRewrite()
	p.parseBackendProtocol()
	p.parseBodySize()
	p.parseBuffering()
	p.parseTimeouts()
	p.parseSourceRanges()
	p.parseClientAuth()
	p.parseCiphers()
	p.parseCORS()
	p.parseAuthentication()
	p.parseAuthCA(authCASecret(annotations))
	p.applyClass(class)
	p.parseAffinity()
	p.parseBackendTLS()
	p.parseCanary()
	p.parseDenyList()
	p.parseClientLimits()
	p.parseAliases()
	p.parseUpstreamHeaders()
	for _, row := range annotationTable {
		if row.parse != nil {
			row.parse(p)
		}
	}

	// These features build on the ones above, and on each other, so their order matters.
	p.parseSnippets()
	p.parseResponses()
	p.parseHeaderMaps()
	p.parseFallback(class.DefaultBackend)
	p.parseMirror()
	p.parseRetry()

	p.checkPassthrough()
	p.reportUnsupported(annotations)
	return p.settings
}

// reportUnsupported reports the annotations that no feature has taken. One that may restrict access rejects the
// Ingress, because ignoring it could expose the backends. The others cause at most a warning.
func (p *parser) reportUnsupported(annotations map[string]string) {
	var ignored []string
	for _, name := range slices.Sorted(maps.Keys(p.remaining)) {
		row := lookUpAnnotation(name)
		switch {
		case row.isHarmless(p.remaining[name]):
		case row.needs != "" && !hasValue(annotations, Prefix+row.needs):
		case row.isFirewall && disablesModSecurity(annotations):
		case row.class == annotationChangesBehavior:
			p.problems.Add(feedback.ReasonSettingIgnored, "The annotation %s%s is not supported, so %s; %s", Prefix, name, row.note, row.remedy)
		case Prefix+name == enableGlobalAuth:
			p.reject(name, "has no authenticator, so "+row.note+"; "+row.remedy)
		case row.class == annotationRefused:
			p.reject(name, "is not supported, so "+row.note+"; "+row.remedy)
		case mayRestrictAccess(name):
			p.reject(name, "may restrict access and is not supported, not even by ingress-nginx; correct its name, or remove it")
		default:
			ignored = append(ignored, Prefix+name)
		}
	}

	if len(ignored) > 0 {
		const format = "Unknown annotations have no effect, as in ingress-nginx; correct or remove %s"
		p.problems.Add(feedback.ReasonSettingIgnored, format, diagnostic.List(ignored, 10))
		p.notes.Add(feedback.ReasonSettingIgnored, format, diagnostic.List(ignored, 10))
	}
}

func disablesModSecurity(annotations map[string]string) bool {
	enabled, err := strconv.ParseBool(annotations[Prefix+"enable-modsecurity"])
	snippet := strings.TrimSpace(annotations[Prefix+"modsecurity-snippet"])
	return (err == nil && !enabled) || strings.EqualFold(snippet, "SecRuleEngine Off")
}

func mayRestrictAccess(name string) bool {
	return strings.HasPrefix(name, "auth-") || strings.HasPrefix(name, "denylist-") ||
		strings.HasPrefix(name, "proxy-ssl-") || strings.HasSuffix(name, "-snippet")
}

// ignore reports an invalid value. want describes the valid ones.
func (p *parser) ignore(name, want string) {
	p.problems.Add(feedback.ReasonSettingIgnored, "The annotation %s%s is ignored because its value is invalid; use %s", Prefix, name, want)
}

// take marks an annotation as supported. It returns the value, or "" if it is unset.
func (p *parser) take(name string) string {
	value := p.remaining[name]
	delete(p.remaining, name)
	return value
}

// takeText returns the value of an annotation, or "" if it is unset or does not match valid.
func (p *parser) takeText(name string, valid *regexp.Regexp, want string) string {
	text := p.take(name)
	if text != "" && !valid.MatchString(text) {
		p.ignore(name, want)
		return ""
	}
	return text
}

// takeBool returns the value of an annotation, or fallback if it is unset or invalid.
func (p *parser) takeBool(name string, fallback bool) bool {
	text := p.take(name)
	if text == "" {
		return fallback
	}

	value, err := strconv.ParseBool(text)
	if err != nil {
		p.ignore(name, `"true" or "false"`)
		return fallback
	}
	return value
}

// intRange holds the valid values of a numeric annotation, inclusive, and its default.
type intRange struct{ min, max, fallback int }

// takeInt returns the value of an annotation, or valid.fallback if it is unset or invalid.
func (p *parser) takeInt(name string, valid intRange) int {
	text := p.take(name)
	if text == "" {
		return valid.fallback
	}

	value, err := strconv.Atoi(text)
	if err != nil || value < valid.min || value > valid.max {
		p.ignore(name, fmt.Sprintf("a number from %d to %d", valid.min, valid.max))
		return valid.fallback
	}
	return value
}
