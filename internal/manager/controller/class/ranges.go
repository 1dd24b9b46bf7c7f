package class

import (
	"context"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// addressRanges returns the value of status.addressRanges: the ranges that contain every address that the
// class's proxies serve. Proxies of other pools refuse these ranges as targets. The result includes
// AddressPools that the class no longer lists, but from which its proxies still serve addresses.
//
// It returns nil if fixed ranges cannot describe all of those addresses. The other proxies then watch the
// Address objects instead.
func (r *Reconciler) addressRanges(ctx context.Context, class *v1alpha1.LoadBalancerClass) ([]string, error) {
	if class.Spec.Proxy == nil {
		return nil, nil
	}

	ranges := sets.New[string]()
	for _, name := range slices.Concat(class.Spec.AddressPools, r.Allocator.PoolsServedBy(class.Spec.Proxy.Pool)) {
		pool := &v1alpha1.AddressPool{}
		if err := r.Client.Get(ctx, client.ObjectKey{Name: name}, pool); err != nil {
			return nil, client.IgnoreNotFound(err)
		}

		// Other hosts can have the addresses of a pool with takeOverOnly, so they remain valid targets.
		hasOwnRanges := len(pool.Spec.Ranges) > 0 && !pool.Spec.TakeOverOnly
		// Other proxy pools need the Addresses to refuse the public addresses as targets.
		hasPublicAddresses := len(pool.Spec.NAT) > 0 || pool.Spec.ExternalLoadBalancer != nil
		if !hasOwnRanges || hasPublicAddresses || r.Allocator.CountsOf(name).OutOfRange > 0 {
			return nil, nil
		}
		ranges.Insert(pool.Spec.Ranges...)
	}

	if len(ranges) == 0 || len(ranges) > v1alpha1.MaxClassAddressRanges {
		return nil, nil
	}
	return sets.List(ranges), nil
}
