// Package quota finds the targets that exceed a Tenant's spec.quota.targets, using the TargetGroups in the
// manager's cache. Its only function is [Admit].
package quota

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Admit lists the TargetGroups in a namespace and evaluates them against the Tenant's
// spec.quota.targets. Without a quota, it lists nothing and admits all targets. The returned groups
// are shared with the cache and must not be modified.
func Admit(ctx context.Context, c client.Reader, namespace string, tenant *v1alpha1.Tenant) ([]*v1alpha1.TargetGroup, translate.Admission, error) {
	if tenant == nil || tenant.Spec.Quota == nil || tenant.Spec.Quota.Targets == nil {
		return nil, translate.Admission{}, nil
	}
	list := &v1alpha1.TargetGroupList{}
	if err := c.List(ctx, list, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, translate.Admission{}, fmt.Errorf("listing the TargetGroups of Tenant %s: %w", tenant.Name, err)
	}
	groups := make([]*v1alpha1.TargetGroup, 0, len(list.Items))
	for i := range list.Items {
		groups = append(groups, &list.Items[i])
	}
	return groups, translate.Admit(groups, tenant), nil
}
