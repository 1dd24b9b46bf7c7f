package ingressnginx

import (
	"regexp"
	"strings"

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
// expressions must match the whole value, unlike those of ingress-nginx.
func wrapRegex(prefix, pattern string) (*regexp.Regexp, error) {
	// Check pattern on its own, because the added group could balance stray parentheses.
	if _, err := regexp.Compile(pattern); err != nil {
		return nil, err
	}
	return regexp.Compile(prefix + "(?:" + pattern + ").*")
}
