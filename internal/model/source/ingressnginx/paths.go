package ingressnginx

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

// ingress-nginx matches the paths of a host in one of two ways:
//
//   - Usually, an Exact path wins, and then the longest prefix. ImplementationSpecific means Prefix.
//   - If one path needs a regular expression, every path becomes one, ignores case, and matches the start of the
//     request's path. The longest path wins, and then the one that sorts last.
//
// An Ingress cannot know which way applies, because that can change before its Route does. Unless it needs
// expressions itself, its rules describe both ways, and the proxies choose; see lb.HostVariant.

// pathForm says how the path of an entry is matched.
type pathForm int

const (
	// formLiteral follows the pathType.
	formLiteral pathForm = iota
	formExpression
)

func (e entry) isExpression() bool { return e.form == formExpression }

// isExact reports whether e matches only one path.
func (e entry) isExact() bool { return e.pathType == networkingv1.PathTypeExact && !e.isExpression() }

// isAlwaysPlain reports whether e means the same on a host with expressions.
func (e entry) isAlwaysPlain() bool { return e.isDefaultBackend() || e.path == "/" }

func (e entry) withForm(form pathForm) entry {
	e.form = form
	return e
}

// formsAmongExpressions returns how e matches on a host with regular expressions. A path that the class exempts from
// a login or redirect has two forms. The expression for /health also matches /healthcare, so only the literal one
// is exempt.
func (e entry) formsAmongExpressions(class ingressv1.IngressClassParametersSpec) []entry {
	literal, expression := e.withForm(formLiteral), e.withForm(formExpression)
	switch {
	case e.isAlwaysPlain():
		return []entry{e}
	case lb.HasOperators(e.path):
		return []entry{expression}
	case literal.matchesOnlyChallenges():
		return []entry{literal}
	case literal.staysWithin(slices.Concat(class.NoAuthPaths, class.NoRedirectPaths)):
		return []entry{literal, expression}
	}
	return []entry{expression}
}

// locate sets the form of the paths whose host this Ingress itself turns into regular expressions. Its other paths
// stay plain, and get what another Ingress would change.
func (t *translation) locate(in Input, paths []entry) []entry {
	var located []entry
	for _, e := range paths {
		switch {
		case in.Hosts[e.host].ownRegex:
			located = append(located, e.formsAmongExpressions(in.Class)...)
		case e.isAlwaysPlain():
			located = append(located, e)
		default:
			e.change = t.changeOf(in, e)
			located = append(located, e)
		}
	}
	return located
}

// pcreSyntax matches what nginx accepts in an expression, but RE2 may not: lookarounds, escapes and possessive quantifiers.
var pcreSyntax = regexp.MustCompile(`\(\?|\\|[.\])][*+?]\+`)

// changeOf returns what becomes of e if another Ingress turns the paths of its host into regular expressions. If one
// currently does, it also reports the problems that follow. The result must not depend on that.
func (t *translation) changeOf(in Input, e entry) v1alpha1.PathChange {
	if !lb.HasOperators(e.path) {
		if e.matchesOnlyChallenges() {
			return v1alpha1.PathStaysLiteral
		}
		return v1alpha1.PathBecomesExpression
	}

	_, err := t.pathExpression(e)
	applies := in.Hosts[e.host].regex
	if errors.Is(err, errRegexSyntax) && !pcreSyntax.MatchString(e.path) {
		// The path was not meant as an expression, and the annotation of a neighbor must not invalidate it.
		if applies {
			t.problems.Add(feedback.ReasonSettingIgnored, "Some paths match only as written, although another Ingress of their host "+
				"enables regular expressions, because they are not valid expressions; use another host for one of the two")
		}
		return v1alpha1.PathStaysLiteral
	}

	if err != nil && applies {
		t.dropPath(e.host, invalidExpression(e, err)) // The proxies add the denial.
	}
	return v1alpha1.PathBecomesExpression
}

// inBothStyles returns the rules for a path that another Ingress can turn into a regular expression. build returns
// those for one form of the path. Usually, they differ only in their match, which the proxies convert. Otherwise, the
// result has separate rules for each style.
func (t *translation) inBothStyles(in Input, e entry, build func(entry) []v1alpha1.RouteRule) []v1alpha1.RouteRule {
	plain := build(e)
	if e.change != v1alpha1.PathBecomesExpression || !t.mayDifferAsExpression(in, e) {
		return plain
	}

	problems := slices.Clone(t.problems)
	expression := build(e.withForm(formExpression))
	if !in.Hosts[e.host].regex {
		t.problems = problems
	}
	if reflect.DeepEqual(plain, expression) {
		return plain
	}

	expression = withPaths(expression, func(m *v1alpha1.PathMatch) { m.OnlyAmong = v1alpha1.ExpressionPaths })
	if keepsLiteralForm := len(e.formsAmongExpressions(in.Class)) > 1; keepsLiteralForm {
		e.change = v1alpha1.PathStaysLiteral
		return slices.Concat(build(e), expression)
	}
	plain = withPaths(plain, func(m *v1alpha1.PathMatch) { m.OnlyAmong = v1alpha1.PlainPaths })
	return slices.Concat(plain, expression)
}

// showAmongExpressions writes the path of the rules for e as it matches among expressions, because another Ingress
// currently asks for those. That changes nothing for the proxies that choose the style themselves. Those that predate
// amongExpressions use the path as it is written.
func (t *translation) showAmongExpressions(e entry, rules []v1alpha1.RouteRule) []v1alpha1.RouteRule {
	pattern := lb.PathPattern(e.path)
	if len(t.denial()) > 0 {
		pattern = lb.WithLiteralMeaning(pattern)
	}
	expression, err := lb.PathExpression(&t.shownExpressions, pattern)
	isUsable := err == nil && len(expression.String()) <= maxPath

	return withPaths(rules, func(m *v1alpha1.PathMatch) {
		if m.AmongExpressions == "" || m.OnlyAmong == v1alpha1.PlainPaths {
			return
		}
		m.Rank = int32(len(e.path))
		m.TieBreaker = e.path
		if m.AmongExpressions == v1alpha1.PathBecomesExpression && isUsable {
			m.WasExact = m.Type == v1alpha1.PathExact
			m.Type = v1alpha1.PathRegularExpression
			m.Value = expression.String()
		}
	})
}

// mayDifferAsExpression reports whether more than the match of e can change if it becomes a regular expression.
func (s *settings) mayDifferAsExpression(in Input, e entry) bool {
	testsPath := func(a answer) bool { return !a.wholeHost && a.path != nil }
	exemptPaths := slices.Concat(in.Class.NoAuthPaths, in.Class.NoRedirectPaths, []string{lb.ACMEChallengePath})
	return e.staysWithin(exemptPaths) || slices.ContainsFunc(s.answers, testsPath) ||
		s.hasLocationFor(e) != s.hasLocationFor(e.withForm(formExpression))
}

// withPaths modifies rules, so that each has an edited copy of its path.
func withPaths(rules []v1alpha1.RouteRule, edit func(*v1alpha1.PathMatch)) []v1alpha1.RouteRule {
	for i := range rules {
		rules[i].Path = rules[i].Path.DeepCopy()
		edit(rules[i].Path)
	}
	return rules
}

// pathExpression converts the path of e to the regular expression of a rule. The error completes a sentence about
// the path.
func (s *settings) pathExpression(e entry) (*regex.Expression, error) {
	expression, err := lb.PathExpression(&s.expressions, lb.PathPattern(e.path))
	return expression, describeRegexError(err)
}

func invalidExpression(e entry, err error) *invalidPath {
	return &invalidPath{quoted: strconv.Quote(diagnostic.Truncate(e.path, 200)), why: err.Error()}
}

// literalPath returns the path of e as a request has it.
func (e entry) literalPath() string { return lb.LiteralPath(e.path) }

// pathMatch converts the path of an Ingress to the match of a Route's rule, and returns the number of its
// capture groups. Among regular expressions, the path is ranked by its length as written in the Ingress, so that
// rewriting an expression does not change which path wins.
func (s *settings) pathMatch(e entry) (match *v1alpha1.PathMatch, groups int, invalid *invalidPath) {
	if len(e.literalPath()) > maxPath {
		return nil, 0, &invalidPath{quoted: fmt.Sprintf("%.40q...", e.path), why: "is too long; use at most 1,000 characters"}
	}

	match = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: e.literalPath(), AmongExpressions: e.change}
	if e.pathType == networkingv1.PathTypeExact {
		match.Type = v1alpha1.PathExact
	}
	if e.change != "" {
		match.RedirectToSlash = strings.HasSuffix(e.path, "/") && strings.Trim(e.path, "/") != ""
		if match.Value != e.path {
			match.TieBreaker = e.path
		}
		return match, 0, nil
	}

	if !e.isAlwaysPlain() {
		match.Rank = int32(len(e.path))
		match.TieBreaker = e.path
	}
	if e.isExpression() {
		expression, err := s.pathExpression(e)
		if err != nil {
			return nil, 0, invalidExpression(e, err)
		}
		match.WasExact = match.Type == v1alpha1.PathExact
		match.Type = v1alpha1.PathRegularExpression
		match.Value = expression.String()
		groups = expression.Pattern.MaxCap()
	}
	return match, groups, nil
}
