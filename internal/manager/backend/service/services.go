package service

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// SlicesByService is the name of the cache index of EndpointSlices by Service name.
const SlicesByService = "service"

// ServiceOf is the index function for SlicesByService.
func ServiceOf(o client.Object) []string {
	return []string{o.GetLabels()[discoveryv1.LabelServiceName]}
}

// retryInterval is how often the backend retries after a name conflict or a rejected request. No
// watch event signals that such a problem is resolved.
const retryInterval = 15 * time.Second

// Options configures a Backend.
type Options struct {
	Logger *slog.Logger
	// Client reads from a cache that holds only Fairlead's Services and EndpointSlices. The cache
	// must have the SlicesByService index.
	Client client.Client
	// Reader reads directly from the API server.
	Reader client.Reader
	// QuotaUsed returns the number of LoadBalancers in a namespace that have an address from an
	// AddressPool.
	QuotaUsed func(namespace string) int
	// Enqueue enqueues a LoadBalancer. QuotaFreed tells the address allocator to retry the
	// LoadBalancers in a namespace that are waiting for the Tenant's quota.
	Enqueue    func(ipam.Ref)
	QuotaFreed func(namespace string)
	Now        func() time.Time
}

// Backend implements LoadBalancers with Services in the hub. It is safe for concurrent use with
// different LoadBalancers.
type Backend struct {
	Options
	mu sync.Mutex
	// owners holds the LoadBalancers for which a Service may exist, even if it is not in the cache
	// yet.
	owners map[ipam.Ref]struct{}
	// conflicts holds the LoadBalancers whose backing Service cannot be created, because an unrelated
	// Service has the same name.
	conflicts map[ipam.Ref]struct{}
	// waiting maps the LoadBalancers that wait for quota to their creation time.
	waiting map[ipam.Ref]time.Time
}

// New returns a Backend.
func New(o Options) *Backend {
	return &Backend{Options: o, owners: map[ipam.Ref]struct{}{}, conflicts: map[ipam.Ref]struct{}{}, waiting: map[ipam.Ref]time.Time{}}
}

// ensure reconciles the Service and its EndpointSlices and returns the Service's state. If the
// LoadBalancer is rejected or its class is missing, it keeps the Service but deletes the slices.
// Errors come from the API server and should be retried.
func (s *Backend) ensure(ctx context.Context, w Desired) (backend.ResourceState, error) {
	ref := ipam.Ref{Namespace: w.LoadBalancer.Namespace, Name: w.LoadBalancer.Name}
	have, err := s.find(ctx, ref)
	if err != nil {
		return backend.ResourceState{}, err
	}
	_, rejected := translate.Rejection(w.Problems)
	if rejected || w.Class == nil || len(w.ports()) == 0 {
		s.stopWaiting(ref)
		if have == nil || !isOwnedBy(have, ref.Name) {
			return backend.ResourceState{}, nil
		}
		return stateOf(have), s.prune(ctx, have, nil)
	}
	before := have
	have, blocked, err := s.ensureService(ctx, ref, w, have)
	if err == nil && blocked != nil && before != nil && isOwnedBy(before, ref.Name) && tenancy.NarrowsSources(before.Spec.LoadBalancerSourceRanges, w.LoadBalancer.Spec.SourceRanges) {
		// The Service could not be updated, so it still admits clients that spec.sourceRanges now excludes.
		// Fail closed by removing its endpoints.
		err = s.prune(ctx, before, nil)
	}
	if err != nil || blocked != nil {
		return s.blockedState(ctx, ref, have, blocked, err)
	}
	desired, problem := w.slices(have)
	blocked, err = s.syncSlices(ctx, have, desired)
	if err != nil || blocked != nil {
		return s.blockedState(ctx, ref, have, blocked, err)
	}
	out := stateOf(have)
	out.Degraded = problem
	if missed := firstUnassigned(w.LoadBalancer.Spec.Addresses, out.Addresses); missed != "" && len(out.Addresses) > 0 && problem == nil {
		out.Degraded = diagnostic.Problemf(clusterv1.ReasonAddressNotRequestable, "address %s was requested, but the hub's load balancer controller assigned a different one; remove the requested address", missed)
	}
	if len(out.Addresses) == 0 {
		out.Reason, out.Message = clusterv1.ReasonWaitingForService, fmt.Sprintf("the backing Service %s/%s in the hub has no address yet; if this persists, ask the hub administrator to check its events", have.Namespace, have.Name)
	}
	return out, nil
}

// firstUnassigned returns the first requested address that was not assigned, or "". The hub's own load
// balancer controller chooses the addresses of a backing Service, so ensure can only report the difference in
// the Degraded condition.
func firstUnassigned(desired []string, given []clusterv1.LoadBalancerAddress) string {
	have := map[string]bool{}
	for _, a := range given {
		have[a.Value] = true
	}
	for _, a := range desired {
		if !have[a] {
			return a
		}
	}
	return ""
}

// blocker describes why the Service cannot be reconciled and when to retry.
type blocker struct {
	reason, message string
	requeueAfter    time.Duration
	// nameConflict is true if an unrelated Service has the same name.
	nameConflict bool
}

// blockedState returns the state to report when the Service cannot be reconciled for the reason in
// t. On a name conflict it deletes the EndpointSlices, which would otherwise attach to the
// unrelated Service.
func (s *Backend) blockedState(ctx context.Context, ref ipam.Ref, have *corev1.Service, t *blocker, err error) (backend.ResourceState, error) {
	if err != nil {
		return backend.ResourceState{}, err
	}
	out := backend.ResourceState{}
	if have != nil && !t.nameConflict {
		out = stateOf(have)
	}
	out.Reason, out.Message, out.RequeueAfter = t.reason, t.message, t.requeueAfter
	if t.nameConflict {
		return out, s.prune(ctx, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace, Name: NameOf(ref.Name)}}, nil)
	}
	return out, nil
}

// find returns the Service with the LoadBalancer's name, regardless of its owner, or nil if none is
// known.
func (s *Backend) find(ctx context.Context, ref ipam.Ref) (*corev1.Service, error) {
	out, key := &corev1.Service{}, types.NamespacedName{Namespace: ref.Namespace, Name: NameOf(ref.Name)}
	err := s.Client.Get(ctx, key, out)
	if apierrors.IsNotFound(err) && s.mayBeUncached(ref) {
		err = s.Reader.Get(ctx, key, out)
	}
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading Service %s: %w", key, err)
	}
	return out, nil
}

// mayBeUncached reports whether the Service may be missing from the cache because it was just
// created, lost its label, or does not belong to Fairlead.
func (s *Backend) mayBeUncached(ref ipam.Ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, taken := s.conflicts[ref]
	_, owned := s.owners[ref]
	return taken || owned
}

// ensureService creates or updates the Service. have is the existing Service with that name, or nil. It
// returns a blocker if that Service is unrelated or is being deleted, if the Tenant's quota is used up, or
// if the API server rejects the write.
func (s *Backend) ensureService(ctx context.Context, ref ipam.Ref, w Desired, have *corev1.Service) (*corev1.Service, *blocker, error) {
	if have == nil {
		return s.create(ctx, ref, w)
	}
	switch {
	case !isOwnedBy(have, ref.Name):
		return have, s.nameConflict(ref, have), nil
	case metav1.GetControllerOf(have).UID != w.LoadBalancer.UID && have.DeletionTimestamp == nil:
		if err := s.remove(ctx, "Service", have); err != nil { // The Service belongs to a deleted LoadBalancer with the same name.
			return nil, nil, err
		}
		fallthrough
	case have.DeletionTimestamp != nil:
		return have, &blocker{
			reason:  clusterv1.ReasonWaitingForService,
			message: fmt.Sprintf("the backing Service %s/%s in the hub is being deleted and will be recreated; if this persists, ask the hub administrator to check its finalizers %q", have.Namespace, have.Name, have.Finalizers),
		}, nil
	}
	next := w.applyTo(have)
	if equality.Semantic.DeepEqual(have, next) {
		return have, nil, nil
	}
	if err := s.Client.Update(ctx, next, client.FieldOwner(kube.FieldManager)); err != nil {
		t, err := classifyError(err, "updating Service", have)
		return have, t, err
	}
	return next, nil, nil
}

// create creates the Service in the hub that implements a LoadBalancer, if the Tenant's quota allows it. If a
// Service with that name exists, create uses it only if it belongs to this LoadBalancer. The blocker says why
// the LoadBalancer cannot be served.
func (s *Backend) create(ctx context.Context, ref ipam.Ref, w Desired) (*corev1.Service, *blocker, error) {
	if t := s.admit(ref, w); t != nil {
		return nil, t, nil
	}
	next := w.applyTo(&corev1.Service{})
	err := s.Client.Create(ctx, next, client.FieldOwner(kube.FieldManager))
	if err == nil {
		s.Logger.Info("created Service", "loadbalancer", ref.String(), "service", next.Name)
		return next, nil, nil
	}
	if apierrors.IsAlreadyExists(err) {
		have := &corev1.Service{}
		if err := s.Reader.Get(ctx, client.ObjectKeyFromObject(next), have); err != nil {
			return nil, nil, fmt.Errorf("reading Service %s/%s: %w", next.Namespace, next.Name, err)
		}
		if isOwnedBy(have, ref.Name) {
			return s.ensureService(ctx, ref, w, have)
		}
		s.forget(ref)
		return have, s.nameConflict(ref, have), nil
	}
	t, err := classifyError(err, "creating Service", next)
	if t != nil {
		// Release the quota only if the API server rejected the Service. After any other error, the Service
		// may exist.
		s.forget(ref)
	}
	return nil, t, err
}

func (s *Backend) nameConflict(ref ipam.Ref, have *corev1.Service) *blocker {
	s.mu.Lock()
	s.conflicts[ref] = struct{}{}
	s.mu.Unlock()
	return &blocker{
		reason: clusterv1.ReasonNameConflict, requeueAfter: retryInterval, nameConflict: true,
		message: fmt.Sprintf("an unrelated Service %s/%s already exists in the hub; use another name for your load balancer, or ask the hub administrator to rename the unrelated Service", have.Namespace, have.Name),
	}
}

// release deletes the Service and EndpointSlices of a LoadBalancer. It returns a progress message,
// or "" once they are gone.
func (s *Backend) release(ctx context.Context, ref ipam.Ref) (progress string, err error) {
	s.stopWaiting(ref)
	if !s.Has(ref) {
		return "", nil
	}
	have, err := s.find(ctx, ref)
	if err != nil {
		return "", err
	}
	if have != nil && isOwnedBy(have, ref.Name) {
		if have.DeletionTimestamp == nil {
			if err := s.remove(ctx, "Service", have); err != nil {
				return "", err
			}
			s.Logger.Info("deleted Service", "loadbalancer", ref.String(), "service", have.Name)
			return fmt.Sprintf("the backing Service %s/%s in the hub is being deleted", have.Namespace, have.Name), nil
		}
		return fmt.Sprintf("deletion of the backing Service %s/%s in the hub is waiting for finalizers %s; ask the hub administrator to check the hub's load balancer controller", have.Namespace, have.Name, strings.Join(have.Finalizers, ", ")), nil
	}
	svc := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: ref.Namespace, Name: NameOf(ref.Name)}}
	if err := s.prune(ctx, svc, nil); err != nil {
		return "", err
	}
	s.forget(ref)
	return "", nil
}
