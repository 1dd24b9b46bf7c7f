package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// convertRedirects converts the redirect to HTTPS and the rule's explicit redirect. Paths for ACME challenges are
// never redirected to HTTPS, because the host may not have a certificate yet.
func (c *ruleConverter) convertRedirects() error {
	isChallenge := c.in.Path != nil && strings.HasPrefix(c.in.Path.Value, lb.ACMEChallengePath)
	c.out.RedirectToHTTPS = c.in.RedirectToHTTPS && !isChallenge

	in := c.in.Redirect
	if in == nil {
		return nil
	}
	if c.in.Backend != "" || len(c.in.Split) > 0 || len(c.in.Mirrors) > 0 {
		return errConflictingDestinations
	}
	status := int(cmp.Or(in.StatusCode, 302))
	if !slices.Contains([]int{301, 302, 303, 307, 308}, status) {
		return fmt.Errorf("status %d is not a redirect; use 301, 302, 303, 307 or 308", status)
	}
	c.out.Redirect = &lb.Redirect{Scheme: in.Scheme, Port: uint16(in.Port), Status: status}
	return nil
}
