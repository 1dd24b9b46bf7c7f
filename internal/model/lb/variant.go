package lb

// As in ingress-nginx, one Ingress can change how the others of its host are served: it can turn their paths into
// regular expressions, and give them further hostnames and headers. A Route does not record whether that has
// happened, because the Routes of a host are written one by one, and a mixture could open a restricted path.
// Instead, it describes all possibilities. Package budget selects one variant for all Routes of a host at once.

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/regex"
)

// PathStyle says how the paths of a host are read.
type PathStyle uint8

const (
	// PlainPaths leaves the paths unchanged.
	PlainPaths PathStyle = iota
	// RankedPaths keeps the plain paths, but orders them like expressions. It replaces RestrictingExpressions in a
	// Route that cannot afford those, and costs no more than PlainPaths.
	RankedPaths
	// RestrictingExpressions applies if only Routes that are not served ask for expressions. It extends RankedPaths
	// by the expressions of the rules that restrict access. So a request is refused if either PlainPaths or
	// ExpressionPaths would refuse it.
	RestrictingExpressions
	// ExpressionPaths turns the paths into regular expressions.
	ExpressionPaths
)

// StyleChange says how a Match depends on the PathStyle of its host. It is immutable.
type StyleChange struct {
	// OnlyPlain omits the rule with ExpressionPaths, and OnlyExpressions with PlainPaths.
	OnlyPlain, OnlyExpressions bool
	// Written is the path as the user wrote it, or "" if the path never changes. Among expressions, it is the
	// TieBreaker, and Rank is the rank.
	Written string
	Rank    int
	// StaysLiteral is false if Written becomes an expression.
	StaysLiteral bool
}

// HostVariant selects the form in which one VirtualHost is served. The zero value is right for a Route that
// shares nothing with others.
type HostVariant struct {
	Paths PathStyle
	// These keep a host and the headers that are marked as Inherited.
	InheritsHost, InheritsHeaders bool
}

// FollowsPathStyle reports whether any rule of v depends on the PathStyle of its host.
func (v *VirtualHost) FollowsPathStyle() bool {
	return slices.ContainsFunc(v.Rules, func(r *Rule) bool { return r.Style != nil })
}

// HasInheritedHeaders reports whether a header in a rule of v is marked as Inherited.
func (v *VirtualHost) HasInheritedHeaders() bool {
	return slices.ContainsFunc(v.Rules, hasInheritedHeaders)
}

// Variant returns the Route to serve if choose gives the variant for each of its Hosts and Unserved. It returns r
// itself if that is unchanged. The result shares its unchanged parts with r.
func (r *Route) Variant(choose func(*VirtualHost) HostVariant) *Route {
	b := &variantBuilder{choose: choose}
	hosts, unserved := b.hosts(r.Hosts), b.hosts(r.Unserved)
	if !b.changed {
		return r
	}

	out := *r
	out.Hosts = hosts
	out.Unserved = unserved
	return &out
}

// variantBuilder holds the state of one call to Route.Variant.
type variantBuilder struct {
	choose  func(*VirtualHost) HostVariant
	changed bool
	// expressions limits the total size of the new expressions.
	expressions regex.Set
	// converted lets the hostnames of a virtual host continue to share their rules, which are measured only once.
	converted map[ruleVariant][]*Rule
}

type ruleVariant struct {
	rule *Rule
	HostVariant
}

func (b *variantBuilder) hosts(hosts []VirtualHost) (out []VirtualHost) {
	for i := range hosts {
		host := hosts[i]
		variant := b.choose(&hosts[i])
		if host.Inherited && !variant.InheritsHost {
			b.changed = true
			continue
		}

		variant.InheritsHost = false // The rules do not depend on it.
		if slices.ContainsFunc(host.Rules, variant.changes) {
			b.changed = true
			host.Rules = b.rules(host.Rules, variant)
		}
		out = append(out, host)
	}
	return out
}

// changes reports whether the variant replaces or omits a rule.
func (v HostVariant) changes(r *Rule) bool {
	changesPath := r.Style != nil && (v.Paths != PlainPaths || r.Style.OnlyExpressions)
	return changesPath || !v.InheritsHeaders && hasInheritedHeaders(r)
}

func (b *variantBuilder) rules(rules []*Rule, variant HostVariant) (out []*Rule) {
	if b.converted == nil {
		b.converted = map[ruleVariant][]*Rule{}
	}

	for _, rule := range rules {
		key := ruleVariant{rule, variant}
		if _, known := b.converted[key]; !known {
			if !variant.InheritsHeaders {
				rule = withoutInheritedHeaders(rule)
			}
			b.converted[key] = b.inStyle(rule, variant.Paths)
		}
		out = append(out, b.converted[key]...)
	}
	return out
}

// inStyle returns the rules that replace r on a host with the given style.
func (b *variantBuilder) inStyle(r *Rule, style PathStyle) []*Rule {
	switch {
	case r.Style == nil:
		return []*Rule{r}
	case style == ExpressionPaths && r.Style.OnlyPlain, style == PlainPaths && r.Style.OnlyExpressions:
		return nil
	case style == ExpressionPaths:
		return b.amongExpressions(r)
	case style == PlainPaths:
		return []*Rule{r}
	}

	var rules []*Rule
	isOpenAnswer := r.Style.Written == "" && !r.Restricted() // It could take requests from a restricted expression.
	if !r.Style.OnlyExpressions && !isOpenAnswer {
		rules = append(rules, rankedLiteral(r))
	}

	hasExpression := r.Style.OnlyExpressions || !r.Style.OnlyPlain && r.Style.Written != "" && !r.Style.StaysLiteral
	if style == RestrictingExpressions && r.Restricted() && hasExpression {
		for _, extended := range b.amongExpressions(r) {
			rules = append(rules, withoutWrittenType(extended))
		}
	}
	return rules
}

// amongExpressions returns the replacement for r with ExpressionPaths. It is empty if r can be omitted.
func (b *variantBuilder) amongExpressions(r *Rule) []*Rule {
	written := r.Style.Written
	if written == "" {
		return []*Rule{r}
	}

	out := *r
	out.Rank = r.Style.Rank
	out.TieBreaker = written
	out.RedirectToSlash = false
	if r.Style.StaysLiteral {
		return []*Rule{&out}
	}

	expression, err := PathExpression(&b.expressions, restrictedPattern(r, PathPattern(written)))
	switch {
	case err == nil:
		out.WrittenAs = r.PathType
		out.PathType = PathRegex
		out.Path = expression.String()
	case !HasOperators(written):
		// The Route has too many expressions. Another Route must not invalidate a plain path.
	case r.Unmatchable() == nil:
		return nil
	default:
		return []*Rule{r.Unmatchable()}
	}
	return []*Rule{&out}
}

// rankedLiteral returns r for RankedPaths, where it competes with the expressions of refusing rules. A
// restricted prefix precedes the same one with a final slash, which also matches the path without it.
func rankedLiteral(r *Rule) *Rule {
	if r.Style.Written == "" {
		return r
	}

	out := *r
	out.Rank = r.Style.Rank
	out.TieBreaker = r.Style.Written
	if r.Restricted() && r.PathType == PathPrefix && !strings.HasSuffix(out.TieBreaker, "/") {
		out.Rank++
		out.TieBreaker += "/~"
	}
	out.YieldsToRestrictions = r.PathType == PathExact && !r.Style.StaysLiteral && !r.Restricted()
	return &out
}

// omitYieldingPaths removes each rule with YieldsToRestrictions whose path a restricted expression with a higher rank
// matches. It modifies the slice, but not the rules.
func omitYieldingPaths(rules []*Rule) []*Rule {
	if !slices.ContainsFunc(rules, func(r *Rule) bool { return r.YieldsToRestrictions }) {
		return rules
	}

	restricted := map[*Rule]*regexp.Regexp{}
	for _, r := range rules {
		if r.PathType != PathRegex || !r.Restricted() || !r.isUnconditional() {
			continue
		}
		if expression, err := regex.CompileAccepted(r.Path); err == nil {
			restricted[r] = expression
		}
	}

	return slices.DeleteFunc(rules, func(exact *Rule) bool {
		if !exact.YieldsToRestrictions {
			return false
		}
		for r, expression := range restricted {
			outranks := cmp.Or(cmp.Compare(r.Rank, exact.Rank), cmp.Compare(r.TieBreaker, exact.TieBreaker)) > 0
			if outranks && expression.MatchString(exact.Path) {
				return true
			}
		}
		return false
	})
}

// withoutWrittenType keeps leaveToExactPaths from narrowing r.
func withoutWrittenType(r *Rule) *Rule {
	out := *r
	out.WrittenAs = ""
	return &out
}

func restrictedPattern(r *Rule, pattern string) string {
	if r.Restricted() {
		return WithLiteralMeaning(pattern)
	}
	return pattern
}

// WithLiteralMeaning extends the pattern of a restricted path, so that it also matches its own text. Another Route
// must not take a path such as /a+b out of its restrictions.
func WithLiteralMeaning(pattern string) string {
	if HasOperators(pattern) {
		return pattern + "|" + regexp.QuoteMeta(pattern)
	}
	return pattern
}

// leaveToExactPaths handles a path that is both a prefix and an exact path, on a host with ExpressionPaths. Both have
// become the same expression. As in ingress-nginx, that of the prefix then needs a slash after it. The function
// modifies the slice, but not the rules.
func leaveToExactPaths(rules []*Rule) {
	var exact map[string]bool
	for _, rule := range rules {
		if rule.WrittenAs == PathExact && !rule.Canary {
			if exact == nil {
				exact = map[string]bool{}
			}
			exact[rule.TieBreaker] = true
		}
	}

	for i, rule := range rules {
		if rule.WrittenAs != PathPrefix || !exact[rule.TieBreaker] {
			continue
		}
		pattern := strings.TrimSuffix(PathPattern(rule.TieBreaker), "/") + "/"
		if expression, err := PathExpression(&regex.Set{}, restrictedPattern(rule, pattern)); err == nil {
			below := *rule
			below.Path = expression.String()
			rules[i] = &below
		}
	}
}

// HasOperators reports whether path means something else as an expression. Dots are too common to count.
func HasOperators(path string) bool { return strings.ContainsAny(path, `()[]{}*+?|^$\`) }

// PathPattern prepares the path of an Ingress for PathExpression.
func PathPattern(written string) string {
	if strings.Contains(written, "[") { // An escape within brackets would stand for three characters.
		return written
	}
	return escapePath(written, " ")
}

// PathExpression returns the expression for a rule that matches pattern as ingress-nginx does: at the start of the
// request's path, and in any case. It returns the errors of expressions.
func PathExpression(expressions *regex.Set, pattern string) (*regex.Expression, error) {
	return expressions.Embed("(?i)", pattern, ".*")
}

// LiteralPath returns the path of an Ingress as a request has it.
func LiteralPath(written string) string { return escapePath(written, " ?#") }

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

func isInherited(h Header) bool { return h.Inherited }

func hasInheritedHeaders(r *Rule) bool {
	lists := [][]Header{r.RequestHeaders.Set, r.RequestHeaders.Add, r.ResponseHeaders.Set, r.ResponseHeaders.Add}
	return slices.ContainsFunc(lists, func(headers []Header) bool { return slices.ContainsFunc(headers, isInherited) })
}

// withoutInheritedHeaders returns r, or a copy without those headers. The copy removes the request headers that r
// would replace, because backends may trust them.
func withoutInheritedHeaders(r *Rule) *Rule {
	if !hasInheritedHeaders(r) {
		return r
	}

	out := *r
	for _, h := range r.RequestHeaders.Set {
		if h.Inherited {
			out.RequestHeaders.Remove = append(slices.Clip(out.RequestHeaders.Remove), h.Name)
		}
	}
	for _, changes := range []*HeaderChanges{&out.RequestHeaders, &out.ResponseHeaders} {
		changes.Set = slices.DeleteFunc(slices.Clone(changes.Set), isInherited)
		changes.Add = slices.DeleteFunc(slices.Clone(changes.Add), isInherited)
	}
	return &out
}
