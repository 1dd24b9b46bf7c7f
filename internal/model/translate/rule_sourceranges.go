package translate

import (
	"fmt"
	"net/netip"
	"slices"
)

// convertSourceRanges converts the rule's allow list of client addresses. Sorting lets package lb compare the lists
// of two rules quickly.
func (c *ruleConverter) convertSourceRanges() error {
	for _, text := range c.in.SourceRanges {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return fmt.Errorf("source range %q is not a CIDR; correct it", text)
		}
		c.out.Sources = append(c.out.Sources, prefix.Masked())
	}
	slices.SortFunc(c.out.Sources, netip.Prefix.Compare)
	return nil
}
