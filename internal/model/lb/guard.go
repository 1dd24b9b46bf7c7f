package lb

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Data planes compare paths almost literally, but backends decode them, ignore case or parameters, and
// resolve dot segments again. A request could therefore match an open rule, and mean a restricted, limited
// or unpublished path to the backend. Guards refuse such requests, and leave all others unchanged.

// Guard says why a Step refuses its requests.
type Guard int

const (
	// NoGuard marks a rule of the host.
	NoGuard Guard = iota
	// GuardDotSegments refuses NUL, and the dot segments that normalization does not resolve. It is
	// the first step, and the same for all hosts.
	GuardDotSegments
	// GuardCapture refuses the requests for which a rewrite would create a dot segment. It directly
	// precedes its rule, and can be omitted with it.
	GuardCapture
	// GuardSpelling refuses the other spellings of the requests of a rule that restricts or limits clients.
	GuardSpelling
)

// Status returns the HTTP status with which the guard answers.
func (g Guard) Status() int {
	if g == GuardSpelling {
		return http.StatusForbidden
	}
	return http.StatusBadRequest
}

// Step is a rule or a guard. The Rule of a guard has no destination, and its path is an expression that
// must match the whole path.
type Step struct {
	*Rule
	Guard Guard
	// Unattributed is true for the guard of a rule with a Percent. It refuses more than that share, so its
	// requests must not appear in the metrics and logs of the rule's Route.
	Unattributed bool
}

// Steps returns what a data plane evaluates for the host, in order: its rules, and the guards that they
// need. A host gets no guards if it serves all paths alike.
func (h *Host) Steps(form PathForm) []Step {
	rules := h.Rules
	if last := len(rules) - 1; last >= 0 && rules[last].LastResort {
		rules = rules[:last] // It publishes no path of the other backends.
	}
	if i := slices.IndexFunc(rules, restrictsEverything); i >= 0 {
		rules = rules[:i+1]
	}

	var steps []Step
	if forwardsByPath(rules) || restrictionsDiffer(rules) || slices.ContainsFunc(rules, rewritesPartOfPath) {
		steps = guardedSteps(rules, form)
	} else {
		steps = appendRules(nil, rules)
	}
	return appendRules(steps, h.Rules[len(rules):])
}

func appendRules(steps []Step, rules []*Rule) []Step {
	for _, rule := range rules {
		steps = append(steps, Step{Rule: rule})
	}
	return steps
}

// guardedSteps returns a host's rules together with the guards that refuse other spellings of restricted
// paths, such as /ADMIN for /admin, and hidden dot segments. It puts each GuardSpelling as late as possible,
// just before the first rule that could serve such a spelling to more clients, so that rules with the same
// restriction keep their requests.
func guardedSteps(rules []*Rule, form PathForm) []Step {
	dotSegments := &Rule{Match: Match{PathType: PathRegex, Path: form.HiddenDotSegments()}}
	steps := []Step{{Rule: dotSegments, Guard: GuardDotSegments}}

	differ := restrictionsDiffer(rules)
	var unguarded []foldedRule
	for i, rule := range rules {
		current := foldRule(rule)
		remaining := unguarded[:0]
		for _, restricted := range unguarded {
			if current.overlaps(restricted) && allowsMore(rule, restricted.Rule) {
				steps = append(steps, spellingGuards(restricted.Rule, form)...)
			} else {
				remaining = append(remaining, restricted)
			}
		}
		unguarded = remaining

		served := withoutParameterMatches(rule, rules[i+1:])
		for _, expression := range escapingCaptures(served) {
			steps = append(steps, newGuard(GuardCapture, rule, expression))
		}
		steps = append(steps, Step{Rule: served})

		if differ && needsSpellingGuards(rule) {
			unguarded = append(unguarded, current)
		}
	}
	return steps
}

// PossibleGuards lists what Steps can add for a rule, with EscapedPaths.
type PossibleGuards struct {
	// DotSegments is true if the rule can be the reason for its host's GuardDotSegments.
	DotSegments bool
	// Captures holds the expressions of the rule's GuardCapture steps.
	Captures []string
	// Spellings holds the expressions of the rule's GuardSpelling steps. A host needs them only if its
	// rules differ in their Audience.
	Spellings []string
	// Narrowed holds the expressions that can replace the rule's path and its Captures.
	Narrowed []string
}

// PossibleGuards returns the guards that r needs in the worst case. Package budget uses them to estimate the
// rule's cost before its host is merged.
func (r *Rule) PossibleGuards() PossibleGuards {
	guards := PossibleGuards{
		DotSegments: dependsOnPath(r) || rewritesPartOfPath(r) || refusesSome(r),
		Captures:    escapingCaptures(r),
	}
	if needsSpellingGuards(r) {
		for _, step := range spellingGuards(r, EscapedPaths) {
			guards.Spellings = append(guards.Spellings, step.Path)
		}
	}

	refusesAll := &Rule{}
	if narrowed := withoutParameterMatches(r, []*Rule{refusesAll}); narrowed.Path != r.Path {
		guards.Narrowed = append(escapingCaptures(narrowed), narrowed.Path)
	}
	return guards
}

// ReplaceSeparators returns an expression of PossibleGuards.Spellings in which text stands for all
// spellings of a slash.
func ReplaceSeparators(expression, text string) string {
	separator := EscapedPaths.separator()
	return strings.NewReplacer(separator+`\z`, `\z`, separator, text).Replace(expression)
}

// needsSpellingGuards is false for a rule for a share of the requests, which passes the others on anyway.
func needsSpellingGuards(r *Rule) bool { return refusesSome(r) && !r.Canary && r.Percent == 0 }

func refusesSome(r *Rule) bool { return r.Restricted() || r.ClientLimits != nil }

// newGuard returns a guard with the Route and the conditions of rule, but another path.
func newGuard(guard Guard, rule *Rule, expression string) Step {
	match := Match{
		PathType: PathRegex,
		Path:     expression,
		Method:   rule.Method,
		Headers:  rule.Headers,
		Query:    rule.Query,
	}
	return Step{Rule: &Rule{Tenant: rule.Tenant, Route: rule.Route, Match: match}, Guard: guard, Unattributed: rule.Percent > 0}
}

// spellingGuards returns the guards that match other spellings of a rule's path, such as /ADMIN for /admin, so that
// those requests cannot avoid the rule's restrictions. A rule for GET also gets a guard for HEAD.
func spellingGuards(rule *Rule, form PathForm) []Step {
	guard := newGuard(GuardSpelling, rule, form.spellings(&rule.Match))
	if rule.Method != http.MethodGet {
		return []Step{guard}
	}

	// Backends answer HEAD with the handler for GET.
	head := newGuard(GuardSpelling, rule, guard.Path)
	head.Method = http.MethodHead
	return []Step{guard, head}
}

// withoutParameterMatches keeps an expression such as /admin/.*\.css from taking /admin/secret;.css away
// from a later rule that allows fewer clients, and from forwarding it if the host does not publish all paths.
func withoutParameterMatches(rule *Rule, later []*Rule) *Rule {
	if rule.PathType != PathRegex {
		return rule
	}
	exposesRestricted := slices.ContainsFunc(later, func(other *Rule) bool { return allowsMore(rule, other) })
	exposesUnpublished := forwardsManyPaths(rule) && !slices.ContainsFunc(later, (*Rule).MatchesAll)
	if !exposesRestricted && !exposesUnpublished {
		return rule
	}

	narrowed := *rule
	narrowed.Path = excludeParameters(rule.Path)
	return &narrowed
}

// restrictsEverything reports whether no request gets past r, even if a data plane rejects it.
func restrictsEverything(r *Rule) bool {
	return r.MatchesAll() && !r.Canary && r.Restricted()
}

// forwardsByPath reports whether a dot segment could lead a backend to a path that the rules send
// elsewhere, or do not publish at all.
func forwardsByPath(rules []*Rule) bool {
	return slices.ContainsFunc(rules, dependsOnPath) && slices.ContainsFunc(rules, forwardsManyPaths)
}

func dependsOnPath(r *Rule) bool { return r.PathType != PathPrefix || r.Path != "/" }

func forwardsManyPaths(r *Rule) bool { return r.PathType != PathExact && len(r.Destinations()) > 0 }

func restrictionsDiffer(rules []*Rule) bool {
	return slices.ContainsFunc(rules, func(r *Rule) bool { return allowsMore(r, rules[0]) || allowsMore(rules[0], r) })
}

// rewritesPartOfPath reports whether r forwards a path that both it and the client have a part in.
func rewritesPartOfPath(r *Rule) bool {
	usesGroups := r.PathType == PathRegex && strings.Contains(r.RewritePath, "$")
	return r.Redirect == nil && (r.RewritePrefix != "" || usesGroups)
}

// foldedRule is a rule with the form that all spellings of its path have in common.
type foldedRule struct {
	*Rule
	// folded ends with a slash. It is empty if the path has no such form.
	folded string
}

func foldRule(r *Rule) foldedRule {
	path := decodePath(r.Path)
	if r.PathType == PathRegex || strings.Contains(path, ";") {
		return foldedRule{Rule: r}
	}
	segments := strings.FieldsFunc(strings.ToLower(strings.ToUpper(path)), isSeparator)
	return foldedRule{Rule: r, folded: "/" + strings.Join(append(segments, ""), "/")}
}

// overlaps reports whether a request may match the paths of both rules, in some spelling.
func (r foldedRule) overlaps(other foldedRule) bool {
	return r.folded == "" || other.folded == "" || r.covers(other) || other.covers(r)
}

func (r foldedRule) covers(other foldedRule) bool {
	return r.folded == other.folded || r.PathType == PathPrefix && strings.HasPrefix(other.folded, r.folded)
}

func isSeparator(c rune) bool { return c == '/' || c == '\\' }

// decodePath returns a path with an invalid escape unchanged.
func decodePath(path string) string {
	decoded, err := url.PathUnescape(path)
	if err != nil {
		return path
	}
	return decoded
}
