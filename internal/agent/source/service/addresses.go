package service

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/conditions"
)

// lostAddress reports whether ip, which the Service of l shows, leads or may soon lead to another Service. l
// may be nil. The agent normally keeps a published address while l has no working replacement, but must
// withdraw such a one.
func lostAddress(l *clusterv1.LoadBalancer, ip string) bool {
	if l == nil || slices.ContainsFunc(l.Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool { return a.Value == ip }) {
		return false
	}

	programmed := conditions.Current(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	settled := programmed != nil && !clusterv1.IsTransient(programmed.Reason) && programmed.Reason != clusterv1.ReasonDeleting
	if settled && len(l.Status.Addresses) > 0 {
		return true // The LoadBalancer moved, but its new address is not served.
	}

	c := conditions.Current(l.Status.Conditions, clusterv1.ConditionAddressAllocated, l.Generation)
	return c != nil && c.Reason == clusterv1.ReasonAddressLost
}
