package ingress

import (
	"context"
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/translate"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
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

func isCanary(ing *networkingv1.Ingress) bool { return annotationIsTrue(ing, "canary") }

func (p *parser) parseCanary() {
	p.takeBool("canary", false) // Only validate it; see isCanary.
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
		expression, err := wrapRegex(".*", pattern)
		if err != nil {
			p.ignore("canary-by-header-pattern", "a regular expression in RE2 syntax")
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

// canarySettings returns the settings for a canary of main. Only the splits are the canary's own, so
// that it cannot bypass the restrictions of the main Ingress.
func canarySettings(main, canary *networkingv1.Ingress) settings {
	inherited := parseAnnotations(main.Annotations)
	own := parseAnnotations(canary.Annotations)

	s := inherited
	s.rule.Canary = true
	s.splits = own.splits
	s.problems = own.problems
	s.rejected = inherited.rejected || own.rejected
	if !own.legacyCanary {
		s.makeCanarySticky()
	}

	if inherited.rejected {
		s.problems.add(feedback.ReasonIngressRejected,
			"The Ingress answers with status 503 because its main Ingress %s is rejected; see the events of that Ingress", main.Name)
	}

	verifiesOtherClients := own.clientAuth.enabled && clientAuthOf(canary) != clientAuthOf(main)
	trustsOtherCA := own.auth.caSecret != "" && own.auth.caSecret != inherited.auth.caSecret
	differs := verifiesOtherClients || trustsOtherCA || deniesDifferently(&own, &inherited) ||
		restrictsDifferently(own.intendedRule(), inherited.intendedRule())
	if differs && !s.rejected {
		s.reject("canary", "makes it use the access restrictions of Ingress "+main.Name+", which differ from its own; remove its own")
	}
	return s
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

// servicesWithoutPods returns the Services of the Ingress that do not exist, or whose EndpointSlices
// show no ready Pod.
func (b *builder) servicesWithoutPods(ctx context.Context) (sets.Set[string], error) {
	names := sets.New[string]()
	for _, name := range serviceBackends(b.ingress) {
		key := syncer.Key{Namespace: b.key.Namespace, Name: name}
		svc, err := syncer.Get[*v1.Service](ctx, b.Tenant, key)
		if err != nil {
			return nil, err
		}
		if svc == nil {
			names.Insert(name)
			continue
		}
		if svc.Spec.Type == v1.ServiceTypeExternalName {
			continue
		}

		list := &discoveryv1.EndpointSliceList{}
		if err := b.Tenant.List(ctx, list, client.MatchingFields{podtargets.OwnerIndex: key.String()}); err != nil {
			return nil, fmt.Errorf("listing EndpointSlices of Service %s: %w", key, err)
		}
		if len(list.Items) > 0 && !slices.ContainsFunc(list.Items, hasReadyEndpoint) {
			names.Insert(name)
		}
	}
	return names, nil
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

// makeCanarySticky changes the settings of a canary that has a weight and an affinity cookie.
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
