package translate

import (
	"cmp"
	"fmt"

	"fairlead.dev/fairlead/internal/lb"
)

// maxMirrors bounds the number of requests that one request causes.
const maxMirrors = 4

func (c *ruleConverter) convertMirrors() error {
	if len(c.in.Mirrors) > maxMirrors {
		return fmt.Errorf("the rule has more than %d mirrors; remove some", maxMirrors)
	}

	const allRequests = 1_000_000
	for _, in := range c.in.Mirrors {
		backend := c.backend(".mirrors", in.Backend)
		if backend != (lb.BackendID{}) {
			c.out.Mirrors = append(c.out.Mirrors, lb.Share{Backend: backend, Weight: int(cmp.Or(in.PerMillion, allRequests))})
		}
	}
	return nil
}
