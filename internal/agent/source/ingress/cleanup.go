package ingress

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Cleanup removes the agent's finalizer and addresses from all Ingresses, and deletes the companion
// Services. It does not contact the hub, and is safe to retry.
func Cleanup(ctx context.Context, tenant client.Client, log *slog.Logger) error {
	ingresses, listErr := syncer.List[*networkingv1.Ingress](ctx, tenant, &networkingv1.IngressList{})
	if apierrors.IsForbidden(listErr) {
		// The permissions for Ingresses are optional.
		log.Info("skipping Ingresses because listing them is forbidden")
		return nil
	}

	// Continue after an error, to clean up as much as possible.
	companionErr := deleteCompanions(ctx, tenant)
	errs := []error{listErr, companionErr}
	for key, ing := range ingresses {
		if !hasFinalizer(ing) {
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
	labeled, err := syncer.List[*v1.Service](ctx, tenant, &v1.ServiceList{}, client.HasLabels{routing.LabelBackend})
	if err != nil {
		return err
	}

	var errs []error
	for _, svc := range labeled {
		if len(svc.OwnerReferences) == 0 {
			continue // The agent did not create it.
		}
		err := tenant.Delete(ctx, svc)
		errs = append(errs, client.IgnoreNotFound(err))
	}
	return errors.Join(errs...)
}

// cleanUpIngress removes the finalizer last, so that a retry finds the Ingress again.
func cleanUpIngress(ctx context.Context, tenant client.Client, ing *networkingv1.Ingress) error {
	if ShowsOwnAddresses(ing) {
		if _, err := patchAddresses(ctx, tenant, ing, nil); err != nil {
			return err
		}
	}
	_, err := patchFinalizer(ctx, tenant, ing, removeFinalizer)
	return err
}
