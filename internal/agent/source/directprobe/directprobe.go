// Package directprobe maintains the Service with which proxies test direct forwarding to a tenant's
// Nodes.
//
// The Service shows lb.DirectProbeAddress with ipMode VIP, so kube-proxy accepts packets for that
// address as it would for a user's Service. Each Node is its own endpoint and answers from kube-proxy's
// health port. The Service exists only while a LoadBalancer needs it, and for a short time afterward. Start
// reading at Source.Reconcile.
package directprobe

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// linger is how long the Service outlives its last use. Proxies probe for ten more minutes, and
	// would otherwise remember a failure.
	linger = 15 * time.Minute
	// syncTimeout leaves the reconcile that calls Ensure time for its other writes. If the API server
	// is slower, Reconcile completes the Service.
	syncTimeout = 2 * time.Second
	// ensureInterval is how long Ensure relies on the previous attempt.
	ensureInterval = 10 * time.Second
)

func key() syncer.Key {
	return syncer.Key{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DirectProbeService}
}

// Source implements syncer.Source and syncer.DirectProbe.
type Source struct {
	env     *syncer.Env
	trigger syncer.Trigger

	// lock guards the fields below, and serializes writes. It is a channel so that Ensure can stop waiting.
	lock chan struct{}
	// needed is when the Service was last known to be needed, or when the agent started.
	needed time.Time
	inUse  bool
	// synced and err are the time and the result of the last attempt to write the Service.
	synced time.Time
	err    error
}

// NewSource returns the source for the probe Service.
func NewSource(env *syncer.Env) *Source {
	return &Source{env: env, lock: make(chan struct{}, 1), needed: time.Now()}
}

// Controllers returns the controller for the Service with which proxies test direct forwarding to this
// cluster's Nodes. That Service has the Nodes as endpoints, and exists only while a LoadBalancer needs it and
// shortly afterward.
func (r *Source) Controllers() []syncer.Controller {
	enqueueIf := func(ok bool) []syncer.Key {
		if ok {
			return []syncer.Key{key()}
		}
		return nil
	}
	watches := []syncer.Watch{
		r.trigger.Watch(),
		syncer.WatchKind(syncer.Hub, func(_ context.Context, e syncer.WatchEvent[*clusterv1.LoadBalancer]) []syncer.Key {
			if e.Old != nil {
				return enqueueIf(needsProbe(*e.Old) != needsProbe(*e.Object))
			}
			return enqueueIf(needsProbe(*e.Object))
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Service]) []syncer.Key {
			return enqueueIf(client.ObjectKeyFromObject(e.Object) == key())
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*discoveryv1.EndpointSlice]) []syncer.Key {
			return enqueueIf(e.Object.Namespace == key().Namespace && e.Object.Labels[discoveryv1.LabelServiceName] == v1alpha1.DirectProbeService)
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Node]) []syncer.Key {
			return enqueueIf(e.Old == nil || !slices.Equal(e.Old.Status.Addresses, e.Object.Status.Addresses))
		}),
	}
	return []syncer.Controller{{Name: "direct-probe", Reconciler: r, Workers: 1, Watches: watches}}
}

// Resync implements syncer.Source. The Service has no objects in the hub.
func (*Source) Resync(context.Context, *syncer.Snapshot) (bool, error) { return true, nil }

func needsProbe(l clusterv1.LoadBalancer) bool {
	return translate.RequestsDirect(&l) && translate.ForService(&l)
}

// Ensure implements syncer.DirectProbe. The source for Services calls it while a Service's direct forwarding is being
// tested. It writes the probe Service at most once per ensureInterval, and returns the result of the last attempt.
func (r *Source) Ensure(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	select {
	case r.lock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("writing Service %s: %w", key(), ctx.Err())
	}
	defer func() { <-r.lock }()

	r.needed = time.Now()
	if time.Since(r.synced) > ensureInterval {
		r.err = r.sync(ctx)
		r.synced = time.Now()
		r.trigger.Enqueue(key())
	}
	return r.err
}

// Reconcile maintains the Service with which proxies test direct forwarding to the Nodes. It keeps the Service
// while a LoadBalancer requests direct forwarding, and deletes it only after linger, because proxies continue
// to probe for a while and would remember a failure.
func (r *Source) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	balancers := &clusterv1.LoadBalancerList{}
	if err := r.env.Hub.List(ctx, balancers, client.InNamespace(r.env.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing LoadBalancers: %w", err)
	}
	existing, err := syncer.Get[*v1.Service](ctx, r.env.Tenant, key())
	if err != nil {
		return reconcile.Result{}, err
	}

	r.lock <- struct{}{}
	defer func() { <-r.lock }()
	wasInUse := r.inUse
	r.inUse = slices.ContainsFunc(balancers.Items, needsProbe)
	if r.inUse || wasInUse {
		r.needed = time.Now()
	}

	var result reconcile.Result
	if !r.inUse {
		if existing == nil {
			return result, nil
		}
		result.RequeueAfter = linger - time.Since(r.needed)
		if result.RequeueAfter <= 0 {
			return reconcile.Result{}, r.record("deleting", "service", deleteService(ctx, r.env.Tenant))
		}
	}

	r.err = r.sync(ctx)
	r.synced = time.Now()
	return result, r.err
}

// deleteService deletes the Service, if it exists. Kubernetes then deletes its EndpointSlices.
func deleteService(ctx context.Context, tenant client.Client) error {
	if err := client.IgnoreNotFound(tenant.Delete(ctx, newService())); err != nil {
		return fmt.Errorf("deleting Service %s: %w", key(), err)
	}
	return nil
}

// sync creates the probe Service if it is missing, updates its EndpointSlices, and publishes the probe address in its
// status, so that kube-proxy accepts the proxies' test packets.
func (r *Source) sync(ctx context.Context) error {
	s, err := r.getOrCreate(ctx)
	if err != nil {
		return err
	}
	if err := r.syncSlices(ctx, s); err != nil {
		return err
	}

	ingress := ingressOf(s)
	if equality.Semantic.DeepEqual(s.Status.LoadBalancer.Ingress, ingress) {
		return nil
	}
	next := s.DeepCopy()
	next.Status.LoadBalancer.Ingress = ingress
	patch := client.MergeFromWithOptions(s, client.MergeFromWithOptimisticLock{})
	return r.record("writing", "status", r.env.Tenant.Status().Patch(ctx, next, patch, client.FieldOwner(v1alpha1.AgentFieldManager)))
}

// getOrCreate returns the Service with which proxies test direct forwarding, and creates it if necessary. It
// asks the API server after a cache miss, because the cache may not show a recent creation yet.
func (r *Source) getOrCreate(ctx context.Context) (*v1.Service, error) {
	for _, from := range []client.Reader{r.env.Tenant, r.env.TenantLive} {
		if s, err := syncer.Get[*v1.Service](ctx, from, key()); s != nil || err != nil {
			return s, err
		}
	}

	s := newService()
	err := r.env.Tenant.Create(ctx, s, client.FieldOwner(v1alpha1.AgentFieldManager))
	r.env.Metrics.RecordWrite(syncer.Tenant, "service", err)
	if err != nil {
		return nil, fmt.Errorf("creating Service %s: %w", key(), err)
	}
	return s, nil
}

// syncSlices creates, updates and deletes the EndpointSlices of the probe Service s, so that each Node is its own
// endpoint and answers the proxies' test itself.
func (r *Source) syncSlices(ctx context.Context, s *v1.Service) error {
	nodes := &v1.NodeList{}
	if err := r.env.Tenant.List(ctx, nodes); err != nil {
		return fmt.Errorf("listing Nodes: %w", err)
	}
	existing, err := syncer.List[*discoveryv1.EndpointSlice](ctx, r.env.Tenant, &discoveryv1.EndpointSliceList{},
		client.InNamespace(s.Namespace), client.MatchingLabels(sliceLabels()))
	if err != nil {
		return err
	}

	var errs []error
	owner := client.FieldOwner(v1alpha1.AgentFieldManager)
	for _, want := range slicesOf(s, nodes.Items, r.env.KubeProxyPort) {
		have := existing[client.ObjectKeyFromObject(want)]
		delete(existing, client.ObjectKeyFromObject(want))
		switch {
		case have == nil:
			errs = append(errs, r.record("creating", "endpointslice", r.env.Tenant.Create(ctx, want, owner)))
		case !sameSlice(have, want):
			want.ResourceVersion = have.ResourceVersion
			errs = append(errs, r.record("updating", "endpointslice", r.env.Tenant.Update(ctx, want, owner)))
		}
	}
	for _, obsolete := range existing {
		errs = append(errs, r.record("deleting", "endpointslice", client.IgnoreNotFound(r.env.Tenant.Delete(ctx, obsolete.DeepCopy()))))
	}
	return errors.Join(errs...)
}

// record counts a write. It ignores the errors of a stale cache, whose update triggers a reconcile.
func (r *Source) record(verb, what string, err error) error {
	r.env.Metrics.RecordWrite(syncer.Tenant, what, err)
	if err == nil || apierrors.IsAlreadyExists(err) || apierrors.IsConflict(err) {
		return nil
	}
	return fmt.Errorf("%s %s of Service %s: %w", verb, what, key(), err)
}
