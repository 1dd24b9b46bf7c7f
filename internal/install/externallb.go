package install

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (h *Hub) externalLoadBalancers(ctx context.Context) ([]corev1.Service, error) {
	services := &corev1.ServiceList{}
	err := h.List(ctx, services, client.InNamespace(v1alpha1.SystemNamespace), client.HasLabels{v1alpha1.LabelExternalLoadBalancer})
	return services.Items, err
}

// deleteExternalLoadBalancers deletes the hub's remaining Services for cloud load balancers during an uninstall, and
// waits until they are gone, so that none keeps being billed.
func (h *Hub) deleteExternalLoadBalancers(ctx context.Context) error {
	services, err := h.externalLoadBalancers(ctx)
	if err != nil {
		return fmt.Errorf("listing the Services of external load balancers: %w", err)
	}
	for i := range services {
		if err := h.Delete(ctx, &services[i]); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting Service %s: %w", services[i].Name, err)
		}
	}
	return h.waitForExternalLoadBalancers(ctx, anyService)
}

// externalLoadBalancersOf returns the names of the hub's Services for the cloud load balancers in front of a
// Tenant's addresses. Leave reads them before it deletes the Tenant, to wait for their deletion afterward. t may be
// nil.
func (h *Hub) externalLoadBalancersOf(ctx context.Context, t *v1alpha1.Tenant) (sets.Set[string], error) {
	names := sets.New[string]()
	if t == nil {
		return names, nil
	}

	// Removing a Tenant requires no access to Addresses.
	addresses := &v1alpha1.AddressList{}
	if err := h.List(ctx, addresses); err != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("listing Addresses: %w", err)
	}
	isOfTenant := func(holder v1alpha1.Holder) bool { return holder.Namespace == t.NamespaceName() }
	for _, a := range addresses.Items {
		if a.Spec.External != nil && slices.ContainsFunc(a.Spec.Holders, isOfTenant) {
			names.Insert(a.Spec.External.ServiceName)
		}
	}
	return names, nil
}

func anyService(string) bool { return true }

// waitForExternalLoadBalancers waits until the cloud has removed its finalizers from the deleted Services that
// match. These are the hub's Services for cloud load balancers. An uninstall or a tenant's removal waits for
// them, so that none is left behind and keeps being billed.
func (h *Hub) waitForExternalLoadBalancers(ctx context.Context, matches func(name string) bool) error {
	return h.wait(ctx, "external load balancers to be deleted", func() error {
		services, err := h.externalLoadBalancers(ctx)
		if apierrors.IsForbidden(err) {
			return nil // Removing a Tenant requires no access to Services.
		}

		var names []string
		for _, s := range services {
			if s.DeletionTimestamp != nil && matches(s.Name) {
				names = append(names, s.Name)
			}
		}
		if len(names) == 0 {
			return err
		}
		return fmt.Errorf("these Services in the hub's namespace %s remain, and may be billed: %s; "+
			"check their Events, and do not remove their finalizers", v1alpha1.SystemNamespace, listNames(names))
	})
}
