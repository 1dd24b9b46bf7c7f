package addresspool

import (
	"cmp"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
)

// ipamFamilies returns the IP families that a pool gets from an IPAM provider, IPv4 first.
func ipamFamilies(source *v1alpha1.IPAMSource) []ipam.Family {
	if source == nil {
		return nil
	}

	var out []ipam.Family
	if source.IPv4PoolRef != nil {
		out = append(out, ipam.IPv4)
	}
	if source.IPv6PoolRef != nil {
		out = append(out, ipam.IPv6)
	}
	return out
}

// claimProblem returns the most severe problem of a pool's IPAddressClaims. Its reason is empty if
// there is none.
func claimProblem(s ipam.SupplyStatus) diagnostic.Problem {
	return cmp.Or(s.Unprotected, s.IPv4, s.IPv6)
}

// claimsRemainMessage explains why a pool without allocations cannot be deleted yet.
func claimsRemainMessage(s ipam.SupplyStatus) string {
	const message = "Deletion is blocked until the manager has deleted the pool's IPAddressClaims. "
	return message + cmp.Or(s.Unavailable.Message, "If that takes more than a few seconds, see the Degraded condition.")
}
