package fleet

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// LiftQuota raises the object counts in a Tenant's quota above what any benchmark creates.
func (f *Fleet) LiftQuota(ctx context.Context, name string) error {
	const patch = `{"spec": {"quota": {
		"loadBalancers": 100000, "addresses": 100000, "ports": 500000, "targets": 500000, "routes": 100000}}}`
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if err := f.Hub.API.Patch(ctx, tenant, client.RawPatch(types.MergePatchType, []byte(patch))); err != nil {
		return fmt.Errorf("raising the quota of Tenant %s: %w", name, err)
	}
	return nil
}
