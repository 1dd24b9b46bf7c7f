package service

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// classifyError converts an Invalid or Forbidden error to a reason and message for the
// LoadBalancer's status. It returns other errors so that they are retried.
func classifyError(err error, action string, o client.Object) (*blocker, error) {
	if apierrors.IsInvalid(err) || apierrors.IsForbidden(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		if apierrors.IsForbidden(err) {
			err = fmt.Errorf("%w; if a permission is missing, ask the hub administrator to %s", err, diagnostic.GrantPermissions("service-backend"))
		}
		return &blocker{reason: clusterv1.ReasonServiceRejected, requeueAfter: retryInterval, message: fmt.Sprintf("%s %s/%s: the hub's API server rejected the request: %v", action, o.GetNamespace(), o.GetName(), err)}, nil
	}
	return nil, fmt.Errorf("%s %s/%s: %w", action, o.GetNamespace(), o.GetName(), err)
}

// slicesOf returns the EndpointSlices that Fairlead manages for a Service, by name.
func (s *Backend) slicesOf(ctx context.Context, svc *corev1.Service) (map[string]*discoveryv1.EndpointSlice, error) {
	list := &discoveryv1.EndpointSliceList{}
	if err := s.Client.List(ctx, list, client.InNamespace(svc.Namespace), client.MatchingFields{SlicesByService: svc.Name}); err != nil {
		return nil, fmt.Errorf("listing the EndpointSlices of Service %s/%s: %w", svc.Namespace, svc.Name, err)
	}
	out := map[string]*discoveryv1.EndpointSlice{}
	for i := range list.Items {
		if o := &list.Items[i]; o.Labels[discoveryv1.LabelManagedBy] == managedBy {
			out[o.Name] = o
		}
	}
	return out, nil
}

// prune deletes the Service's EndpointSlices, except those in keep.
func (s *Backend) prune(ctx context.Context, svc *corev1.Service, keep []*discoveryv1.EndpointSlice) error {
	have, err := s.slicesOf(ctx, svc)
	if err != nil {
		return err
	}
	for _, k := range keep {
		delete(have, k.Name)
	}
	for _, o := range have {
		if err := s.remove(ctx, "EndpointSlice", o); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes o with a UID precondition and ignores NotFound errors.
func (s *Backend) remove(ctx context.Context, kind string, o client.Object) error {
	uid := o.GetUID()
	if err := s.Client.Delete(ctx, o, client.Preconditions{UID: &uid}); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting %s %s/%s: %w", kind, o.GetNamespace(), o.GetName(), err)
	}
	return nil
}

// syncSlices creates, updates and deletes the Service's EndpointSlices to match the desired ones.
func (s *Backend) syncSlices(ctx context.Context, svc *corev1.Service, desired []*discoveryv1.EndpointSlice) (*blocker, error) {
	have, err := s.slicesOf(ctx, svc)
	if err != nil {
		return nil, err
	}
	for _, want := range desired {
		old, ok := have[want.Name]
		if !ok {
			if err := s.Client.Create(ctx, want, client.FieldOwner(kube.FieldManager)); err != nil {
				if apierrors.IsAlreadyExists(err) { // The cache is stale.
					return nil, apierrors.NewConflict(discoveryv1.Resource("endpointslices"), want.Name, err)
				}
				return classifyError(err, "creating EndpointSlice", want)
			}
			continue
		}
		next := old.DeepCopy()
		next.Labels, next.OwnerReferences, next.Endpoints, next.Ports = want.Labels, want.OwnerReferences, want.Endpoints, want.Ports
		if equality.Semantic.DeepEqual(old, next) {
			continue
		}
		if err := s.Client.Update(ctx, next, client.FieldOwner(kube.FieldManager)); err != nil {
			return classifyError(err, "updating EndpointSlice", next)
		}
	}
	return nil, s.prune(ctx, svc, desired)
}
