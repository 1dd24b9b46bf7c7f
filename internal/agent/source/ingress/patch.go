package ingress

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const fieldOwner = client.FieldOwner(syncer.FieldManager)

// finalizerOperation is a key of a strategic merge patch. It changes one finalizer without conflicting
// with other writers.
type finalizerOperation string

const (
	addFinalizer    finalizerOperation = "finalizers"
	removeFinalizer finalizerOperation = "$deleteFromPrimitiveList/finalizers"
)

func hasFinalizer(ing *networkingv1.Ingress) bool { return slices.Contains(ing.Finalizers, Finalizer) }

// shownAddresses returns the IP addresses and hostnames in the status of ing.
func shownAddresses(ing *networkingv1.Ingress) []string {
	var addresses []string
	for _, address := range ing.Status.LoadBalancer.Ingress {
		addresses = append(addresses, address.IP+address.Hostname) // The agent sets only one of the two.
	}
	return addresses
}

// ShowsOwnAddresses reports whether ing has addresses that no other controller wrote. ing must include its
// managed fields. The agent checks this before it clears the status, so that it does not erase the addresses of
// another ingress controller.
func ShowsOwnAddresses(ing *networkingv1.Ingress) bool {
	for _, entry := range ing.ManagedFields {
		if entry.Manager == syncer.FieldManager || entry.Subresource != "status" || entry.FieldsV1 == nil {
			continue
		}
		if bytes.Contains(entry.FieldsV1.GetRawBytes(), []byte(`"f:ingress"`)) {
			return false
		}
	}
	return len(shownAddresses(ing)) > 0
}

// publish writes addresses to the status of ing, unless it has them. It can replace the addresses of
// another controller, but does not erase them.
func (r *adapter) publish(ctx context.Context, ing *networkingv1.Ingress, addresses []string) error {
	if slices.Equal(shownAddresses(ing), addresses) {
		return nil
	}
	if len(addresses) == 0 {
		// The cache has no field managers.
		live, err := syncer.Get[*networkingv1.Ingress](ctx, r.TenantLive, client.ObjectKeyFromObject(ing))
		if err != nil || live == nil || !ShowsOwnAddresses(live) {
			return err
		}
	}
	return r.recordPatch(patchAddresses(ctx, r.Tenant, ing, addresses))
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

// patchAddresses replaces the addresses in the status of an Ingress, or clears them if there are none, and
// returns the patched copy. The UID in the patch protects an Ingress that was recreated with the same name.
func patchAddresses(ctx context.Context, c client.Client, ing *networkingv1.Ingress, addresses []string) (*networkingv1.Ingress, error) {
	var shown []networkingv1.IngressLoadBalancerIngress
	for _, address := range addresses {
		if _, err := netip.ParseAddr(address); err == nil {
			shown = append(shown, networkingv1.IngressLoadBalancerIngress{IP: address})
		} else {
			shown = append(shown, networkingv1.IngressLoadBalancerIngress{Hostname: address})
		}
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": ing.UID},
		"status":   map[string]any{"loadBalancer": map[string]any{"ingress": shown}},
	})
	if err != nil {
		return ing, err
	}

	patched := ing.DeepCopy()
	err = c.Status().Patch(ctx, patched, client.RawPatch(types.MergePatchType, patch), fieldOwner)
	return patched, err
}

// patchFinalizer returns a patched copy of ing. The UID in the patch protects a recreated Ingress.
func patchFinalizer(ctx context.Context, c client.Client, ing *networkingv1.Ingress, op finalizerOperation) (*networkingv1.Ingress, error) {
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,%q:[%q]}}`, ing.UID, op, Finalizer)

	patched := ing.DeepCopy()
	err := c.Patch(ctx, patched, client.RawPatch(types.StrategicMergePatchType, patch), fieldOwner)
	return patched, err
}
