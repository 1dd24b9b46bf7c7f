package envoy

import (
	"regexp"
	"strconv"
	"strings"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// applyRewrites applies the rule's new hostname and path to the forwarded request, or to the target of a redirect.
func applyRewrites(route *routev3.Route, rule *lb.Rule) {
	if rule.RedirectToHTTPS { // The client repeats the request, and is rewritten then.
		return
	}
	path := pathRewrite(rule)
	if forward := route.GetRoute(); forward != nil {
		forward.RegexRewrite = path
		if rule.RewriteHostname != "" {
			forward.HostRewriteSpecifier = &routev3.RouteAction_HostRewriteLiteral{HostRewriteLiteral: rule.RewriteHostname}
		}
	}
	if redirect := route.GetRedirect(); redirect != nil {
		redirect.HostRedirect = rule.RewriteHostname
		if path != nil {
			redirect.PathRewriteSpecifier = &routev3.RedirectAction_RegexRewrite{RegexRewrite: path}
		}
	}
}

// pathRewrite returns the regular expression and substitution with which Envoy rewrites the path or its prefix, or
// nil if the rule keeps the path.
func pathRewrite(rule *lb.Rule) *matcherv3.RegexMatchAndSubstitute {
	switch {
	case rule.RewritePrefix != "":
		return replacePrefix(rule.Path, rule.RewritePrefix)
	case rule.RewritePath == "":
		return nil
	case rule.PathType == lb.PathRegex:
		return replacePath(rule.Path, convertGroups(rule.Path, escapePath(rule.RewritePath)))
	}
	return replacePath(".*", escapePath(rule.RewritePath))
}

// replacePrefix returns the rewrite that replaces a path's prefix, so that /api/users becomes /v2/users, for
// example. It treats final slashes as the table in Gateway API's HTTPPathModifier.ReplacePrefixMatch specifies.
func replacePrefix(prefix, replacement string) *matcherv3.RegexMatchAndSubstitute {
	from := regexp.QuoteMeta(strings.TrimSuffix(prefix, "/"))
	to := escapePath(strings.TrimRight(replacement, "/"))
	if to == "" { // Removing the whole path must leave a slash.
		from += "/?"
		to = "/"
	}
	return &matcherv3.RegexMatchAndSubstitute{
		Pattern:      &matcherv3.RegexMatcher{Regex: "^" + from + "(.*)$"},
		Substitution: to + `\1`,
	}
}

func replacePath(pattern, substitution string) *matcherv3.RegexMatchAndSubstitute {
	return &matcherv3.RegexMatchAndSubstitute{
		Pattern:      &matcherv3.RegexMatcher{Regex: "^(?:" + pattern + ")$"},
		Substitution: substitution,
	}
}

// escapePath returns an RE2 substitution that stands for the literal path.
func escapePath(path string) string {
	return strings.NewReplacer(`\`, `\\`, " ", "%20", "#", "%23").Replace(path)
}

// convertGroups replaces $1 to $9 with RE2's references to the groups of pattern. It removes those for
// missing groups, which would make RE2 abandon the substitution.
func convertGroups(pattern, substitution string) string {
	groups := 0
	if re, err := regex.ParseAccepted(pattern); err == nil {
		groups = re.MaxCap()
	}
	var replacements []string
	for i := 1; i <= 9; i++ {
		reference := ""
		if i <= groups {
			reference = `\` + strconv.Itoa(i)
		}
		replacements = append(replacements, "$"+strconv.Itoa(i), reference)
	}
	return strings.NewReplacer(replacements...).Replace(substitution)
}
