// Package leftovers removes what an agent has left in a tenant cluster: its finalizers, its status and its own
// Services. Its functions do not contact the hub, and are safe to retry.
package leftovers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const fieldOwner = client.FieldOwner(v1alpha1.AgentFieldManager)

// RemoveFromServices removes the agent's finalizers, annotations, condition and addresses from all Services,
// and returns the number of Services changed.
//
// Cloud controllers also use status.loadBalancer and the standard load balancer finalizer, so
// RemoveFromServices removes those only from Services that have the agent's annotation or a Fairlead class. If
// f.Unclassed is set, it also removes them from terminating Services that have no class.
func RemoveFromServices(ctx context.Context, tenant client.Client, f serviceclaim.Filter, log *slog.Logger) (cleaned int, err error) {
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
			errs = append(errs, fmt.Errorf("cleaning up Service %s: %w", client.ObjectKeyFromObject(s), err))
			continue
		}
		cleaned++
		log.Info("cleaned up Service", "service", client.ObjectKeyFromObject(s))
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
	clearStatus := func() error {
		patch, err := strategicPatch(serviceclaim.ClearStatusPatch(s, finalizer, serviceclaim.ForeignIngress(s)))
		if err != nil {
			return err
		}
		return client.IgnoreNotFound(tenant.Status().Patch(ctx, s.DeepCopy(), patch, fieldOwner))
	}
	release := func() error {
		patch, err := strategicPatch(serviceclaim.ReleasePatch(s, finalizer))
		if err != nil {
			return err
		}
		return client.IgnoreNotFound(tenant.Patch(ctx, s.DeepCopy(), patch, fieldOwner))
	}

	first, second := clearStatus, release
	if finalizer == "" {
		first, second = release, clearStatus
	}
	if err := first(); err != nil {
		return err
	}
	return second()
}

func strategicPatch(patch map[string]any) (client.Patch, error) {
	encoded, err := json.Marshal(patch)
	return client.RawPatch(types.StrategicMergePatchType, encoded), err
}

// RemoveProbeService deletes the Service with which proxies test direct forwarding, if it exists.
func RemoveProbeService(ctx context.Context, tenant client.Client) error {
	probe := &v1.Service{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DirectProbeService}
	if err := client.IgnoreNotFound(tenant.Delete(ctx, probe)); err != nil {
		return fmt.Errorf("deleting Service %s: %w", client.ObjectKeyFromObject(probe), err)
	}
	return nil
}
