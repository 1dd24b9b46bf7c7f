package ingressnginx

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/feedback"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/regex"
	networkingv1 "k8s.io/api/networking/v1"
)

// ingress-nginx matches the paths of a host in one of two ways:
//
//   - Usually, an Exact path wins, and then the longest prefix. ImplementationSpecific means Prefix.
//   - If one path needs a regular expression, every path becomes one, ignores case, and matches the start of the
//     request's path. The longest path wins, and then the one that sorts last.

// pathForm says how the path of an entry is matched.
type pathForm int

const (
	// formPlain follows the pathType, on a host without expressions.
	formPlain pathForm = iota

	// formLiteral follows the pathType too, but takes its place among the expressions of its host.
	formLiteral

	formExpression

	// formExpressionBelow needs a slash after the expression. It is for a prefix whose path is also an Exact one.
	formExpressionBelow
)

func (e entry) isExpression() bool { return e.form == formExpression || e.form == formExpressionBelow }

// isExact reports whether e matches only one path.
func (e entry) isExact() bool { return e.pathType == networkingv1.PathTypeExact && !e.isExpression() }

func (e entry) withForm(form pathForm) entry {
	e.form = form
	return e
}

// hasOperators reports whether path means something else as an expression. Dots are too common to count.
func hasOperators(path string) bool { return strings.ContainsAny(path, `()[]{}*+?|^$\`) }

// locate decides for each path whether it matches literally or as a regular expression. In ingress-nginx, one Ingress
// with use-regex or rewrite-target turns all paths of its host into expressions. A path that the class exempts from a
// login or redirect is returned in both forms, because only the literal one may be exempt.
func (s *settings) locate(in Input, paths []entry) []entry {
	var located []entry
	for _, e := range paths {
		host := in.Hosts[e.host]
		if !host.regex || e.isDefaultBackend() || e.path == "/" {
			located = append(located, e)
			continue
		}

		literal := e.withForm(formLiteral)
		expression := e.withForm(formExpression)
		if !s.regex && e.pathType != networkingv1.PathTypeExact && host.exactPaths.Has(e.path) {
			expression.form = formExpressionBelow
		}

		switch {
		case !hasOperators(e.path) && literal.matchesOnlyChallenges():
			located = append(located, literal)
		case !s.regex && s.isLiteralOnly(expression):
			// The annotation of a neighbor must not invalidate a path.
			s.problems.Add(feedback.ReasonSettingIgnored, "Some paths match only as written, although another Ingress of their host "+
				"enables regular expressions, because they are too many or are not valid expressions; use another host for one of the two")
			located = append(located, literal)
		case !hasOperators(e.path) && literal.staysWithin(slices.Concat(in.Class.NoAuthPaths, in.Class.NoRedirectPaths)):
			// The expression for /health also matches /healthcare, so only the literal path is exempt.
			located = append(located, literal, expression)
		default:
			located = append(located, expression)
		}
	}
	return located
}

// pcreSyntax matches what nginx accepts in an expression, but RE2 may not: lookarounds, escapes and possessive quantifiers.
var pcreSyntax = regexp.MustCompile(`\(\?|\\|[.\])][*+?]\+`)

// isLiteralOnly reports whether the path of e cannot be an expression, and was not meant as one.
func (s *settings) isLiteralOnly(e entry) bool {
	expression, err := s.pathExpression(e)
	if err == nil && len(expression.String()) <= maxPath {
		return false
	}
	return !hasOperators(e.path) || (errors.Is(err, errRegexSyntax) && !pcreSyntax.MatchString(e.path))
}

// pathExpression converts the path of e to the regular expression of a rule. As in ingress-nginx, it ignores case and
// matches the start of the request's path.
func (s *settings) pathExpression(e entry) (*regex.Expression, error) {
	pattern := e.path
	if !strings.Contains(pattern, "[") { // An escape within brackets would stand for three characters.
		pattern = escapePath(pattern, " ")
	}
	if e.form == formExpressionBelow {
		pattern = strings.TrimSuffix(pattern, "/") + "/"
	}

	// The annotation of a neighbor must not take a path such as /c++ out of its restrictions.
	if !s.regex && hasOperators(e.path) && len(s.denial()) > 0 {
		pattern += "|" + regexp.QuoteMeta(pattern)
	}
	return s.wrapRegex("(?i)", pattern)
}

// escapePath percent-encodes the bytes of path that are in special or are not printable ASCII. nginx compares
// decoded paths, but the proxies compare them as clients send them.
func escapePath(path, special string) string {
	var escaped strings.Builder
	for _, c := range []byte(path) {
		if c < ' ' || c > '~' || strings.IndexByte(special, c) >= 0 {
			fmt.Fprintf(&escaped, "%%%02X", c)
		} else {
			escaped.WriteByte(c)
		}
	}
	return escaped.String()
}

// literalPath returns the path of e as a request has it.
func (e entry) literalPath() string { return escapePath(e.path, " ?#") }

// pathMatch converts the path of an Ingress to the match of a Route's rule, and returns the number of its
// capture groups. On a host with regular expressions, it ranks the path by its length as written in the
// Ingress, so that rewriting an expression does not change which path wins.
func (s *settings) pathMatch(e entry) (match *v1alpha1.PathMatch, groups int, invalid *invalidPath) {
	if len(e.literalPath()) > maxPath {
		return nil, 0, &invalidPath{quoted: fmt.Sprintf("%.40q...", e.path), why: "is too long; use at most 1,000 characters"}
	}

	match = &v1alpha1.PathMatch{Type: v1alpha1.PathPrefix, Value: e.literalPath()}
	switch {
	case e.isExpression():
		expression, err := s.pathExpression(e)
		if err != nil {
			return nil, 0, &invalidPath{quoted: strconv.Quote(diagnostic.Truncate(e.path, 200)), why: err.Error()}
		}
		match.Type = v1alpha1.PathRegularExpression
		match.Value = expression.String()
		groups = expression.Pattern.MaxCap()
	case e.isExact():
		match.Type = v1alpha1.PathExact
	}

	if e.form == formPlain {
		match.RedirectToSlash = strings.HasSuffix(e.path, "/") && strings.Trim(e.path, "/") != ""
	} else {
		match.Rank = int32(len(e.path))
		match.TieBreaker = e.path
	}
	return match, groups, nil
}
