package ingressnginx

import (
	"errors"
	"strings"

	"fairlead.dev/fairlead/internal/model/regex"
	networkingv1 "k8s.io/api/networking/v1"
)

func (p *parser) parseRegex() {
	p.regex = p.takeBool("use-regex", false)
}

// isExpression reports whether the path of e is a regular expression.
func (s *settings) isExpression(e entry) bool {
	enabled := s.regex || s.regexHosts.Has(e.host)
	if !enabled || e.pathType == networkingv1.PathTypeExact || e.path == "/" {
		return false
	}
	if e.pathType == networkingv1.PathTypePrefix || !s.regex {
		// Manifests for ingress-nginx often declare a regular expression as Prefix. The plain paths of
		// a neighbor stay prefixes, which all data planes support.
		return strings.ContainsAny(e.path, `()[]{}*+?|^$\`)
	}
	return true
}

// wrapRegex returns an expression that matches prefix, pattern and then anything. A Route's
// expressions must match the whole value, unlike those of ingress-nginx. The error completes a
// sentence about pattern.
func (s *settings) wrapRegex(prefix, pattern string) (*regex.Expression, error) {
	expression, err := s.expressions.Embed(prefix, pattern, ".*")
	if regex.IsSyntaxError(err) {
		return nil, errors.New("is not a valid regular expression; use RE2 syntax, which has no lookahead or backreferences")
	}
	return expression, err
}

// pathExpression is like wrapRegex for the path of e, whose case does not matter.
func (s *settings) pathExpression(e entry) (*regex.Expression, error) {
	return s.wrapRegex("(?i)", e.path)
}
