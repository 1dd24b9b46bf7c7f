package translate

import (
	"fmt"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxRewriteVariables bounds the text that a rewrite adds to each cookie.
const maxRewriteVariables = 2

// convertResponseRewrites converts the replacements in a response's redirect location and in the path or domain of
// its cookies. The CRD validates each Target, which names the part to rewrite.
func (c *ruleConverter) convertResponseRewrites() error {
	for _, in := range c.in.ResponseRewrites {
		rewrite := lb.ResponseRewrite{Target: lb.RewriteTarget(in.Target), From: lb.Template(in.From), To: lb.Template(in.To)}
		if !isRewriteTemplate(rewrite.From) || !isRewriteTemplate(rewrite.To) {
			return fmt.Errorf("the rewrite of responses from %.60q to %.60q is invalid; use ASCII, and no variables but the scheme and the host",
				in.From, in.To)
		}
		c.out.ResponseRewrites = append(c.out.ResponseRewrites, rewrite)
	}
	return nil
}

// isRewriteTemplate reports whether a response rewrite may use template. It must be printable ASCII, with at most
// maxRewriteVariables variables, each of which is the scheme or the host.
func isRewriteTemplate(template lb.Template) bool {
	parts, err := template.Parts()
	variables := 0
	for _, part := range parts {
		switch part {
		case lb.TemplatePart{Text: part.Text}:
		case lb.TemplatePart{Variable: lb.VariableScheme}, lb.TemplatePart{Variable: lb.VariableHost},
			lb.TemplatePart{Variable: lb.VariableHeader, Name: "host"}:
			variables++
		default:
			return false
		}
	}
	return err == nil && variables <= maxRewriteVariables && isPrintable(string(template))
}
