package ingressnginx

import (
	"net/http"
	"reflect"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// Fairlead differs from ingress-nginx on purpose in some places. differenceTable lists them all. It generates
// docs/reference/nginx-differences.md and the findings of "migrate check", and the tests that compare Fairlead with
// nginx accept no other difference. This file finds the rows that apply to an Ingress or a host.

// DifferenceID names a row of the table. It also appears in the JSON output of "migrate check".
type DifferenceID string

// Impact says how "migrate check" treats a Difference.
type Impact int

const (
	// ImpactGeneral applies to nearly all hosts, or the check reports it with the setting that causes it.
	ImpactGeneral Impact = iota

	// ImpactHarmless takes no request to another backend, and loses no protection. The check does not mention it.
	ImpactHarmless

	// ImpactNote concerns only unusual spellings of a path. A host that has it stays ready.
	ImpactNote

	// ImpactChange concerns ordinary requests. A host that has it is not ready.
	ImpactChange
)

// Difference describes one way in which Fairlead deliberately differs from ingress-nginx.
type Difference struct {
	ID     DifferenceID
	Impact Impact

	// Section names the table of the reference page that has the row.
	Section string

	// Title is the situation. Nginx and Fairlead say what each does in it, as phrases without a subject.
	Title, Nginx, Fairlead string

	// Reason says why they differ. For a note or a change, it is an instruction that avoids the difference.
	Reason string
}

// Differences returns all rows of the table.
func Differences() []Difference { return slices.Clone(differenceTable) }

// LookUpDifference returns the zero value for an unknown id.
func LookUpDifference(id DifferenceID) Difference {
	for _, d := range differenceTable {
		if d.ID == id {
			return d
		}
	}
	return Difference{}
}

// differ records that the annotations cause a difference.
func (s *settings) differ(id DifferenceID) {
	if !slices.Contains(s.differences, id) {
		s.differences = append(s.differences, id)
	}
}

// ingressDifferences returns the ways in which Fairlead deliberately serves this Ingress differently from
// ingress-nginx, for the report of "migrate check".
func (t *translation) ingressDifferences(in Input) []DifferenceID {
	if in.Canary != nil {
		// The main Ingress reports the differences of the settings that they share.
		if len(t.fallback.statuses) > 0 {
			return []DifferenceID{DifferenceCanaryErrorPage}
		}
		return nil
	}

	hasCookie := t.rule.Affinity != nil && t.rule.Affinity.Cookie != nil
	for _, e := range entries(in.Main) {
		if hasCookie && t.rule.Affinity.Cookie.Path == "" && !e.isDefaultBackend() && !isCookiePath(e) {
			t.differ(DifferenceCookiePath)
		}
		if t.forwardedPrefix != "" && t.rewritePath(e.path, 0) == "" {
			t.differ(DifferenceUnusedForwardedPrefix)
		}
		if e.path == "/" && e.isExact() && in.Hosts[e.host].regex {
			t.differ(DifferenceExactRoot)
		}
		if in.Hosts[e.host].regex && lb.HasOperators(e.path) && t.answersOutside(e.withForm(formExpression)) {
			t.differ(DifferenceAnswerOutsidePath)
		}
	}

	if t.redirect == redirectWithCertificate && hasAliasWithUnknownTLS(in) {
		t.differ(DifferenceAliasRedirect)
	}
	if t.losesLength() {
		t.differ(DifferenceLostLength)
	}
	if t.rule.SatisfyAny && len(t.rule.DeniedSourceRanges) > 0 {
		t.differ(DifferenceDeniedDespiteSatisfy)
	}
	if len(t.fallback.statuses) > 0 && t.refusesBeforeBodyEnds() {
		t.differ(DifferenceUploadErrorPage)
	}
	return t.differences
}

// hasAliasWithUnknownTLS reports whether only a neighbor's certificate could say that an alias uses HTTPS. The
// translation of an Ingress reads only its own Secrets.
func hasAliasWithUnknownTLS(in Input) bool {
	return slices.ContainsFunc(planHosts(in), func(plan hostPlan) bool {
		return plan.original() != plan.name && in.Hosts[plan.original()].withSecret && !in.usesTLS(plan.name)
	})
}

// losesLength reports whether the Ingress asks for buffered uploads that are too large to buffer. Without any limit
// in the Ingress or its class, ingress-nginx has applied its default, which the check reports with the class.
func (t *translation) losesLength() bool {
	forwards := len(t.services) > 0 && !t.passthrough
	return forwards && t.rule.BufferBody && t.setsBodySize && !lb.CanBuffer(t.rule.MaxBodyBytes)
}

// answersOutside reports whether a conditional response of a snippet may apply to paths that the regular
// expression e does not match, which it would not in nginx. That happens because narrowAnswer compares only how
// both start. As a sample of the response's paths, this tests their literal start. "migrate check" reports such
// a response as a difference.
func (s *settings) answersOutside(e entry) bool {
	expression, err := s.pathExpression(e)
	if err != nil {
		return false
	}

	start := s.entryStart(e)
	return slices.ContainsFunc(s.answers, func(a answer) bool {
		return !a.wholeHost && a.path != nil && strings.HasPrefix(a.start, start) && a.start != "" && expression.Find(a.start) == nil
	})
}

// refusesBeforeBodyEnds reports whether the Ingress has a page for a status that the proxy sends during an upload.
func (s *settings) refusesBeforeBodyEnds() bool {
	hasPage := func(status int32) bool { return slices.Contains(s.fallback.statuses, status) }
	if s.rule.MaxBodyBytes > 0 && hasPage(http.StatusRequestEntityTooLarge) {
		return true
	}
	restricts := translate.Restricted(s.intendedRule()) || s.deniesLocations()
	return restricts && (hasPage(http.StatusUnauthorized) || hasPage(http.StatusForbidden))
}

// HostDifferences returns the deliberate differences from ingress-nginx that depend on the combined rules of all
// Ingresses of one host, for the report of "migrate check".
func HostDifferences(rules []v1alpha1.RouteRule) []DifferenceID {
	var found settings
	var forwarding []v1alpha1.RouteRule
	for _, rule := range rules {
		restricted := translate.Restricted(&rule)
		redirects := rule.Redirect != nil || (rule.Response != nil && rule.Response.Location != "")

		if redirects && restricted {
			found.differ(DifferenceRestrictedRedirect)
		}
		if (restricted || rule.ClientLimits != nil) && !MatchesAllPaths(rule) {
			found.differ(DifferenceSpellings)
		}
		if groupReference.MatchString(rule.RewritePath) {
			found.differ(DifferenceRewrittenEscapes)
		}
		if rule.Backend != "" || rule.MaxBodyBytes > 0 || rule.ClientLimits != nil || rule.ErrorPages != nil {
			forwarding = append(forwarding, rule)
		}
	}

	if slices.ContainsFunc(forwarding, func(rule v1alpha1.RouteRule) bool { return !hasSameFilters(rule, forwarding[0]) }) {
		found.differ(DifferenceSlashRedirect)
	}
	return found.differences
}

// MatchesAllPaths reports whether rule has the prefix "/", or is for a default backend.
func MatchesAllPaths(rule v1alpha1.RouteRule) bool {
	return rule.Path == nil || (rule.Path.Type == v1alpha1.PathPrefix && rule.Path.Value == "/")
}

// hasSameFilters reports whether a request can move from one rule to the other after Envoy has merged its slashes.
func hasSameFilters(a, b v1alpha1.RouteRule) bool {
	return a.MaxBodyBytes == b.MaxBodyBytes &&
		(a.BufferBody == b.BufferBody || !lb.CanBuffer(a.MaxBodyBytes)) &&
		reflect.DeepEqual(a.ClientLimits, b.ClientLimits) &&
		reflect.DeepEqual(a.ErrorPages, b.ErrorPages) &&
		reflect.DeepEqual(a.ResponseRewrites, b.ResponseRewrites)
}
