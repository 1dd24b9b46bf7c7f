package kube

import (
	"context"
	"fmt"
	"iter"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/policy"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TenantsAndClasses returns the arguments for policy.Delegate. The objects are shared with the cache.
func TenantsAndClasses(ctx context.Context, c client.Reader) (iter.Seq[*v1alpha1.Tenant], iter.Seq[*v1alpha1.LoadBalancerClass], error) {
	tenants := &v1alpha1.TenantList{}
	if err := c.List(ctx, tenants, client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing Tenants: %w", err)
	}

	classes := &v1alpha1.LoadBalancerClassList{}
	if err := c.List(ctx, classes, client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	return policy.Items(tenants.Items), policy.Items(classes.Items), nil
}
