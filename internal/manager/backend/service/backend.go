package service

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/quota"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

var _ backend.Watcher = (*Backend)(nil)

// Type implements backend.Backend.
func (s *Backend) Type() translate.BackendType { return translate.BackendService }

// Claim implements backend.Backend.
func (s *Backend) Claim(req *backend.Request) backend.Claim {
	if s.Has(req.Ref()) {
		return backend.ClaimResources
	}
	return backend.ClaimNone
}

// Ensure implements backend.Backend.
func (s *Backend) Ensure(ctx context.Context, req *backend.Request) (backend.Status, error) {
	_, admission, err := quota.Admit(ctx, s.Client, req.LoadBalancer.Namespace, req.Tenant)
	if err != nil {
		return backend.Status{}, err
	}
	state, err := s.ensure(ctx, Desired{LoadBalancer: req.LoadBalancer, Class: req.Class, Tenant: req.Tenant, Admission: admission, Problems: req.Problems, Groups: req.Groups})
	state.AddressSource = " from the backing Service in the hub"
	return state.Status(req), err
}

// Release deletes the backing Service in the hub after the LoadBalancer switched to another
// backend. The new backend can start before the deletion completes.
func (s *Backend) Release(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	_, err := s.release(ctx, req.Ref())
	return backend.Wait{}, err
}

// Delete deletes the backing Service in the hub. The returned Wait blocks the LoadBalancer's
// deletion until that Service is gone.
func (s *Backend) Delete(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	left, err := s.release(ctx, req.Ref())
	return backend.Deleting(left, 0), err
}

// Forget deletes a LoadBalancer's backing Service in the hub if the API server confirms that the
// LoadBalancer is gone.
func (s *Backend) Forget(ctx context.Context, ref ipam.Ref) error {
	if !s.Has(ref) {
		return nil
	}
	switch err := s.Reader.Get(ctx, types.NamespacedName{Namespace: ref.Namespace, Name: ref.Name}, &clusterv1.LoadBalancer{}); {
	case apierrors.IsNotFound(err):
		_, err = s.release(ctx, ref)
		return err
	case err != nil:
		return fmt.Errorf("reading LoadBalancer %s: %w", ref, err)
	}
	return nil
}

// Watch implements backend.Watcher.
func (s *Backend) Watch(m *setup.Manager, c controller.Controller) error {
	selecting := func(ctx context.Context, g client.Object) []reconcile.Request {
		return m.LoadBalancers(ctx, g.GetNamespace(), func(l *clusterv1.LoadBalancer) bool {
			return s.Has(ipam.Ref{Namespace: l.Namespace, Name: l.Name}) && backend.UsesGroup(l, g)
		})
	}
	return setup.Watch(c,
		m.Kind(&v1alpha1.TargetGroup{}, selecting, setup.ContentChanged),
		m.Kind(&corev1.Service{}, ownerRequests),
		m.Kind(&discoveryv1.EndpointSlice{}, ownerRequests),
	)
}

// WatchTargets implements backend.Watcher.
func (s *Backend) WatchTargets(m *setup.Manager, c controller.Controller, match func(*clusterv1.LoadBalancer) bool) error {
	return c.Watch(m.Kind(&discoveryv1.EndpointSlice{}, func(ctx context.Context, o client.Object) []reconcile.Request {
		return slices.DeleteFunc(ownerRequests(ctx, o), func(r reconcile.Request) bool {
			l := &clusterv1.LoadBalancer{}
			return m.Client.Get(ctx, r.NamespacedName, l) != nil || !match(l)
		})
	}))
}

// ownerRequests maps a Service or EndpointSlice to its LoadBalancer.
func ownerRequests(_ context.Context, o client.Object) []reconcile.Request {
	if name := LoadBalancerOf(o); name != "" {
		return []reconcile.Request{setup.Request(o.GetNamespace(), name)}
	}
	return nil
}
