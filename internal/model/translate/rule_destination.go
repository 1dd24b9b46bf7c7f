package translate

import (
	"errors"

	"fairlead.dev/fairlead/internal/model/lb"
)

var errConflictingDestinations = errors.New(
	"the rule has conflicting destinations; set only one of backend, split, redirect and response, and mirrors only with a backend")

// convertDestination sets where the rule forwards requests: to one backend, or to a weighted split of several.
func (c *ruleConverter) convertDestination() error {
	c.out.GRPCWeb = c.in.GRPCWeb
	if c.in.Backend != "" && len(c.in.Split) > 0 {
		return errConflictingDestinations
	}
	c.out.Backend = c.backend(".backend", c.in.Backend)
	for _, in := range c.in.Split {
		headers, err := shareHeaders(&in)
		if err != nil {
			return err
		}
		c.out.Split = append(c.out.Split, lb.Share{
			Backend:  c.backend(".split", in.Backend),
			Weight:   int(in.Weight),
			Priority: int(in.Priority),
			Headers:  headers,
		})
	}
	return nil
}
