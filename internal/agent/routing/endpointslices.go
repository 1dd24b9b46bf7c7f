package routing

import (
	"context"
	"errors"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ServicesOfSlice returns the names of the Services whose Ingresses and routes must be reconciled when slice
// changes: its own Service and, if the agent created that as a NodePort companion for another Service, that
// one. The slice's v1alpha1.LabelCompanionOf counts only if its Service is gone, because the author of a slice chooses its
// labels.
func ServicesOfSlice(ctx context.Context, tenant client.Reader, slice *discoveryv1.EndpointSlice) []string {
	key := client.ObjectKey{Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName]}
	original := slice.Labels[v1alpha1.LabelCompanionOf]
	own := &v1.Service{}
	if err := tenant.Get(ctx, key, own); err == nil {
		original = own.Labels[v1alpha1.LabelCompanionOf]
	}

	if original == "" {
		return []string{key.Name}
	}
	return []string{key.Name, original}
}

// copySlices maintains the EndpointSlices of a companion, the NodePort Service that the agent creates for a
// backend. If the original Service has no selector, Kubernetes writes none for the companion, so its node port
// would lead nowhere without copies of originals.
func (r *Resolver) copySlices(ctx context.Context, companion *v1.Service, originals []discoveryv1.EndpointSlice) error {
	existing, err := podtargets.SlicesOf(ctx, r.Tenant, companion)
	if err != nil {
		return err
	}
	obsolete := map[string]*discoveryv1.EndpointSlice{}
	for i, slice := range existing {
		if slice.Labels[discoveryv1.LabelManagedBy] == sliceManager {
			obsolete[slice.Name] = &existing[i]
		}
	}

	var errs []error
	for _, next := range desiredSlices(companion, originals) {
		current := obsolete[next.Name]
		delete(obsolete, next.Name)
		errs = append(errs, r.writeSlice(ctx, current, next))
	}
	for _, slice := range obsolete {
		err := client.IgnoreNotFound(r.Tenant.Delete(ctx, slice.DeepCopy()))
		errs = append(errs, r.record("endpointslice", err))
	}
	return errors.Join(errs...)
}

// desiredSlices returns the EndpointSlices for a companion, the NodePort Service that the agent creates for a
// backend: a copy of each slice of the original Service that has the companion's port. A companion with a
// selector needs none, because Kubernetes writes its EndpointSlices.
func desiredSlices(companion *v1.Service, originals []discoveryv1.EndpointSlice) (copies []*discoveryv1.EndpointSlice) {
	if len(companion.Spec.Selector) > 0 {
		return nil
	}
	isCompanionPort := func(p discoveryv1.EndpointPort) bool { return ptr.Deref(p.Name, "") == companion.Spec.Ports[0].Name }
	for _, original := range originals {
		i := slices.IndexFunc(original.Ports, isCompanionPort)
		if i < 0 {
			continue
		}
		copies = append(copies, &discoveryv1.EndpointSlice{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: companion.Namespace,
				Name:      hubname.Hashed(companion.Name, companion.UID, original.Name, original.AddressType),
				Labels: map[string]string{
					discoveryv1.LabelServiceName: companion.Name,
					discoveryv1.LabelManagedBy:   sliceManager,
					v1alpha1.LabelCompanionOf:    companion.Labels[v1alpha1.LabelCompanionOf],
				},
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: companion.Name, UID: companion.UID}},
			},
			AddressType: original.AddressType,
			Endpoints:   withoutHints(original.Endpoints),
			Ports:       []discoveryv1.EndpointPort{original.Ports[i]},
		})
	}
	return copies
}

// withoutHints returns a shallow copy of endpoints with which kube-proxy prefers no zone or Node.
func withoutHints(endpoints []discoveryv1.Endpoint) []discoveryv1.Endpoint {
	endpoints = slices.Clone(endpoints)
	for i := range endpoints {
		endpoints[i].Hints = nil
	}
	return endpoints
}

// writeSlice creates or updates a copy. current may be nil. Both arguments share memory with the cache.
func (r *Resolver) writeSlice(ctx context.Context, current, next *discoveryv1.EndpointSlice) error {
	if current == nil {
		err := r.Tenant.Create(ctx, next.DeepCopy(), fieldOwner)
		return r.record("endpointslice", client.IgnoreAlreadyExists(err))
	}

	next.TypeMeta = current.TypeMeta
	next.ObjectMeta = current.ObjectMeta
	if equality.Semantic.DeepEqual(current, next) {
		return nil
	}
	err := r.Tenant.Patch(ctx, next.DeepCopy(), client.MergeFrom(current), fieldOwner)
	return r.record("endpointslice", client.IgnoreNotFound(err))
}
