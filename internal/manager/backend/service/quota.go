package service

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// Observe records which LoadBalancer owns a Service that the informer has seen, so that it counts
// toward the Tenant's quota.
func (s *Backend) Observe(o *corev1.Service) {
	if name := LoadBalancerOf(o); isOwnedBy(o, name) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.owners[ipam.Ref{Namespace: o.Namespace, Name: name}] = struct{}{}
	}
}

// ObserveSlice records an EndpointSlice from the informer, so that it is cleaned up even if its
// Service is gone.
func (s *Backend) ObserveSlice(o *discoveryv1.EndpointSlice) {
	if name := LoadBalancerOf(o); name != "" && o.Labels[discoveryv1.LabelManagedBy] == managedBy {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.owners[ipam.Ref{Namespace: o.Namespace, Name: name}] = struct{}{}
	}
}

// Has reports whether this backend has created, or may have created, a Service for a LoadBalancer.
func (s *Backend) Has(ref ipam.Ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.owners[ref]
	return ok
}

// Count returns the number of LoadBalancers in a namespace that have a Service.
func (s *Backend) Count(namespace string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count(namespace)
}

func (s *Backend) count(namespace string) int {
	n := 0
	for ref := range s.owners {
		if ref.Namespace == namespace {
			n++
		}
	}
	return n
}

// admit counts the LoadBalancer against the Tenant's quota, or returns the reason to wait if the
// quota is exhausted. Older LoadBalancers are admitted first.
func (s *Backend) admit(ref ipam.Ref, w Desired) *blocker {
	allocated := s.QuotaUsed(ref.Namespace)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.owners[ref]; known {
		return nil
	}
	if w.Tenant != nil && w.Tenant.Spec.Quota != nil && w.Tenant.Spec.Quota.LoadBalancers != nil {
		limit, used := int(*w.Tenant.Spec.Quota.LoadBalancers), allocated+s.count(ref.Namespace)
		created := w.LoadBalancer.CreationTimestamp.Time
		ahead := 0
		for other, since := range s.waiting {
			if other.Namespace == ref.Namespace && (since.Before(created) || since.Equal(created) && other.Name < ref.Name) {
				ahead++
			}
		}
		if used+ahead >= limit {
			s.waiting[ref] = created
			return &blocker{reason: clusterv1.ReasonQuotaExceeded, message: fmt.Sprintf("load balancer quota exceeded (%d in use, limit %d); delete a load balancer, or ask the hub administrator to raise the Tenant's spec.quota.loadBalancers", used, limit)}
		}
	}
	delete(s.waiting, ref)
	delete(s.conflicts, ref)
	s.owners[ref] = struct{}{}
	return nil
}

// stopWaiting forgets that a LoadBalancer was waiting for quota or for its Service name to be free.
func (s *Backend) stopWaiting(ref ipam.Ref) {
	s.mu.Lock()
	_, waited := s.waiting[ref]
	delete(s.waiting, ref)
	delete(s.conflicts, ref)
	s.mu.Unlock()
	if waited {
		s.enqueueWaiting(ref.Namespace)
	}
}

// forget stops counting a LoadBalancer against the Tenant's quota, and retries the LoadBalancers that wait
// for that quota.
func (s *Backend) forget(ref ipam.Ref) {
	s.mu.Lock()
	_, had := s.owners[ref]
	delete(s.owners, ref)
	s.mu.Unlock()
	if had {
		s.enqueueWaiting(ref.Namespace)
		s.QuotaFreed(ref.Namespace)
	}
}

// enqueueWaiting enqueues the LoadBalancers in a namespace that wait for quota.
func (s *Backend) enqueueWaiting(namespace string) {
	var refs []ipam.Ref
	s.mu.Lock()
	for ref := range s.waiting {
		if ref.Namespace == namespace {
			refs = append(refs, ref)
		}
	}
	s.mu.Unlock()
	for _, ref := range refs {
		s.Enqueue(ref)
	}
}

// NamespaceChanged enqueues the LoadBalancers in a namespace that are waiting for quota. Call it
// whenever the namespace's quota usage in the address allocator may have changed.
func (s *Backend) NamespaceChanged(namespace string) { s.enqueueWaiting(namespace) }
