package provider

import (
	"cmp"
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// releasePollInterval is how often to check whether the cleanup of a provider object has finished.
const releasePollInterval = 10 * time.Second

var _ backend.Watcher = (*Backend)(nil)

// Type implements backend.Backend.
func (k *Backend) Type() translate.BackendType { return translate.BackendProvider }

// Claim implements backend.Backend. It reports that this backend is responsible for a LoadBalancer
// that is annotated with the name of a provider object. A forged annotation has no effect on an
// object that the LoadBalancer does not own.
func (k *Backend) Claim(req *backend.Request) backend.Claim {
	if HasObject(req.LoadBalancer) {
		return backend.ClaimTargets
	}
	return backend.ClaimNone
}

// Ensure implements backend.Backend.
func (k *Backend) Ensure(ctx context.Context, req *backend.Request) (backend.Status, error) {
	state, err := k.ensure(ctx, req)
	if err != nil || state.Syncing {
		return backend.Status{Unchanged: true, RequeueAfter: state.RequeueAfter}, err
	}
	if req.Tenant != nil {
		state = state.forTenant(req.LoadBalancer)
	}
	if p := state.unallocated; p != nil {
		state.Reason, state.Message = p.Reason, p.Message
	}
	invalid, err := k.copyEndpoint(ctx, req.LoadBalancer, state.Endpoint)
	state.Degraded = cmp.Or(state.Degraded, invalid)
	status := state.Status(req)
	status.Conditions = state.Conditions
	status.AddressProblem = state.addressProblem
	return status, err
}

// Release cleans up the provider object after the LoadBalancer switched to another backend. The new
// backend can start before the cleanup finishes, unless the object has an address from a pool.
func (k *Backend) Release(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	progress, err := k.detach(ctx, req.LoadBalancer)
	if err == nil && progress == "" {
		progress, err = k.releaseAddress(ctx, req)
	}
	if err != nil || progress == "" {
		return backend.Wait{}, err
	}

	wait := backend.Wait{RequeueAfter: releasePollInterval}
	if _, holds := k.heldAddress(req.Ref()); holds { // The new backend would release or serve the address.
		wait.Reason = clusterv1.ReasonWaitingForProvider
		wait.Message = "the new class applies once the previous load balancer is deleted: " + progressFor(req, progress)
	}
	return wait, nil
}

// Delete deletes the provider object and then releases its address, unless the LoadBalancer is
// moving to another hub.
func (k *Backend) Delete(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	l := req.LoadBalancer
	k.Allocator.RemoveWaiter(req.Ref())
	if contract.IsMoving(l) {
		return backend.Wait{}, nil
	}

	if HasObject(l) || translate.BackendOf(l, req.Class).Type == k.Type() {
		progress, err := k.PauseReason(ctx, l)
		if err == nil && progress == "" {
			progress, err = k.release(ctx, l, req.Class)
		}
		if err != nil {
			return backend.Wait{}, err
		}
		if progress != "" {
			return backend.Deleting(progressFor(req, progress), releasePollInterval), nil
		}
	}

	progress, err := k.releaseAddress(ctx, req)
	if err != nil {
		return backend.Wait{}, err
	}
	if progress != "" {
		return backend.Deleting(progressFor(req, progress), releasePollInterval), nil
	}
	return backend.Wait{}, k.Allocator.Release(ctx, req.Ref())
}

// progressFor returns the progress of a deletion, without the hub's details if a tenant reads it.
func progressFor(req *backend.Request, progress string) string {
	if req.Tenant == nil {
		return progress
	}
	return "the provider is deleting the load balancer; if this takes more than 10 minutes, ask the hub administrator to check the provider"
}

// Forget does nothing, because Kubernetes garbage collection deletes the provider object.
func (k *Backend) Forget(context.Context, ipam.Ref) error { return nil }

// Watch implements backend.Watcher.
func (k *Backend) Watch(m *setup.Manager, c controller.Controller) error {
	return k.WatchTargets(m, c, func(*clusterv1.LoadBalancer) bool { return true })
}

// WatchTargets makes c watch provider objects, the custom resources in which providers report
// target health. The watch for each kind starts when a LoadBalancer first uses that kind.
func (k *Backend) WatchTargets(m *setup.Manager, c controller.Controller, match func(*clusterv1.LoadBalancer) bool) error {
	k.watches = append(k.watches, func(kind client.Object) error {
		return c.Watch(m.Kind(kind, func(ctx context.Context, o client.Object) []reconcile.Request {
			name := OwnerOf(o)
			return m.LoadBalancers(ctx, o.GetNamespace(), func(l *clusterv1.LoadBalancer) bool { return (l.Name == name || RefersTo(l, o)) && match(l) })
		}))
	})
	return nil
}

// watchKind starts the informer for a provider kind, and adds a watch to each controller that called
// WatchTargets.
func (k *Backend) watchKind(ctx context.Context, kind schema.GroupVersionKind) error {
	if err := k.StartInformer(ctx, kind); err != nil {
		return err
	}
	for _, watch := range k.watches {
		if err := watch(setup.Unstructured(kind)); err != nil {
			return err
		}
	}
	return nil
}

// copyEndpoint copies the provider object's endpoint to a LoadBalancer that has none. It returns a
// Problem if the API server rejects the endpoint as invalid.
func (k *Backend) copyEndpoint(ctx context.Context, l *clusterv1.LoadBalancer, e clusterv1.Endpoint) (invalid *diagnostic.Problem, err error) {
	if e.Host == "" || l.Spec.Endpoint != nil && (l.Spec.Endpoint.Host != "" || l.Spec.Endpoint.Port != 0) {
		return nil, nil
	}
	next := l.DeepCopy()
	next.Spec.Endpoint = &e
	err = k.Client.Patch(ctx, next, client.MergeFromWithOptions(l, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
	switch {
	case apierrors.IsInvalid(err):
		return &diagnostic.Problem{Reason: clusterv1.ReasonEndpointMismatch, Message: fmt.Sprintf("cannot copy the endpoint that the provider reports to this LoadBalancer, because the endpoint is invalid; set spec.endpoint manually: %v", err)}, nil
	case err != nil:
		return nil, fmt.Errorf("setting the endpoint of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	*l = *next
	return nil, nil
}
