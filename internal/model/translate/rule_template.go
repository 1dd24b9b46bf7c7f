package translate

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxVariables bounds the work for the templates of one message. checkGrowth bounds their results.
const maxVariables = 16

// ErrGrowth is the cause for a rule that exceeds budget.MaxGrowthBytes.
var ErrGrowth = errors.New("the rule adds too much to a request and its response")

func (c *ruleConverter) checkGrowth() error {
	if growth := budget.Growth(c.out); growth > budget.MaxGrowthBytes {
		return fmt.Errorf("%w: up to %d KiB, but the limit is %d KiB; "+
			"copy request headers and the URL less often, or remove mirrors", ErrGrowth, (growth+1023)>>10, budget.MaxGrowthBytes>>10)
	}
	return nil
}

// checkMessageTemplates validates the templates, such as "${host}", in a rule's header changes or in the
// location of its fixed response. It refuses the variables that are not available there, and limits their
// number to bound the work for each request.
func checkMessageTemplates(templates ...lb.Template) error {
	variables := 0
	for _, template := range templates {
		parts, err := template.Parts()
		if err != nil {
			return err
		}
		for _, part := range parts {
			if part.Escaped || part.Variable == lb.VariableCookie || part.Variable == lb.VariableParam {
				return fmt.Errorf("%q uses a cookie, a query parameter or escaping, which headers and redirects cannot; remove that variable",
					template)
			}
			if part.Variable != "" {
				variables++
			}
		}
	}
	if variables > maxVariables {
		return fmt.Errorf("the headers have more than %d variables; remove some", maxVariables)
	}
	return nil
}
