package kube

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ProxyPoolsInUse returns a function that reports whether a LoadBalancerClass uses a proxy pool. A
// hub without classes may be a replacement that is not configured yet, so there every pool counts.
// If tenant is not nil, only the classes that it may use count.
func ProxyPoolsInUse(ctx context.Context, c client.Reader, tenant *v1alpha1.Tenant) (func(pool string) bool, error) {
	list := &v1alpha1.LoadBalancerClassList{}
	if err := c.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	classes := tenancy.ClassesByPool(tenancy.Items(list.Items))
	return func(pool string) bool {
		return len(list.Items) == 0 || classes.Allows(tenant, pool)
	}, nil
}
