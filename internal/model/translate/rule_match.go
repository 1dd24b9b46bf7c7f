package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// convertMatch converts the conditions that select the rule's requests: path, method, headers, query parameters and,
// for a canary, a percentage.
func (c *ruleConverter) convertMatch() error {
	m := pathMatch(c.in.Path)
	m.Method = c.in.Method
	m.Canary = c.in.Canary
	m.ToMain = c.in.Canary && c.in.ToMain
	if c.in.Percent < 100 {
		m.Percent = int(c.in.Percent)
	}
	for _, h := range c.in.Headers {
		m.Headers = append(m.Headers, lb.HeaderMatch{Name: strings.ToLower(h.Name), Value: h.Value, Regex: h.RegularExpression})
	}
	for _, q := range c.in.QueryParams {
		m.Query = append(m.Query, lb.HeaderMatch{Name: q.Name, Value: q.Value, Regex: q.RegularExpression})
	}
	c.out.Match = m
	return checkMatch(&m)
}

// pathMatch converts a rule's path condition. A rule without one is a default backend, which matches every path as a
// fallback. Rank, which orders overlapping rules, defaults to the length of the path.
func pathMatch(in *v1alpha1.PathMatch) lb.Match {
	if in == nil {
		return lb.Match{PathType: lb.PathPrefix, Path: "/", Rank: len("/"), Fallback: true}
	}
	in = plainForm(in)
	m := lb.Match{PathType: lb.PathType(in.Type), Path: in.Value, Style: styleChange(in)}
	if m.Style == nil || m.Style.Written == "" {
		m.Rank = int(in.Rank)
		m.TieBreaker = in.TieBreaker
	}
	if in.WasExact {
		m.WrittenAs = lb.PathExact
	}

	endsWithSlash := strings.HasSuffix(in.Value, "/") && strings.Trim(in.Value, "/") != ""
	m.RedirectToSlash = in.RedirectToSlash && endsWithSlash && m.PathType != lb.PathRegex
	if m.PathType == lb.PathPrefix {
		m.Path = cmp.Or(strings.TrimRight(in.Value, "/"), "/")
	}
	if m.Rank == 0 {
		m.Rank = len(m.Path)
	}
	return m
}

// plainForm returns the path that applies among plain paths. in may show the expression that it becomes instead.
func plainForm(in *v1alpha1.PathMatch) *v1alpha1.PathMatch {
	if in.Type != v1alpha1.PathRegularExpression || in.AmongExpressions == "" || in.TieBreaker == "" {
		return in
	}

	plain := *in
	plain.Type = v1alpha1.PathPrefix
	if in.WasExact {
		plain.Type = v1alpha1.PathExact
	}
	plain.WasExact = false
	plain.Value = lb.LiteralPath(in.TieBreaker)
	return &plain
}

// isRankedExpression reports whether a rule has the path of an Ingress that is always a regular expression. Agents
// that predate pathsAreExpressions show only in this way that the other paths of the host are expressions too.
func isRankedExpression(rule v1alpha1.RouteRule) bool {
	path := rule.Path
	if path == nil || rule.Canary || path.Type != v1alpha1.PathRegularExpression {
		return false
	}
	return path.AmongExpressions == "" && path.TieBreaker != "" && int(path.Rank) == len(path.TieBreaker)
}

// styleChange converts the fields of a path that depend on the other Routes of its host. It returns nil if none is set.
func styleChange(in *v1alpha1.PathMatch) *lb.StyleChange {
	change := lb.StyleChange{
		OnlyPlain:       in.OnlyAmong == v1alpha1.PlainPaths,
		OnlyExpressions: in.OnlyAmong == v1alpha1.ExpressionPaths,
	}
	if in.AmongExpressions != "" && in.Type != v1alpha1.PathRegularExpression {
		change.Written = cmp.Or(in.TieBreaker, in.Value)
		change.Rank = cmp.Or(int(in.Rank), len(change.Written))
		change.StaysLiteral = in.AmongExpressions == v1alpha1.PathStaysLiteral
	}

	if change == (lb.StyleChange{}) {
		return nil
	}
	return &change
}

// checkMatch returns an error if the path, headers or query parameters of a rule's match are not safe to pass
// to a data plane. Such a rule cannot be evaluated, and must be replaced as convertRule describes. Regular
// expressions are parsed separately, by checkExpressions.
func checkMatch(m *lb.Match) error {
	for _, h := range m.Headers {
		if err := checkHeader(h.Name, h.Value); err != nil {
			return err
		}
	}
	for _, q := range m.Query {
		if !isPrintable(q.Name + q.Value) {
			return fmt.Errorf("query parameter %q has a character that is not ASCII; percent-encode it", q.Name)
		}
	}
	if m.PathType == lb.PathRegex {
		return nil
	}
	return checkPath(m.Path)
}

// checkExpressions validates the regular expressions of m, which checkMatch does not parse. expressions holds those
// of the object's earlier rules, because their total size is limited.
func checkExpressions(m *lb.Match, expressions *regex.Set) error {
	for _, condition := range slices.Concat(m.Headers, m.Query) {
		if !condition.Regex {
			continue
		}
		if err := checkRegex(condition.Value, expressions); err != nil {
			return err
		}
	}
	if m.PathType == lb.PathRegex {
		return checkRegex(m.Path, expressions)
	}
	return nil
}

func checkPath(path string) error {
	if !strings.HasPrefix(path, "/") || !isPrintable(path) || strings.ContainsAny(path, " ?#") {
		return fmt.Errorf("%q is not a path; start it with a slash, and percent-encode spaces and special characters", path)
	}
	return nil
}

// checkRegex returns an error for the user if a tenant's regular expression is not valid RE2, or exceeds the
// limits that expressions enforces.
func checkRegex(text string, expressions *regex.Set) error {
	err := expressions.Check(text)
	switch {
	case err == nil:
		return nil
	case regex.IsSyntaxError(err):
		return fmt.Errorf("%w; use RE2 syntax, which has no lookarounds or backreferences", err)
	}
	return fmt.Errorf("regular expression %.60q %w", text, err)
}
