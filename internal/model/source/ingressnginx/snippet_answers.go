package ingressnginx

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/regex"
	"fairlead.dev/fairlead/internal/model/source/feedback"
)

var (
	// pathOnlyExpression matches the expressions for $request_uri that do not look at the query.
	pathOnlyExpression   = regexp.MustCompile(`^\^(?:[\w/|()$.-]|\\[./-]|\(\?:|[/)]\?)*(?:\.\*|\(/?\.\*\)\??)?\$?$`)
	oneElementExpression = regexp.MustCompile(`^\^/\(\[[\w\\-]+\][*+]\)\$$`)

	errCondition = errors.New("has an unsupported condition; test only $host, $uri, $scheme or one $request_method")
)

// answer is a response, such as a redirect or a denial, that a snippet gives instead of the backend if a condition
// holds. It comes from an if block, a rewrite or a nested location. The first match wins.
type answer struct {
	reply
	// wholeHost is true if it also applies outside the paths of the Ingress.
	wholeHost bool

	// host, if set, must match the hostname, or must not if exceptHost is true.
	host       *regex.Expression
	exceptHost bool
	method     string
	// path, if set, matches whole paths. pattern and hostValue are the sources of path and host.
	path               *regex.Expression
	pattern, hostValue string
	// All paths that match begin with start, apart from case. onlyStart is true if nothing can follow it.
	start     string
	onlyStart bool

	// used is true once the answer has a rule.
	used bool
}

// setPath limits the snippet response a to the paths that match pattern. It also records the literal start of an
// anchored pattern, which narrowAnswer compares with the paths of the Ingress.
func (s *settings) setPath(a *answer, pattern string, ignoreCase bool) error {
	path, err := s.snippetExpression(pattern, ignoreCase)
	if err != nil {
		return err
	}

	a.path = path
	a.pattern = pattern
	if re := path.Pattern; re.Op == syntax.OpConcat && re.Sub[0].Op == syntax.OpBeginText {
		a.start, a.onlyStart = literalStart(re)
	}
	return nil
}

func (a *answer) pathMatch(rank int32) *v1alpha1.PathMatch {
	value := "/.*"
	if a.path != nil {
		value = a.path.String()
	}
	return &v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: value, Rank: rank}
}

func (a *answer) appliesTo(host string) bool {
	return a.host == nil || (a.host.Find(host) != nil) != a.exceptHost
}

// replyAt evaluates a snippet's conditional response for one exact path, and fills in references such as $1 in its
// redirect. It returns false if path does not match the condition.
func (a *answer) replyAt(path string) (reply, bool) {
	groups := a.path.Find(path)
	r := a.reply
	r.target.path = groupReference.ReplaceAllStringFunc(r.target.path, func(reference string) string {
		if group := int(reference[1] - '0'); group < len(groups) {
			return groups[group]
		}
		return ""
	})
	r.target.path = r.target.path[:min(len(r.target.path), maxPath)]
	return r, groups != nil
}

// literalStart returns the text with which all matches of re start, in lower case. final is true if the
// value must end there.
func literalStart(re *syntax.Regexp) (start string, final bool) {
	var text strings.Builder
	rest := writeLiterals(&text, re)
	return strings.ToLower(text.String()), rest != nil && rest.Op == syntax.OpEndText
}

// writeLiterals writes the fixed text with which every match of re starts, such as "/api/" for ^/api/.*. It
// returns the first part of re that is not fixed, or nil. The translation compares such starts to decide
// whether a snippet's condition and an Ingress path can overlap.
func writeLiterals(text *strings.Builder, re *syntax.Regexp) *syntax.Regexp {
	switch re.Op {
	case syntax.OpBeginText, syntax.OpEmptyMatch:
	case syntax.OpLiteral:
		text.WriteString(string(re.Rune))
	case syntax.OpConcat, syntax.OpCapture:
		for _, sub := range re.Sub {
			if rest := writeLiterals(text, sub); rest != nil {
				return rest
			}
		}
	default:
		return re
	}
	return nil
}

// answerDirective applies nginx's return or rewrite outside a block, which responds instead of the backend. wholeHost
// is true in a server snippet, and false if it applies only to the paths of the Ingress.
func (s *snippetParser) answerDirective(d directive, wholeHost bool) error {
	pattern, r, err := directiveReply(d, false)
	if err != nil {
		return err
	}
	if wholeHost || pattern != "" || r.target.path != "" {
		return s.addAnswer(answer{reply: r, wholeHost: wholeHost}, pattern)
	}

	if s.response == nil {
		s.response = &r
	}
	return nil
}

// ifBlock converts an nginx if block that returns a response or redirects. The common test for plain HTTP with a
// redirect to HTTPS becomes the Ingress's HTTPS redirect. wholeHost is true in a server snippet.
func (s *snippetParser) ifBlock(d directive, wholeHost bool) error {
	variable, operator, value := splitCondition(d.args)
	testsPath := variable == "$uri" || variable == "$request_uri"
	pattern, r, err := s.blockReply(d.block, testsPath && operator != "=")
	switch {
	case err != nil:
		return err
	case r == nil && !slices.ContainsFunc(d.block, func(d directive) bool { return !isTuning(d) }):
		return nil
	case r == nil:
		return errors.New(`contains no "return" or redirect; set conditional headers in the application`)
	case testsPlainHTTP(variable, operator, value) && pattern == "" && redirectsToHTTPS(r.response):
		s.redirect = redirectAlways
		if r.response.StatusCode != http.StatusPermanentRedirect {
			s.differ(DifferenceSchemeRedirect)
		}
		return nil
	}

	a := answer{reply: *r, wholeHost: wholeHost}
	if err := s.setCondition(&a, variable, operator, value); err != nil {
		return err
	}
	return s.addAnswer(a, pattern)
}

// splitCondition parses the arguments of an nginx if directive, such as ($host = example.com). It returns empty
// strings unless they compare a variable with a value.
func splitCondition(args []string) (variable, operator, value string) {
	args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "(" })
	if len(args) == 3 && strings.HasSuffix(args[2], ")") {
		args = []string{args[0], args[1], strings.TrimSuffix(args[2], ")"), ")"}
	}
	if len(args) != 4 || args[3] != ")" {
		return "", "", ""
	}
	return strings.TrimPrefix(args[0], "("), args[1], args[2]
}

func testsPlainHTTP(variable, operator, value string) bool {
	isScheme := variable == "$scheme" || variable == "$http_x_forwarded_proto" || variable == "$pass_access_scheme"
	return isScheme && ((operator == "=" && value == "http") || (operator == "!=" && value == "https"))
}

func redirectsToHTTPS(response v1alpha1.Response) bool {
	return response.Location == "https://${host}${uri}" || response.Location == "https://${header.host}${uri}"
}

// setCondition limits the snippet response a to the requests that meet the condition of an nginx if block, such as
// $host = example.com. Only tests of the host, path or method are supported.
func (s *settings) setCondition(a *answer, variable, operator, value string) error {
	operator, negated := strings.CutPrefix(operator, "!")
	pattern := value
	if operator == "=" {
		pattern = "^" + regexp.QuoteMeta(value) + "$"
	} else if operator != "~" && operator != "~*" {
		return errCondition
	}

	switch {
	case variable == "$http_host" && a.denies() && !negated && strings.Contains(strings.ReplaceAll(value, "(?:", ""), ":"):
		return errors.New("denies requests by the port in $http_host; test $host instead")
	case variable == "$host" || variable == "$http_host":
		var err error
		a.host, err = s.snippetExpression(pattern, operator == "~*")
		a.hostValue = value
		a.exceptHost = negated
		return err
	case (variable == "$http_user_agent" || variable == "$http_referer") && a.denies() && !negated:
		return errors.New("has an unsupported condition; move the pattern to spec.block of the IngressClassParameters")
	case negated:
		return errCondition
	case variable == "$request_method" && operator == "=" && authMethodPattern.MatchString(value):
		a.method = value
		return nil
	case variable == "$request_uri" && !pathOnlyExpression.MatchString(pattern):
		return errors.New("can match the query in $request_uri; test $uri instead")
	case variable == "$request_uri" || variable == "$uri":
		return s.setPath(a, pattern, operator == "~*")
	}
	return errCondition
}

// addAnswer records a conditional response of a snippet, from which rules are built later. Unless pattern is "", it
// applies only to the paths that match pattern.
func (s *snippetParser) addAnswer(a answer, pattern string) error {
	if pattern != "" {
		if a.path != nil {
			return errors.New(`tests the path twice; use "return" in it`)
		}
		if err := s.setPath(&a, pattern, false); err != nil {
			return err
		}
	}

	switch {
	case s.response != nil:
		return nil // An earlier directive answers all requests.
	case len(s.answers) >= maxFixedLocations:
		return fmt.Errorf("exceeds the limit of %d redirects and conditions; remove some", maxFixedLocations)
	}
	if err := a.check(*a.pathMatch(0)); err != nil {
		return err
	}
	s.answers = append(s.answers, a)
	return nil
}

// checkHostConditions rejects an Ingress that tests $host in a snippet but also serves wildcard or unlisted hosts.
// The agent evaluates such tests during translation, so it must know every hostname.
func (s *settings) checkHostConditions(in Input, plans []hostPlan) {
	i := slices.IndexFunc(s.answers, func(a answer) bool { return a.host != nil })
	hasWildcard := slices.ContainsFunc(plans, func(plan hostPlan) bool { return strings.HasPrefix(plan.name, "*") })
	if i < 0 || (!hasWildcard && !ServesUnlistedHosts(in.Main)) {
		return
	}

	name := "configuration-snippet"
	if s.answers[i].wholeHost {
		name = "server-snippet"
	}
	s.reject(name, "tests $host, which needs a list of hosts; remove wildcards, the default backend and rules without a host")
}

// conditionHost returns the value of $host for the conditions. The generated name stands for the host that it repeats.
func conditionHost(in Input, plan hostPlan) string {
	if plan.name == in.Hostname {
		return plan.original()
	}
	return plan.name
}

// hostAnswerRules returns the rules for the responses and redirects of the server snippet that apply to host. Their
// rank puts them before the paths of all Ingresses, as in nginx.
func (s *settings) hostAnswerRules(host string) []v1alpha1.RouteRule {
	var rules []v1alpha1.RouteRule
	for i, a := range s.answers {
		if a.wholeHost && a.appliesTo(host) {
			rule := s.serverReplyRule(a.reply, a.pathMatch(int32(rankServerAnswer-i))) // The first match wins.
			rule.Method = a.method
			rules = append(rules, rule)
			s.answers[i].used = true
		}
	}
	return rules
}

// pathAnswerRules returns the rules with which configuration-snippet responds or redirects instead of the backend of
// the Ingress path e, whose match is path. complete is true if they leave no request for that backend. hasRoot is the
// result of answersCoverRoot.
func (s *settings) pathAnswerRules(host string, hasRoot bool, e entry, path *v1alpha1.PathMatch) (rules []v1alpha1.RouteRule, complete bool) {
	exact := e.isExact()
	for i, a := range s.answers {
		if a.wholeHost || !a.appliesTo(host) {
			continue
		}

		r, match, matches := a.reply, path, true
		if a.path != nil && exact {
			r, matches = a.replyAt(e.literalPath())
		} else if a.path != nil {
			r, match = s.narrowAnswer(a, hasRoot, e, path)
			matches = match != nil
		}
		if !matches {
			continue
		}

		rule := s.pathReplyRule(r, match)
		rule.Method = a.method
		rules = append(rules, rule)
		s.answers[i].used = true
		if match == path && a.method == "" {
			return rules, true
		}
	}
	return rules, false
}

// reportUnusedDenials warns about the denials in snippets that match no host or path of the Ingress, because
// its owner may believe that they protect something. It ignores a denial of all other hosts, which is a common
// precaution. It must run after all rules are built.
func (s *settings) reportUnusedDenials() {
	var unused []string
	for _, a := range s.answers {
		if a.denies() && !a.used && !a.exceptHost {
			unused = append(unused, fmt.Sprintf("%.60q", cmp.Or(a.pattern, a.hostValue, a.method)))
		}
	}
	if len(unused) > 0 {
		s.problems.Add(feedback.ReasonSettingIgnored, "The denial of %s in a snippet has no effect because no request for this "+
			"Ingress reaches it; correct it, or move it to the Ingress that serves those requests", diagnostic.List(unused, 3))
	}
}

// narrowAnswer combines two path conditions: that of the snippet response a, and the Ingress path e within which it
// applies. A rule can have only one, so this compares their literal starts. It returns the response and a match that
// outranks the rule for e, or a nil match if they cannot overlap. In doubt, a denial matches too much.
func (s *settings) narrowAnswer(a answer, hasRoot bool, e entry, path *v1alpha1.PathMatch) (reply, *v1alpha1.PathMatch) {
	start := s.entryStart(e)
	if a.denies() {
		start, _, _ = strings.Cut(start, "%") // The expression is for the decoded path.
	}

	switch {
	case strings.HasPrefix(a.start, start):
	case !strings.HasPrefix(start, a.start), a.onlyStart:
		return reply{}, nil
	case !a.denies() && oneElementExpression.MatchString(a.pattern):
		if r, matches := a.replyAt(start); matches {
			return r, &v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: start}
		}
		return reply{}, nil
	case !hasRoot:
		s.problems.Add(feedback.ReasonSettingIgnored, "The expression %.60q in the annotation %sconfiguration-snippet also applies "+
			"outside the paths of this Ingress; start it with ^ and one of those paths, and escape its dots", a.pattern, Prefix)
	}

	// The rule must win over that of e, and over its canaries.
	rank := int32(len("/"))
	if path != nil {
		rank = max(path.Rank, int32(len(e.path)))
	}
	return a.reply, a.pathMatch(rank + 1)
}

// answersCoverRoot reports whether there are answers, and one of paths has no fixed start.
func (s *settings) answersCoverRoot(paths []entry) bool {
	return len(s.answers) > 0 && slices.ContainsFunc(paths, func(e entry) bool { return s.entryStart(e) == "" })
}

// entryStart returns the fixed text with which all requests for the Ingress path e start, in lower case and
// without a final slash, or "" if there is none. narrowAnswer compares it with a snippet's path condition, to
// decide whether the two can overlap.
func (s *settings) entryStart(e entry) string {
	switch {
	case e.isDefaultBackend():
		return ""
	case e.isExpression():
		expression, err := s.pathExpression(e)
		if err != nil {
			return ""
		}
		start, _ := literalStart(expression.Pattern)
		return strings.TrimRight(start, "/")
	}
	return strings.TrimRight(strings.ToLower(e.path), "/")
}
