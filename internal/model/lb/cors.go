package lb

import (
	"regexp"
	"slices"
	"strings"
)

// maxOriginExpressionBytes keeps a result of OriginExpressions within the size that Envoy accepts.
const maxOriginExpressionBytes = 400

// AllowsAnyOrigin reports whether c lists the origin "*".
func (c *CORS) AllowsAnyOrigin() bool { return slices.Contains(c.AllowOrigins, "*") }

// OriginPattern returns an RE2 expression for one of c.AllowOrigins, other than "*".
func (c *CORS) OriginPattern(origin string) string {
	labels := `[A-Za-z0-9-]+`
	if c.OriginDepth == AnyLabels {
		labels = `[A-Za-z0-9.-]+`
	}
	pattern := strings.Replace(regexp.QuoteMeta(origin), `\*`, labels, 1)
	if c.IngressStyle {
		return "(?i:" + pattern + ")"
	}
	return pattern
}

// OriginExpressions returns a few expressions that together match all of c.AllowOrigins, which must lack "*".
func (c *CORS) OriginExpressions() (expressions []string) {
	for _, origin := range c.AllowOrigins {
		pattern := c.OriginPattern(origin)
		last := len(expressions) - 1
		if last >= 0 && len(expressions[last])+len(pattern) < maxOriginExpressionBytes {
			expressions[last] += "|" + pattern
		} else {
			expressions = append(expressions, pattern)
		}
	}
	return expressions
}
