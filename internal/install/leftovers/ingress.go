package leftovers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// RemoveFromIngresses removes the agent's finalizer and addresses from all Ingresses, and deletes the companion
// Services.
func RemoveFromIngresses(ctx context.Context, tenant client.Client, log *slog.Logger) error {
	var ingresses networkingv1.IngressList
	listErr := tenant.List(ctx, &ingresses)
	if apierrors.IsForbidden(listErr) {
		// The permissions for Ingresses are optional.
		log.Info("skipping Ingresses because listing them is forbidden")
		return nil
	}

	// Continue after an error, to clean up as much as possible.
	companionErr := deleteCompanions(ctx, tenant)
	errs := []error{listErr, companionErr}
	for i := range ingresses.Items {
		ing := &ingresses.Items[i]
		key := client.ObjectKeyFromObject(ing)
		if !ingresspatch.HasFinalizer(ing) {
			continue
		}
		err := cleanUpIngress(ctx, tenant, ing)
		if client.IgnoreNotFound(err) != nil {
			errs = append(errs, fmt.Errorf("cleaning up Ingress %s: %w", key, err))
			continue
		}
		log.Info("cleaned up Ingress", "ingress", key)
	}
	return errors.Join(errs...)
}

// deleteCompanions deletes the extra NodePort Services (companions) that the agent created so that proxies can reach
// backends without a node port.
func deleteCompanions(ctx context.Context, tenant client.Client) error {
	var labeled v1.ServiceList
	if err := tenant.List(ctx, &labeled, client.HasLabels{v1alpha1.LabelCompanionOf}); err != nil {
		return fmt.Errorf("listing Services: %w", err)
	}

	var errs []error
	for _, svc := range labeled.Items {
		if len(svc.OwnerReferences) == 0 {
			continue // The agent did not create it.
		}
		err := tenant.Delete(ctx, &svc)
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}

// cleanUpIngress removes the finalizer last, so that a retry finds the Ingress again.
func cleanUpIngress(ctx context.Context, tenant client.Client, ing *networkingv1.Ingress) error {
	if ingresspatch.ShowsOwnAddresses(ing) {
		if _, err := ingresspatch.PatchAddresses(ctx, tenant, ing, nil); err != nil {
			return err
		}
	}
	_, err := ingresspatch.PatchFinalizer(ctx, tenant, ing, ingresspatch.RemoveFinalizer)
	return err
}
