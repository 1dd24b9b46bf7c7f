package lb

import (
	"net/http"
	"regexp"
	"regexp/syntax"
	"strings"

	"fairlead.dev/fairlead/internal/model/regex"
)

// LimitedPath describes the spellings of the path of a rule with ClientLimits. No guard keeps them from a
// rule with the same or lower limits, so whoever counts that rule's requests must recognize them.
type LimitedPath struct {
	*Rule
	// Spellings is an expression for EscapedPaths. It matches all paths if the exact one is too large.
	Spellings string
	// words occur in every spelling in this order, if case is ignored.
	words []string
	// plain is true if the rule itself matches each of its spellings that isPlainPath. A request with
	// such a path then cannot avoid the rule by its spelling.
	plain bool
}

// plainExpression matches the expressions that ignore case, and have no escape and only their leading slash.
var plainExpression = regexp.MustCompile(`^\(\?i\)[(?:^]*/[^/%\\-]*$`)

// LimitedPath returns a description of the other spellings of r's path, so that a request for /LOGIN can count
// toward the client limits of /login. It returns nil if r has no limits. It also returns nil for a canary
// or a rule for a percentage of the requests, because clients can reach the path without that rule anyway.
//
// Matching Spellings for each request is expensive, so the result also has words and plain, with which
// SimilarPaths rules out most requests by comparing strings.
func (r *Rule) LimitedPath() *LimitedPath {
	if r.ClientLimits == nil || !needsSpellingGuards(r) {
		return nil
	}
	p := &LimitedPath{Rule: r, Spellings: EscapedPaths.spellings(&r.Match)}
	if r.PathType != PathRegex {
		p.words = wordsOf(r.Path)
		p.plain = isPlainPath(r.Path)
		return p
	}

	p.plain = plainExpression.MatchString(r.Path)
	if parsed, err := regex.ParseAccepted(r.Path); err == nil {
		p.words = requiredWords(parsed)
	}
	if parsed, err := regex.ParseAccepted(p.Spellings); err != nil || regex.ProgramSize(parsed) > regex.MaxProgramSize {
		p.Spellings = "(?s).*"
	}
	return p
}

// SimilarPaths returns the rate-limited paths of which a request may be another spelling, such as /login for
// /LOGIN, so that the request can count toward their client limits too. It is a cheap first filter, and
// evaluates no expression. limits are those of the rule that serves the request. Paths with lower limits are
// left to guards.
func SimilarPaths(paths []*LimitedPath, limits *ClientLimits, method, path string) (similar []*LimitedPath) {
	plain := isPlainPath(path)
	lowerCase := strings.ToLower(path)
	for _, p := range paths {
		headForGet := method == http.MethodHead && p.Method == http.MethodGet
		mayDiffer := headForGet || p.MatchesMethod(method) && !(plain && p.plain)
		if mayDiffer && containsInOrder(lowerCase, p.words) && !exceedsLimits(limits, p.ClientLimits) {
			similar = append(similar, p)
		}
	}
	return similar
}

// MatchesMethod reports whether m selects requests with the method.
func (m *Match) MatchesMethod(method string) bool { return m.Method == "" || m.Method == method }

// isPlainPath reports whether a path has nothing that a backend might normalize: no upper case, percent
// escape, semicolon, backslash, or repeated or final slash.
func isPlainPath(path string) bool {
	varies := func(c rune) bool { return 'A' <= c && c <= 'Z' || c == '%' || c == ';' || c == '\\' }
	hasEmptySegment := strings.Contains(path, "//") || path != "/" && strings.HasSuffix(path, "/")
	return !hasEmptySegment && !strings.ContainsFunc(path, varies)
}

// wordsOf returns the runs of ASCII letters and digits in a part of a rule's path, in lower case.
func wordsOf(text string) (words []string) {
	for word := range strings.FieldsFuncSeq(decodePath(text), func(c rune) bool { return !isAlphanumeric(c) }) {
		words = append(words, strings.ToLower(word))
	}
	return words
}

// requiredWords returns words that occur, in order, in every match of re. They allow a cheap test that rules out
// most paths without evaluating the expression.
func requiredWords(re *syntax.Regexp) (words []string) {
	switch re.Op {
	case syntax.OpLiteral:
		return wordsOf(string(re.Rune))
	case syntax.OpConcat, syntax.OpCapture:
		for _, sub := range re.Sub {
			words = append(words, requiredWords(sub)...)
		}
	}
	return words
}

// containsInOrder reports whether text contains all words in the given order, without overlaps. SimilarPaths
// uses it as a cheap test of whether a request's path could be another spelling of a rate-limited path.
func containsInOrder(text string, words []string) bool {
	for _, word := range words {
		_, rest, found := strings.Cut(text, word)
		if !found {
			return false
		}
		text = rest
	}
	return true
}
