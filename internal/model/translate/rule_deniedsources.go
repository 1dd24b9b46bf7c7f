package translate

import (
	"fmt"
	"net/netip"
	"slices"
)

// convertDeniedSourceRanges converts the rule's deny list of client addresses. An invalid entry is an error,
// which makes the rule refuse all requests, because skipping it would admit clients that should be denied.
func (c *ruleConverter) convertDeniedSourceRanges() error {
	for _, text := range c.in.DeniedSourceRanges {
		prefix, err := netip.ParsePrefix(text)
		if err != nil || prefix.Addr().Is4In6() {
			return fmt.Errorf("denied source range %q is not an IPv4 or IPv6 CIDR; correct it", text)
		}
		c.out.DeniedSources = append(c.out.DeniedSources, prefix.Masked())
	}
	slices.SortFunc(c.out.DeniedSources, netip.Prefix.Compare)
	return nil
}
