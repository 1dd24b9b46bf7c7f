package ingressnginx

import (
	"reflect"
	"regexp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
)

var (
	tokenPattern       = regexp.MustCompile(`^[\w.-]{1,256}$`)
	headerValuePattern = regexp.MustCompile(`^[ -~]{1,1000}$`)
)

// split selects the requests that go to a canary, or that must stay with the main Ingress.
type split struct {
	headers []v1alpha1.HeaderMatch
	percent int32
	toMain  bool
}

// IsCanary reports whether ing takes a part of the requests of a main Ingress.
func IsCanary(ing *networkingv1.Ingress) bool { return annotationIsTrue(ing, "canary") }

// parseCanary reads the annotations with which a canary Ingress takes some requests from the main Ingress of the same
// host and path: by header, by cookie or by weight. It records them in p.splits.
func (p *parser) parseCanary() {
	p.takeBool("canary", false) // Only validate it; see IsCanary.
	p.parseCanaryBehavior()

	// This order is the precedence in ingress-nginx.
	p.parseCanaryHeader()
	p.parseCanaryCookie()
	p.parseCanaryWeight()

	// The main Ingress gets the remaining requests anyway.
	for len(p.splits) > 0 && p.splits[len(p.splits)-1].toMain {
		p.splits = p.splits[:len(p.splits)-1]
	}
}

// parseCanaryHeader selects a canary's requests by a header. Without a value or pattern, the header value "always"
// selects the canary, and "never" the main Ingress.
func (p *parser) parseCanaryHeader() {
	header := p.takeText("canary-by-header", tokenPattern, "a header name")
	value := p.takeText("canary-by-header-value", headerValuePattern, "up to 1,000 ASCII characters")
	pattern := p.takeText("canary-by-header-pattern", headerValuePattern, "up to 1,000 ASCII characters")
	if header == "" {
		return
	}

	switch {
	case value != "":
		p.splits = append(p.splits, split{headers: headerEquals(header, value)})
	case pattern != "":
		expression, err := p.wrapRegex(".*", pattern)
		if err != nil {
			p.problems.Add(feedback.ReasonSettingIgnored, "The annotation %scanary-by-header-pattern is ignored because it %v", Prefix, err)
			return
		}
		p.splits = append(p.splits, split{headers: headerMatches(header, expression.String())})
	default:
		p.splits = append(p.splits,
			split{headers: headerEquals(header, "always")},
			split{headers: headerEquals(header, "never"), toMain: true},
		)
	}
}

// parseCanaryCookie selects a canary's requests by a cookie: "always" selects the canary, and "never" the main
// Ingress.
func (p *parser) parseCanaryCookie() {
	cookie := p.takeText("canary-by-cookie", tokenPattern, "a cookie name")
	if cookie == "" {
		return
	}

	p.splits = append(p.splits,
		split{headers: cookieEquals(cookie, "always")},
		split{headers: cookieEquals(cookie, "never"), toMain: true},
	)
}

// parseCanaryWeight reads the share of requests that a canary Ingress takes from the main Ingress of the same
// host and path. It rounds down to whole percents, but a positive weight gets at least one.
func (p *parser) parseCanaryWeight() {
	total := p.takeInt("canary-weight-total", intRange{min: 1, max: 1_000_000, fallback: 100})
	weight := p.takeInt("canary-weight", intRange{max: total})
	if weight == 0 {
		return
	}

	// A rule with 0 percent would match every request.
	percent := max(1, weight*100/total)
	p.splits = append(p.splits, split{percent: int32(percent)})
}

func headerEquals(name, value string) []v1alpha1.HeaderMatch {
	return []v1alpha1.HeaderMatch{{Name: name, Value: value}}
}

func headerMatches(name, expression string) []v1alpha1.HeaderMatch {
	return []v1alpha1.HeaderMatch{{Name: name, Value: expression, RegularExpression: true}}
}

func cookieEquals(name, value string) []v1alpha1.HeaderMatch {
	return headerMatches("cookie", `(?:.*; *)?`+regexp.QuoteMeta(name+"="+value)+`(?:;.*)?`)
}

// canarySettings returns the settings for a canary Ingress, which takes a part of the requests of main. Only the
// selection of those requests comes from the canary, so that it cannot bypass the restrictions of main. A canary with
// different restrictions of its own is rejected, because they would not apply.
func canarySettings(main, canary *networkingv1.Ingress, class ingressv1.IngressClassParametersSpec) settings {
	inherited := parseMain(main.Annotations, class)
	own := parseInClass(canary.Annotations, class)

	s := inherited
	s.rule.Canary = true
	s.splits = own.splits
	s.problems = own.problems
	s.notes = own.notes
	s.rejected = inherited.rejected || own.rejected
	if !own.legacyCanary {
		s.makeCanarySticky()
	}

	if inherited.rejected {
		s.problems.Add(feedback.ReasonIngressRejected,
			"The Ingress answers with status 503 because its main Ingress %s is rejected; see the events of that Ingress", main.Name)
	}

	differs := protectsDifferently(canary, main, &own, &inherited)
	if differs && len(class.DefaultAnnotations) > 0 {
		// The canary may repeat the annotations that main had before it got the defaults.
		complete := *canary
		complete.Annotations = mergeAnnotations(canary.Annotations, class.DefaultAnnotations)
		own = parseInClass(complete.Annotations, class)
		differs = protectsDifferently(&complete, main, &own, &inherited)
	}
	if differs && !s.rejected {
		s.reject("canary", "makes it use the access restrictions of Ingress "+main.Name+", which differ from its own; remove its own")
	}
	return s
}

// protectsDifferently compares canary and main, whose settings are own and inherited.
func protectsDifferently(canary, main *networkingv1.Ingress, own, inherited *settings) bool {
	verifiesOtherClients := own.clientAuth.enabled && clientAuthOf(canary) != clientAuthOf(main)
	trustsOtherCA := own.auth.caSecret != "" && own.auth.caSecret != inherited.auth.caSecret
	return verifiesOtherClients || trustsOtherCA || deniesDifferently(own, inherited) ||
		restrictsDifferently(own.intendedRule(), inherited.intendedRule())
}

// deniesDifferently reports whether the snippets of a canary deny requests, and are not those of main.
func deniesDifferently(canary, main *settings) bool {
	if !canary.deniesLocations() {
		return false
	}
	return !reflect.DeepEqual(canary.locations, main.locations) ||
		!reflect.DeepEqual(canary.answers, main.answers) ||
		!reflect.DeepEqual(canary.response, main.response)
}

// restrictsDifferently reports whether a canary has restrictions, and they are not those of main.
func restrictsDifferently(canary, main *v1alpha1.RouteRule) bool {
	return translate.Restricted(canary) && (translate.Narrows(main, canary) || translate.Narrows(canary, main))
}

// A weight chooses between a canary and its main Ingress for each request. To keep clients on one side,
// the canary has its own affinity cookie, and the weight applies only to requests with neither cookie.

const (
	canaryCookieSuffix = "-canary"
	// maxCookieName is a limit of the Route schema.
	maxCookieName = 128
)

var canaryBehaviorPattern = regexp.MustCompile(`^(sticky|legacy)$`)

func (p *parser) parseCanaryBehavior() {
	p.legacyCanary = p.takeText("affinity-canary-behavior", canaryBehaviorPattern, "sticky or legacy") == "legacy"
}

// makeCanarySticky keeps a client on the side that the canary's weight first chose for it. The canary gets its own
// affinity cookie, and requests with either cookie skip the weight. Without a weight and a cookie, it does nothing.
func (s *settings) makeCanarySticky() {
	weight := slices.IndexFunc(s.splits, func(sp split) bool { return sp.percent > 0 })
	if weight < 0 || s.rule.Affinity == nil || s.rule.Affinity.Cookie == nil {
		return
	}

	cookie := *s.rule.Affinity.Cookie
	mainName := cookie.Name
	cookie.Name = mainName[:min(len(mainName), maxCookieName-len(canaryCookieSuffix))] + canaryCookieSuffix
	s.canaryAffinity = &v1alpha1.Affinity{Cookie: &cookie}
	s.splits = slices.Insert(s.splits, weight,
		split{headers: hasCookie(cookie.Name)},
		split{headers: hasCookie(mainName), toMain: true},
	)
}

func hasCookie(name string) []v1alpha1.HeaderMatch {
	return headerMatches("cookie", `(?:.*; *)?`+regexp.QuoteMeta(name)+`=.*`)
}

// borrowedPrefix starts the name of a backend that a canary copies from the Route of its main Ingress.
// Both namespaces can have a Service with the same name.
const borrowedPrefix = "main/"

// useMainBackend returns the name by which a rule refers to a backend of the main Ingress. A canary in another
// namespace cannot resolve that Service, so the backend is recorded for BorrowedBackends to copy from the main
// Ingress's Route. In all other cases, it is like useBackend.
func (t *translation) useMainBackend(in Input, backend networkingv1.IngressBackend) string {
	isForeign := in.Canary != nil && in.Canary.Namespace != in.Main.Namespace
	if !isForeign || t.rejected || backend.Service == nil {
		return t.useBackend(backend)
	}

	name := backendName(backend.Service)
	t.borrowed.Insert(name)
	return borrowedPrefix + name
}
