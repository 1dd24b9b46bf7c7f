package translate

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// convertResponse converts a fixed response, which the proxy sends itself instead of forwarding the request.
func (c *ruleConverter) convertResponse() error {
	in := c.in.Response
	if in == nil {
		return nil
	}
	if c.in.Backend != "" || len(c.in.Split) > 0 || len(c.in.Mirrors) > 0 || c.in.Redirect != nil {
		return errConflictingDestinations
	}

	location := lb.Template(in.Location)
	if !isPrintable(string(location)) || strings.Contains(string(location), "${port}") {
		return fmt.Errorf("the location %q has the variable for the port, or a character that is not ASCII; correct it", location)
	}
	if err := checkMessageTemplates(location); err != nil {
		return err
	}
	c.out.Response = &lb.Response{Status: int(in.StatusCode), Location: location, Body: in.Body}
	return nil
}
