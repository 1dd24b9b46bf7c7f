package translate

import (
	"cmp"
	"fmt"
	"regexp"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxMirrors bounds the number of requests that one request causes.
const maxMirrors = 4

var mirrorHostnamePattern = regexp.MustCompile(`^[a-z0-9.-]{1,253}(:\d{1,5})?$`)

// convertMirrors converts the backends that receive copies of the rule's requests. A mirror's Weight is the number
// of requests per million that it gets. Unavailable backends are skipped.
func (c *ruleConverter) convertMirrors() error {
	if len(c.in.Mirrors) > maxMirrors {
		return fmt.Errorf("the rule has more than %d mirrors; remove some", maxMirrors)
	}
	if c.in.MirrorHostname != "" && !mirrorHostnamePattern.MatchString(c.in.MirrorHostname) {
		return fmt.Errorf("the mirror's hostname %q is invalid; use a DNS name in lower case, and an optional port", c.in.MirrorHostname)
	}
	c.out.MirrorHostname = c.in.MirrorHostname

	const allRequests = 1_000_000
	for _, in := range c.in.Mirrors {
		backend := c.backend(".mirrors", in.Backend)
		if backend != (lb.BackendID{}) {
			c.out.Mirrors = append(c.out.Mirrors, lb.Share{Backend: backend, Weight: int(cmp.Or(in.PerMillion, allRequests))})
		}
	}
	return nil
}
