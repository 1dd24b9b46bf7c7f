package kube

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// FindLoadBalancerOrRoute returns one LoadBalancer or Route in a cache that matches filter, or nil if there is
// none. The caller must not modify it. The manager uses it to tell whether a class or a Tenant is still in use.
//
// The cache collects all matches before it applies a limit, so the cost grows with their number.
func FindLoadBalancerOrRoute(ctx context.Context, cache client.Reader, filter client.ListOption) (client.Object, error) {
	balancers := &clusterv1.LoadBalancerList{}
	if err := cache.List(ctx, balancers, filter, client.Limit(1), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing LoadBalancers: %w", err)
	}
	if len(balancers.Items) > 0 {
		return &balancers.Items[0], nil
	}

	routes := &v1alpha1.RouteList{}
	if err := cache.List(ctx, routes, filter, client.Limit(1), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Routes: %w", err)
	}
	if len(routes.Items) > 0 {
		return &routes.Items[0], nil
	}
	return nil, nil
}
