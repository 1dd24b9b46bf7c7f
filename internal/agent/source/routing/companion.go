package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// LabelBackend marks a companion Service and its EndpointSlices. The value is the name of the
	// Service that it stands in for.
	LabelBackend = "fairlead.dev/ingress-backend"

	fieldOwner = client.FieldOwner(syncer.FieldManager)
	// sliceManager is the managed-by label of the EndpointSlices that the agent copies.
	sliceManager = "agent.fairlead.dev"
)

// companionFor returns the NodePort Service for one port of s. Node ports are scarce, so all
// users of the port with the same suffix share it.
func companionFor(s *v1.Service, port v1.ServicePort, suffix string) *v1.Service {
	policy := v1.IPFamilyPolicySingleStack
	if len(s.Spec.IPFamilies) > 1 { // A headless Service can have both families in a single-stack cluster.
		policy = v1.IPFamilyPolicyPreferDualStack
	}
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: Hashed(s.Name+"-"+suffix, port.Port, port.Protocol), Labels: map[string]string{LabelBackend: s.Name}},
		Spec: v1.ServiceSpec{
			Type: v1.ServiceTypeNodePort, Selector: s.Spec.Selector, PublishNotReadyAddresses: s.Spec.PublishNotReadyAddresses,
			IPFamilies: s.Spec.IPFamilies[:min(1, len(s.Spec.IPFamilies))], IPFamilyPolicy: &policy,
			Ports: []v1.ServicePort{{Name: port.Name, Protocol: port.Protocol, Port: port.Port, TargetPort: port.TargetPort}},
		},
	}
}

// mergeCompanion returns current, which may be nil, with the settings of want and the owner.
func mergeCompanion(current, want *v1.Service, owner metav1.OwnerReference) *v1.Service {
	next := want.DeepCopy()
	if current != nil {
		ports := next.Spec.Ports
		ports[0].NodePort = nodePort(current)
		next = current.DeepCopy()
		next.Spec.Type, next.Spec.Ports = want.Spec.Type, ports
		next.Spec.Selector, next.Spec.PublishNotReadyAddresses = want.Spec.Selector, want.Spec.PublishNotReadyAddresses
	}
	if !slices.ContainsFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == owner.UID }) {
		next.OwnerReferences = append(next.OwnerReferences, owner)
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
func (r *Resolver) applyCompanion(ctx context.Context, want *v1.Service, owner metav1.OwnerReference, endpoints []discoveryv1.EndpointSlice) (*v1.Service, error) {
	key := service.Key(want)
	unrelated := func(s *v1.Service) bool { return s != nil && s.Labels[LabelBackend] != want.Labels[LabelBackend] }
	s, err := syncer.Get[*v1.Service](ctx, r.Tenant, key)
	if err == nil && !equality.Semantic.DeepEqual(s, mergeCompanion(s, want, owner)) {
		defer r.lockCompanion(key)()
		err = retry.RetryOnConflict(retry.DefaultRetry, func() error {
			live, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
			if err != nil {
				return err
			}
			s = live
			next := mergeCompanion(live, want, owner)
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
func (r *Resolver) copySlices(ctx context.Context, companion *v1.Service, from []discoveryv1.EndpointSlice) error {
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
			Namespace: companion.Namespace, Name: Hashed(companion.Name, companion.UID, slice.Name, slice.AddressType),
			Labels:          map[string]string{discoveryv1.LabelServiceName: companion.Name, discoveryv1.LabelManagedBy: sliceManager, LabelBackend: companion.Labels[LabelBackend]},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: companion.Name, UID: companion.UID}},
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

// Release removes an owner from a companion Service. It deletes a companion that has no other owner.
func (r *Resolver) Release(ctx context.Context, key syncer.Key, ownerKind, ownerName string) error {
	defer r.lockCompanion(key)()
	s, err := syncer.Get[*v1.Service](ctx, r.TenantLive, key)
	if s == nil {
		return err
	}
	next := s.DeepCopy()
	next.OwnerReferences = slices.DeleteFunc(next.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == ownerKind && o.Name == ownerName })
	switch len(next.OwnerReferences) {
	case len(s.OwnerReferences):
		return nil
	case 0:
		err = r.Tenant.Delete(ctx, s, client.Preconditions{UID: &s.UID, ResourceVersion: &s.ResourceVersion})
	default:
		err = r.Tenant.Patch(ctx, next, client.MergeFromWithOptions(s, client.MergeFromWithOptimisticLock{}), fieldOwner)
	}
	if client.IgnoreNotFound(r.record("service", err)) != nil {
		return fmt.Errorf("releasing Service %s: %w", key, err)
	}
	return nil
}

// record counts a write to the tenant cluster and returns err.
func (r *Resolver) record(resource string, err error) error {
	r.Metrics.RecordWrite(syncer.Tenant, resource, err)
	return err
}

// lockCompanion keeps workers that share a companion from invalidating each other's writes.
func (r *Resolver) lockCompanion(key syncer.Key) (unlock func()) {
	r.companionLocks.LockKey(key.String())
	return func() { _ = r.companionLocks.UnlockKey(key.String()) } // A hashed KeyMutex returns no error.
}
