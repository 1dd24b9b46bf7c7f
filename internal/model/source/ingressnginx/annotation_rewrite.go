package ingressnginx

import (
	"cmp"
	"net/http"
	"regexp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

var (
	rewritePattern = regexp.MustCompile(`^/([\w/.~%:@!&'()*+,;=-]|\$[1-9])*$`)
	groupReference = regexp.MustCompile(`\$[1-9]`)
)

// parseRewrite reads rewrite-target, which replaces the path that the backend gets, as in /v1/$2. As in
// ingress-nginx, it also turns paths into regular expressions, and a complete URL causes a redirect instead.
func (p *parser) parseRewrite() {
	p.rewrite = p.take("rewrite-target")
	if p.rewrite == "" {
		return
	}

	p.regex = true
	if absoluteURL.MatchString(p.rewrite) {
		r, err := queryKeepingReply(http.StatusFound, p.rewrite)
		if err == nil && r.target.path != "" && r.check(v1alpha1.PathMatch{Type: v1alpha1.PathRegularExpression, Value: "/.*"}) == nil {
			p.rewriteRedirect = &r
			p.rewrite = r.target.path
		}
	}
	if !rewritePattern.MatchString(p.rewrite) || len(p.rewrite) > maxPath {
		// Without the rewrite, clients could reach paths of the backend that it hides.
		p.reject("rewrite-target", "is not a plain path; start it with a slash, as in /v1/$2, without a query or nginx variables")
	}
}

// rewritePath returns the replacement for a path that has the given number of capture groups, or ""
// for none. As in ingress-nginx, a target that equals the path disables the rewrite, and a missing
// group is empty.
func (s *settings) rewritePath(path string, groups int) string {
	if s.rewrite == "" || s.rewrite == path || s.rejected {
		return ""
	}

	// The target starts with a slash, so the result is never empty.
	return groupReference.ReplaceAllStringFunc(s.rewrite, func(reference string) string {
		group := int(reference[1] - '0')
		if group > groups {
			return ""
		}
		return reference
	})
}

// rewriteRedirectRule returns the replacement for rule, which is from ruleFor, if the rewrite target is a URL.
func (s *settings) rewriteRedirectRule(rule *v1alpha1.RouteRule) v1alpha1.RouteRule {
	r := *s.rewriteRedirect
	r.target.path = cmp.Or(rule.RewritePath, groupReference.ReplaceAllString(s.rewrite, ""))
	return s.pathReplyRule(r, rule.Path)
}
