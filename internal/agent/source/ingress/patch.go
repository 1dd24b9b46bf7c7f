package ingress

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// publish writes addresses to the status of ing, unless it has them. It can replace the addresses of
// another controller, but does not erase them.
func (r *adapter) publish(ctx context.Context, ing *networkingv1.Ingress, addresses []string) error {
	if slices.Equal(ingresspatch.ShownAddresses(ing), addresses) {
		return nil
	}
	if len(addresses) == 0 {
		// The cache has no field managers.
		live, err := syncer.Get[*networkingv1.Ingress](ctx, r.TenantLive, client.ObjectKeyFromObject(ing))
		if err != nil || live == nil || !ingresspatch.ShowsOwnAddresses(live) {
			return err
		}
	}
	return r.recordPatch(ingresspatch.PatchAddresses(ctx, r.Tenant, ing, addresses))
}

// recordPatch takes the result of patching an Ingress, and makes the next reconcile wait until the
// cache shows it. A deleted Ingress is not an error.
func (r *adapter) recordPatch(patched *networkingv1.Ingress, err error) error {
	key := client.ObjectKeyFromObject(patched)
	r.Metrics.RecordWrite(syncer.Tenant, "ingress", err)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("patching Ingress %s: %w", key, err)
	}

	r.patches.Expect(key, struct{}{}, patched.ResourceVersion)
	return nil
}
