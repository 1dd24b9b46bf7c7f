package ingress

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/retry"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	fieldOwner = client.FieldOwner(syncer.FieldManager)
	// sliceManager is the managed-by label of the EndpointSlices that the agent copies.
	sliceManager = "agent.fairlead.dev"
)

// companionFor returns the NodePort Service for one port of s. Node ports are scarce, so all
// Ingresses that use the port share it. Its owner references list them.
func companionFor(s *v1.Service, port v1.ServicePort) *v1.Service {
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: hashed(s.Name+"-ingress", port.Port), Labels: map[string]string{LabelBackend: s.Name}},
		Spec: v1.ServiceSpec{
			Type: v1.ServiceTypeNodePort, Selector: s.Spec.Selector, PublishNotReadyAddresses: s.Spec.PublishNotReadyAddresses,
			IPFamilies: s.Spec.IPFamilies[:min(1, len(s.Spec.IPFamilies))],
			Ports:      []v1.ServicePort{{Name: port.Name, Protocol: port.Protocol, Port: port.Port, TargetPort: port.TargetPort}},
		},
	}
}

// mergeCompanion returns current, which may be nil, with the settings of want and ing as an owner.
func mergeCompanion(current, want *v1.Service, ing *networkingv1.Ingress) *v1.Service {
	next := want.DeepCopy()
	if current != nil {
		ports := next.Spec.Ports
		ports[0].NodePort = nodePort(current)
		next = current.DeepCopy()
		next.Spec.Type, next.Spec.Ports = want.Spec.Type, ports
		next.Spec.Selector, next.Spec.PublishNotReadyAddresses = want.Spec.Selector, want.Spec.PublishNotReadyAddresses
	}
	if !slices.ContainsFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == ing.UID }) {
		next.OwnerReferences = append(next.OwnerReferences, metav1.OwnerReference{APIVersion: networkingv1.SchemeGroupVersion.String(), Kind: kindIngress, Name: ing.Name, UID: ing.UID})
	}
	return next.DeepCopy() // The client decodes its response into the result, which must not share the cached selector.
}

func nodePort(s *v1.Service) int32 {
	if s == nil || len(s.Spec.Ports) == 0 {
		return 0
	}
	return s.Spec.Ports[0].NodePort
}

// applyCompanion creates or updates a companion and returns it. After an error, it returns the
// existing companion, or nil. endpoints belong to the original Service.
func (r *adapter) applyCompanion(ctx context.Context, want *v1.Service, ing *networkingv1.Ingress, endpoints []discoveryv1.EndpointSlice) (*v1.Service, error) {
	key := service.Key(want)
	unrelated := func(s *v1.Service) bool { return s != nil && s.Labels[LabelBackend] != want.Labels[LabelBackend] }
	s, err := syncer.Get[*v1.Service](ctx, r.Tenant, key)
	if err == nil && !equality.Semantic.DeepEqual(s, mergeCompanion(s, want, ing)) {
		defer r.lockCompanion(key)()
		err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
			live, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
			if err != nil {
				return err
			}
			s = live
			next := mergeCompanion(live, want, ing)
			if unrelated(live) || equality.Semantic.DeepEqual(live, next) {
				return nil
			}
			if live == nil {
				err = r.Tenant.Create(ctx, next, fieldOwner)
			} else {
				err = r.Tenant.Patch(ctx, next, client.MergeFromWithOptions(live, client.MergeFromWithOptimisticLock{}), fieldOwner)
			}
			if r.record("service", err) == nil {
				s = next
			}
			return err
		})
	}
	switch {
	case unrelated(s):
		return nil, errors.New("an unrelated Service has that name")
	case err != nil:
		return s, err
	}
	return s, r.copySlices(ctx, s, endpoints)
}

// copySlices gives a companion without a selector the endpoints of the original Service.
func (r *adapter) copySlices(ctx context.Context, companion *v1.Service, from []discoveryv1.EndpointSlice) error {
	existing, err := r.endpointSlices(ctx, companion)
	if err != nil {
		return err
	}
	copies := map[string]*discoveryv1.EndpointSlice{}
	for i, slice := range existing {
		if slice.Labels[discoveryv1.LabelManagedBy] == sliceManager {
			copies[slice.Name] = &existing[i]
		}
	}
	var errs []error
	for _, slice := range from {
		port := slices.IndexFunc(slice.Ports, func(p discoveryv1.EndpointPort) bool { return ptr.Deref(p.Name, "") == companion.Spec.Ports[0].Name })
		if port < 0 || len(companion.Spec.Selector) > 0 {
			continue
		}
		next := &discoveryv1.EndpointSlice{AddressType: slice.AddressType, ObjectMeta: metav1.ObjectMeta{
			Namespace: companion.Namespace, Name: hashed(companion.Name, companion.UID, slice.Name, slice.AddressType),
			Labels:          map[string]string{discoveryv1.LabelServiceName: companion.Name, discoveryv1.LabelManagedBy: sliceManager, LabelBackend: companion.Labels[LabelBackend]},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: kindService, Name: companion.Name, UID: companion.UID}},
		}}
		current := copies[next.Name]
		delete(copies, next.Name)
		if current != nil {
			next.TypeMeta, next.ObjectMeta = current.TypeMeta, current.ObjectMeta
		}
		next.Endpoints, next.Ports = slice.Endpoints, slice.Ports[port:port+1]
		if current == nil {
			errs = append(errs, r.record("endpointslice", client.IgnoreAlreadyExists(r.Tenant.Create(ctx, next.DeepCopy(), fieldOwner))))
		} else if !equality.Semantic.DeepEqual(current, next) {
			errs = append(errs, r.record("endpointslice", client.IgnoreNotFound(r.Tenant.Patch(ctx, next.DeepCopy(), client.MergeFrom(current), fieldOwner))))
		}
	}
	for _, slice := range copies {
		errs = append(errs, r.record("endpointslice", client.IgnoreNotFound(r.Tenant.Delete(ctx, slice.DeepCopy()))))
	}
	return errors.Join(errs...)
}

// companionOwners returns the Ingresses that use a companion Service.
func companionOwners(s metav1.Object) (keys []syncer.Key) {
	for _, o := range s.GetOwnerReferences() {
		if o.Kind == kindIngress && s.GetLabels()[LabelBackend] != "" {
			keys = append(keys, syncer.Key{Namespace: s.GetNamespace(), Name: o.Name})
		}
	}
	return keys
}

// releaseCompanions removes ing from the owners of its companions, except those in keep. It deletes
// a companion that has no other owner.
func (r *adapter) releaseCompanions(ctx context.Context, ing *networkingv1.Ingress, keep sets.Set[string]) error {
	owned, err := syncer.List[*v1.Service](ctx, r.Tenant, &v1.ServiceList{}, client.MatchingFields{ownerIndex: client.ObjectKeyFromObject(ing).String()})
	for key, s := range owned {
		if keep.Has(s.Name) || s.DeletionTimestamp != nil {
			continue
		}
		unlock := r.lockCompanion(key)
		if releaseErr := r.releaseCompanion(ctx, key, ing); releaseErr != nil && !apierrors.IsNotFound(releaseErr) {
			err = errors.Join(err, fmt.Errorf("releasing Service %s: %w", key, releaseErr))
		}
		unlock()
	}
	return err
}

func (r *adapter) releaseCompanion(ctx context.Context, key syncer.Key, ing *networkingv1.Ingress) error {
	s, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
	if s == nil {
		return err
	}
	next := s.DeepCopy()
	next.OwnerReferences = slices.DeleteFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == kindIngress && o.Name == ing.Name })
	switch len(next.OwnerReferences) {
	case len(s.OwnerReferences):
		return nil
	case 0:
		return r.record("service", r.Tenant.Delete(ctx, s, client.Preconditions{UID: &s.UID, ResourceVersion: &s.ResourceVersion}))
	}
	return r.record("service", r.Tenant.Patch(ctx, next, client.MergeFromWithOptions(s, client.MergeFromWithOptimisticLock{}), fieldOwner))
}

// lockCompanion keeps workers that share a companion from invalidating each other's writes.
func (r *adapter) lockCompanion(key syncer.Key) (unlock func()) {
	r.companionLocks.LockKey(key.String())
	return func() { _ = r.companionLocks.UnlockKey(key.String()) } // A hashed KeyMutex returns no error.
}
