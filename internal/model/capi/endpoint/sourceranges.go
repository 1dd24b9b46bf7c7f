package endpoint

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// ParseSourceRanges converts CIDRs and IP addresses to the form of a LoadBalancer's spec.sourceRanges: masked
// CIDRs, sorted as text and without duplicates. It ignores white space around an entry. It returns an error for
// an invalid entry, and for more entries than that field can hold.
func ParseSourceRanges(entries []string) ([]string, error) {
	var ranges []string
	for _, entry := range entries {
		prefix, ok := parseRange(strings.TrimSpace(entry))
		if !ok {
			return nil, fmt.Errorf("%.60q is not a CIDR or an IP address", entry)
		}
		ranges = append(ranges, prefix.String())
	}

	slices.Sort(ranges)
	ranges = slices.Compact(ranges)
	if len(ranges) > clusterv1.MaxSourceRanges {
		return nil, fmt.Errorf("there are more than %d source ranges", clusterv1.MaxSourceRanges)
	}
	return ranges, nil
}

func parseRange(text string) (_ netip.Prefix, ok bool) {
	if address, err := netip.ParseAddr(text); err == nil {
		text = fmt.Sprintf("%s/%d", text, address.BitLen())
	}
	prefix, err := netip.ParsePrefix(text)
	return prefix.Masked(), err == nil && !prefix.Addr().Is4In6()
}

// AllowList returns the clients that i allows on the load balancer of its own provider, and the field that
// lists them. Fairlead's load balancer replaces that one, so it must not admit everyone. i may be nil.
func (i *InfraCluster) AllowList() (entries []string, field string) {
	if i == nil {
		return nil, ""
	}
	for _, field := range InfraRuleFor(i.Group, i.Kind).AllowLists {
		list, _ := i.valueOf(field).([]any)
		for _, entry := range list {
			entries = append(entries, fmt.Sprint(entry))
		}
		if len(entries) > 0 {
			return entries, field
		}
	}
	return nil, ""
}
