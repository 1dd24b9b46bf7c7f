// Package ingresspatch reads and writes what an agent adds to an Ingress: its finalizer and its addresses.
package ingresspatch

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Finalizer blocks the deletion of an Ingress until its Route is deleted.
const Finalizer = "fairlead.dev/ingress"

const fieldOwner = client.FieldOwner(v1alpha1.AgentFieldManager)

// FinalizerOperation is a key of a strategic merge patch. It changes one finalizer without conflicting
// with other writers.
type FinalizerOperation string

const (
	AddFinalizer    FinalizerOperation = "finalizers"
	RemoveFinalizer FinalizerOperation = "$deleteFromPrimitiveList/finalizers"
)

// HasFinalizer reports whether the agent has claimed ing.
func HasFinalizer(ing *networkingv1.Ingress) bool { return slices.Contains(ing.Finalizers, Finalizer) }

// ShownAddresses returns the IP addresses and hostnames in the status of ing.
func ShownAddresses(ing *networkingv1.Ingress) []string {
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
		if entry.Manager == v1alpha1.AgentFieldManager || entry.Subresource != "status" || entry.FieldsV1 == nil {
			continue
		}
		if bytes.Contains(entry.FieldsV1.GetRawBytes(), []byte(`"f:ingress"`)) {
			return false
		}
	}
	return len(ShownAddresses(ing)) > 0
}

// PatchAddresses replaces the addresses in the status of an Ingress, or clears them if there are none, and
// returns the patched copy. The UID in the patch protects an Ingress that was recreated with the same name.
func PatchAddresses(ctx context.Context, c client.Client, ing *networkingv1.Ingress, addresses []string) (*networkingv1.Ingress, error) {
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

// PatchFinalizer returns a patched copy of ing. The UID in the patch protects a recreated Ingress.
func PatchFinalizer(ctx context.Context, c client.Client, ing *networkingv1.Ingress, op FinalizerOperation) (*networkingv1.Ingress, error) {
	patch := fmt.Appendf(nil, `{"metadata":{"uid":%q,%q:[%q]}}`, ing.UID, op, Finalizer)

	patched := ing.DeepCopy()
	err := c.Patch(ctx, patched, client.RawPatch(types.StrategicMergePatchType, patch), fieldOwner)
	return patched, err
}
