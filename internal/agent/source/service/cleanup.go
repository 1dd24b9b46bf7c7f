package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Cleanup removes the agent's finalizers, annotations, condition and addresses from all Services,
// and returns the number of Services changed. It does not contact the hub, and is safe to retry.
//
// Cloud controllers also use status.loadBalancer and the standard load balancer finalizer, so
// Cleanup removes those only from Services that have the agent's annotation or a Fairlead class. If
// f.Unclassed is set, it also removes them from terminating Services that have no class.
func Cleanup(ctx context.Context, tenant client.Client, f serviceclaim.Filter, log *slog.Logger) (cleaned int, err error) {
	list := &v1.ServiceList{}
	if err := tenant.List(ctx, list); err != nil {
		return 0, fmt.Errorf("listing Services: %w", err)
	}
	var errs []error
	for i := range list.Items {
		s := &list.Items[i]
		finalizer := finalizerToRemove(s, f)
		if !serviceclaim.HasOwnerAnnotation(s) && !serviceclaim.HasCondition(s) && !slices.Contains(s.Finalizers, finalizer) {
			continue
		}
		if err := cleanupService(ctx, tenant, s, finalizer); err != nil {
			errs = append(errs, fmt.Errorf("cleaning up Service %s: %w", Key(s), err))
			continue
		}
		cleaned++
		log.Info("cleaned up Service", "service", Key(s))
	}
	return cleaned, errors.Join(errs...)
}

// finalizerToRemove returns the finalizer to remove from s, or "". The standard Kubernetes load
// balancer finalizer may have been added by a cloud controller, so it is removed only if s has
// Fairlead's owner annotation, has a loadBalancerClass, or is being deleted.
func finalizerToRemove(s *v1.Service, f serviceclaim.Filter) string {
	finalizer := f.OwnedFinalizer(s)
	if finalizer == serviceclaim.Finalizer && !serviceclaim.HasOwnerAnnotation(s) && s.Spec.LoadBalancerClass == nil && s.DeletionTimestamp == nil {
		return ""
	}
	return finalizer
}

// cleanupService removes the agent's status and metadata from s. It clears the status first,
// because removing the finalizer may delete the Service. If the agent has no finalizer on s, it
// clears the metadata first. Otherwise a retry could find the agent's annotation without its
// status, and mistake another controller's finalizer for the agent's.
func cleanupService(ctx context.Context, tenant client.Client, s *v1.Service, finalizer string) error {
	status, err := rawPatch(clearStatusPatch(s, finalizer, foreignIngress(s)))
	if err != nil {
		return err
	}
	release, err := rawPatch(releasePatch(s, finalizer))
	if err != nil {
		return err
	}
	writes := []func() error{
		func() error {
			return tenant.Status().Patch(ctx, s.DeepCopy(), status, client.FieldOwner(syncer.FieldManager))
		},
		func() error { return tenant.Patch(ctx, s.DeepCopy(), release, client.FieldOwner(syncer.FieldManager)) },
	}
	if finalizer == "" {
		slices.Reverse(writes)
	}
	for _, write := range writes {
		if err := write(); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}
