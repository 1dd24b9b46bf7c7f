package kube

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// HasLoadBalancerOrRoute reports whether a cache has a LoadBalancer or a Route that matches filter. The
// manager uses it to tell whether a class or a Tenant is still in use.
func HasLoadBalancerOrRoute(ctx context.Context, cache client.Reader, filter client.ListOption) (bool, error) {
	balancers := &clusterv1.LoadBalancerList{}
	if err := cache.List(ctx, balancers, filter, client.Limit(1), client.UnsafeDisableDeepCopy); err != nil {
		return false, fmt.Errorf("listing LoadBalancers: %w", err)
	}
	if len(balancers.Items) > 0 {
		return true, nil
	}

	routes := &v1alpha1.RouteList{}
	if err := cache.List(ctx, routes, filter, client.Limit(1), client.UnsafeDisableDeepCopy); err != nil {
		return false, fmt.Errorf("listing Routes: %w", err)
	}
	return len(routes.Items) > 0, nil
}
