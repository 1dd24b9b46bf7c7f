package translate

import (
	"cmp"

	"fairlead.dev/fairlead/internal/lb"
)

func (c *ruleConverter) convertMirrors() error {
	const allRequests = 1_000_000
	for _, in := range c.in.Mirrors {
		backend := c.backend(".mirrors", in.Backend)
		if backend != (lb.BackendID{}) {
			c.out.Mirrors = append(c.out.Mirrors, lb.Share{Backend: backend, Weight: int(cmp.Or(in.PerMillion, allRequests))})
		}
	}
	return nil
}
