package translate

import (
	"fmt"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxRewriteVariables bounds the text that a rewrite adds to each cookie.
const maxRewriteVariables = 2

// convertResponseRewrites relies on the CRD to validate the targets.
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
