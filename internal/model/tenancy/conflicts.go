package tenancy

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A range with at most this prefix length is broader than a cluster needs.
const (
	broadIPv4Bits = 8
	broadIPv6Bits = 32
)

// HubNetworks holds the networks of the hub's cluster.
type HubNetworks struct {
	Services, Pods []netip.Prefix
}

// IsBroad reports whether a range is broader than a cluster needs.
func IsBroad(p netip.Prefix) bool {
	if p.Addr().Is4() {
		return p.Bits() <= broadIPv4Bits
	}
	return p.Bits() <= broadIPv6Bits
}

// Covers reports whether outer contains all of inner.
func Covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// RangeConflict says why it is unsafe to let Tenant t use the range p for targets, for example because p is in
// the hub's Service network. Join withholds such a range from spec.targetCIDRs, and the check command reports
// it. The result is a phrase that follows the range. It is "" for a range that merely contains protected
// addresses, because proxies exclude those.
func RangeConflict(t *v1alpha1.Tenant, p netip.Prefix, tenants []*v1alpha1.Tenant, hub HubNetworks) string {
	if lb.IsSensitive(p.Addr()) {
		return "has loopback, link-local or cloud metadata addresses"
	}

	for _, network := range hub.Services {
		if Covers(network, p) {
			return fmt.Sprintf("is in the hub's Service network %s", network)
		}
	}
	for _, network := range hub.Pods {
		if Covers(network, p) && !t.Spec.AllowHubNodes {
			return fmt.Sprintf("is in the hub's Pod network %s", network)
		}
	}

	for _, other := range tenants {
		if other.Name == t.Name || ShareTargets(t, other) {
			continue
		}
		for _, network := range TargetRanges(other) {
			// By default, the hub's own Tenant has whatever the others leave. Equal ranges share a node subnet.
			isRemainder := other.Spec.AllowHubNodes && network.Bits() == 0
			if Covers(network, p) && network != p && !isRemainder {
				return fmt.Sprintf("is inside the range %s of Tenant %s", network, other.Name)
			}
		}
	}
	return ""
}
