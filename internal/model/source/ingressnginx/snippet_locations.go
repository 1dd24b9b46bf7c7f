package ingressnginx

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

const (
	maxFixedLocations = 64

	// These ranks are above that of any path of an Ingress, in the order in which nginx tries them. The first two
	// also precede exact paths.
	rankServerAnswer = rankAppRoot + 2*maxPath
	rankAppRoot      = lb.RankBeforeExact
	rankFinalPrefix  = 3 * maxPath
	rankExpression   = 2 * maxPath

	// denialTieBreaker sorts after every path, so that a denial precedes the paths with its rank.
	denialTieBreaker = "~"
)

// finalLookahead matches an expression that ends by excluding a word, as in /\.(?!well-known).*
var finalLookahead = regexp.MustCompile(`^(.*[^\\])\(\?!([\w/-]{1,32})\)(?:\.\*\$?)?$`)

// fixedLocation is a path that the proxies answer themselves, on all hosts of the Ingress.
type fixedLocation struct {
	reply
	path v1alpha1.PathMatch
	// prefix is the path of a location that matches the start of a path. Otherwise, it is "".
	prefix string
	// final is true for the modifier ^~, with which a prefix wins over regular expressions.
	final bool
}

// deniesLocations reports whether a snippet answers any request with an error.
func (s *settings) deniesLocations() bool {
	return s.lostDenial || (s.response != nil && s.response.denies()) ||
		slices.ContainsFunc(s.locations, fixedLocation.denies) || slices.ContainsFunc(s.answers, answer.denies)
}

// addLocation records a location block of server-snippet whose requests the proxies answer themselves, without
// a backend, on all hosts of the Ingress.
func (s *settings) addLocation(l fixedLocation) error {
	if len(s.locations) >= maxFixedLocations {
		return fmt.Errorf("exceeds the limit of %d locations; remove some", maxFixedLocations)
	}
	if err := l.check(l.path); err != nil {
		return err
	}
	s.locations = append(s.locations, l)
	return nil
}

// snippetExpression converts a regular expression in an nginx snippet to one for a Route. nginx finds pattern
// anywhere in a path or host, but a Route's expression must match the whole value. RE2 has no lookahead, so a
// final one, as in /\.(?!well-known), is rewritten.
func (s *settings) snippetExpression(pattern string, ignoreCase bool) (*regex.Expression, error) {
	if parts := finalLookahead.FindStringSubmatch(pattern); parts != nil {
		pattern = parts[1] + notStartingWith(parts[2])
	}

	prefix := ".*?"
	if ignoreCase {
		prefix = "(?i).*?"
	}
	expression, err := s.wrapRegex(prefix, pattern)
	if err != nil {
		return nil, fmt.Errorf("has a pattern that %w", err)
	}
	return expression, nil
}

// notStartingWith returns an expression that matches unless word follows. word is ASCII, and needs no escapes.
func notStartingWith(word string) string {
	expression := "(?:$|[^" + word[:1] + "]"
	if len(word) > 1 {
		expression += "|" + word[:1] + notStartingWith(word[1:])
	}
	return expression + ")"
}

// locationReply returns the fixed response, such as a denial or a redirect, of an nginx location block in a
// snippet. modifier is that of the location, such as "~". A block that gives no response gets status 404,
// because nginx would look for a local file and find none.
func (s *snippetParser) locationReply(block []directive, modifier string) (reply, error) {
	pattern, r, err := s.blockReply(block, strings.HasPrefix(modifier, "~"))
	switch {
	case err != nil:
		return reply{}, err
	case pattern != "":
		return reply{}, errors.New(`contains a "rewrite" for only some of its paths; move that out of the location`)
	case r == nil:
		return reply{response: v1alpha1.Response{StatusCode: http.StatusNotFound}}, nil
	}
	return *r, nil
}

// nestedLocation converts an nginx location block in configuration-snippet. It becomes a response, such as a denial,
// for the matching requests within the paths of the Ingress.
func (s *snippetParser) nestedLocation(d directive) error {
	modifier, pattern := splitLocation(d.args)
	r, err := s.locationReply(d.block, modifier)
	if err != nil {
		return err
	}

	switch {
	case modifier == "~" || modifier == "~*":
	case !strings.HasPrefix(pattern, "/"):
		return errDirectiveArguments
	case modifier == "=":
		pattern = "^" + regexp.QuoteMeta(pattern) + "$"
	default:
		pattern = "^" + regexp.QuoteMeta(pattern)
	}
	a := answer{reply: r}
	if err := s.setPath(&a, pattern, modifier == "~*"); err != nil {
		return err
	}
	return s.addAnswer(a, "")
}

// locationBlock converts an nginx location block in server-snippet, such as "location /admin { deny all; }". It
// becomes a path that the proxies answer themselves on every host of the Ingress.
func (s *snippetParser) locationBlock(d directive) error {
	modifier, path := splitLocation(d.args)
	r, err := s.locationReply(d.block, modifier)
	if err != nil {
		return err
	}

	l := fixedLocation{reply: r}
	switch {
	case modifier == "~" || modifier == "~*":
		expression, err := s.snippetExpression(path, modifier == "~*")
		if err != nil {
			return err
		}
		rank := int32(rankExpression - len(s.locations)) // The first match wins.
		l.path = v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: expression.String(), Rank: rank}
	case !strings.HasPrefix(path, "/"):
		return errDirectiveArguments
	case modifier == "=":
		l.path = v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: path}
		l.contentType = cmp.Or(typesByExtension[strings.ToLower(filepath.Ext(path))], l.contentType)
	case (modifier == "" || modifier == "^~") && path != "/":
		l.path = prefixLocation(path)
		l.prefix = path
		l.final = modifier == "^~"
	default:
		return errDirectiveArguments
	}
	return s.addLocation(l)
}

// splitLocation splits the arguments of an nginx location directive into the modifier, such as "=" or "~*", and
// the path. It returns empty strings if the number of arguments is wrong.
func splitLocation(args []string) (modifier, path string) {
	if len(args) == 2 {
		return args[0], args[1]
	}
	if len(args) != 1 {
		return "", ""
	}
	for _, prefix := range []string{"=", "~*", "~"} {
		if rest, ok := strings.CutPrefix(args[0], prefix); ok {
			return prefix, rest
		}
	}
	return "", args[0]
}

// locationRules returns the rules for the location blocks of the server snippet, ranked against the Ingress's paths
// as in nginx. It omits a location that nginx would never reach, unless that denies requests.
func (s *settings) locationRules(host mergedHost, paths []entry) []v1alpha1.RouteRule {
	var rules []v1alpha1.RouteRule
	for _, l := range s.locations {
		if host.regex && l.losesToExpressions() && l.denies() {
			s.differ(DifferenceUnreachableDenial)
		}
		for _, path := range l.matches(host, paths) {
			rules = append(rules, s.serverReplyRule(l.reply, &path))
		}
	}
	return rules
}

// matches returns the path of the location for each style that its host can have, or once if they are the same.
func (l fixedLocation) matches(host mergedHost, paths []entry) []v1alpha1.PathMatch {
	if l.denies() {
		l.path.TieBreaker = denialTieBreaker
	}
	plain, final := l.path, l.path
	plain.OnlyAmong = v1alpha1.PlainPaths
	final.Rank = int32(rankFinalPrefix + min(len(l.prefix), maxPath-1))

	// Among expressions, nginx never reaches a prefix that is not final, because even the path "/" is an expression.
	isUnreachable := l.losesToExpressions() && !l.denies()
	// Only a longer prefix wins over a final one. A host with expressions has no prefixes.
	isLonger := func(e entry) bool { return len(e.path) > len(l.prefix) && strings.HasPrefix(e.path, l.prefix) }

	switch {
	case isUnreachable && host.ownRegex:
		return nil
	case isUnreachable:
		return []v1alpha1.PathMatch{plain}
	case !l.final:
		return []v1alpha1.PathMatch{l.path}
	case host.ownRegex || !slices.ContainsFunc(paths, isLonger):
		return []v1alpha1.PathMatch{final}
	}
	final.OnlyAmong = v1alpha1.ExpressionPaths
	return []v1alpha1.PathMatch{plain, final}
}

func (l fixedLocation) losesToExpressions() bool { return l.prefix != "" && !l.final }

// hasLocationFor reports whether a fixed location replaces the rule for e. A canary's rule would otherwise win over
// a location with the same rank.
func (s *settings) hasLocationFor(e entry) bool {
	return slices.ContainsFunc(s.locations, func(l fixedLocation) bool {
		if e.isExact() {
			return l.path.Type == v1alpha1.PathExact && l.path.Value == e.path
		}
		return l.denies() && l.prefix == e.path
	})
}

// prefixLocation returns the match of a location. Unlike a path of type Prefix, it also matches a part of a path element.
func prefixLocation(path string) v1alpha1.PathMatch {
	return v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: regexp.QuoteMeta(path) + ".*", Rank: int32(len(path))}
}

// restriction matches the directives that refuse requests, even in a snippet that cannot be parsed.
var restriction = regexp.MustCompile(`(?m)(?:^|[;{}])\s*` +
	`(?:deny|internal|auth_basic|auth_request|ssl_verify_client|access_by_lua\w*|return\s+[45]\d\d)\b`)

// denies reports whether d, or a directive in its block, refuses requests. d need not be supported.
func (d directive) denies() bool {
	args := strings.Join(d.args, " ")
	if args == "off" || (d.name == "location" && strings.HasPrefix(args, "@")) {
		return false
	}
	return restriction.MatchString(d.name+" "+args) || slices.ContainsFunc(d.block, directive.denies)
}
