package machine

import (
	"context"
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

var errIsHub = errors.New("this cluster is the hub, so the manager already handles its Machines; run the agent without --management")

// adapter syncs a management cluster's LoadBalancers to the hub. It pauses while a Fairlead manager
// runs in the same cluster, because both would reconcile the same Machines.
type adapter struct {
	*syncer.Env
	*syncer.Loop[*clusterv1.LoadBalancer, *clusterv1.LoadBalancer]
	writer  *syncer.Writer
	trigger syncer.Trigger
	proxied func(class string) (yes, known bool)
	// enqueueMachines notifies the Machine controllers that a LoadBalancer's objects in the hub
	// changed.
	enqueueMachines func(syncer.Key)
	breaker         *circuitBreaker
	managers        *managerDetector
	deletedGroups   syncer.Deletions[syncer.Key]
}

// NewSource returns the syncer.Source that copies a management cluster's LoadBalancers to the hub.
// It also adds the Machine controllers to mgr.
func NewSource(env *syncer.Env, mgr manager.Manager, setup SetupFunc) (syncer.Source, error) {
	if env.HubUID == env.ClusterUID {
		return nil, errIsHub
	}
	r := &adapter{Env: env, writer: syncer.NewWriter(env), proxied: env.Defaults.Proxied, breaker: newCircuitBreaker(), managers: newManagerDetector(env.TenantLive, env.Log)}
	r.Loop = syncer.NewLoop[*clusterv1.LoadBalancer, *clusterv1.LoadBalancer]("mirrors", r.writer, r)
	env.Metrics.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_agent_paused", Help: "1 if the agent has paused reconciling Machines and Clusters because a Fairlead manager is active in the same management cluster, otherwise 0.",
	}, r.managers.pausedGauge))
	r.managers.changed = func(ctx context.Context) {
		all, err := syncer.List[*clusterv1.LoadBalancer](ctx, r.Tenant, &clusterv1.LoadBalancerList{}, client.UnsafeDisableDeepCopy)
		if err != nil {
			r.Log.Error("failed to enqueue LoadBalancers after the agent paused or resumed reconciling Machines", "err", err)
		}
		for key := range all {
			r.trigger.Enqueue(key)
		}
	}
	var err error
	if r.enqueueMachines, err = setup(mgr, r); err != nil {
		return nil, err
	}
	return r, mgr.Add(r.managers)
}

func (r *adapter) Controllers() []syncer.Controller {
	controllers := r.Loop.Controllers()
	controllers[0].Reconciler = r
	return controllers
}

func (r *adapter) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	if reason, known := r.managers.pauseReason(); reason != "" {
		ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		defer cancel()
		return r.reportPaused(ctx, req.NamespacedName, reason, known)
	}
	return r.Loop.Reconcile(ctx, req)
}

func (*adapter) HubName(key syncer.Key) string { return hubname.Mirror(key) }

func (*adapter) OriginKind() v1alpha1.OriginKind { return v1alpha1.OriginLoadBalancer }

func (*adapter) Origin(o metav1.Object) (syncer.Key, bool) { return hubname.MirroredFrom(o) }

func (*adapter) NewLists() (tenant, hub client.ObjectList) {
	return &clusterv1.LoadBalancerList{}, &clusterv1.LoadBalancerList{}
}

// Watches returns the additional watches for copying a Cluster API management cluster's LoadBalancers to the
// hub. Changes in the hub also wake the Machine controllers, because a Machine's deletion waits until the hub
// reports it as drained. Deleted local TargetGroups are remembered, unless they are only moving to another
// cluster.
func (r *adapter) Watches() []syncer.Watch {
	notify := func(keys []syncer.Key) []syncer.Key {
		for _, key := range keys {
			r.enqueueMachines(key)
		}
		return keys
	}
	return []syncer.Watch{
		r.trigger.Watch(),
		syncer.WatchSource(source.Channel(r.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(r.allLoadBalancers))),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
			if key := client.ObjectKeyFromObject(e.Object); e.Type == syncer.Created {
				r.deletedGroups.Forget(key)
			} else if e.Type == syncer.Deleted && !contract.IsMoving(e.Object) {
				r.deletedGroups.Add(key)
			}
			if of, _, ok := ParseLocalGroup(e.Object); ok {
				return []syncer.Key{of}
			}
			return nil
		}),
		syncer.WatchKind(syncer.Hub, func(_ context.Context, e syncer.WatchEvent[*clusterv1.LoadBalancer]) []syncer.Key {
			notify(e.Owners(hubname.MirroredFrom))
			return nil // syncer.Loop already enqueues the LoadBalancer
		}),
		syncer.WatchWritten(r.writer, func(e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
			return notify(e.Owners(hubname.MirroredFrom))
		}),
	}
}

func owns(key syncer.Key, o metav1.Object) bool {
	origin, ok := hubname.MirroredFrom(o)
	return ok && origin == key
}

func (*adapter) Observe(e syncer.WatchEvent[*clusterv1.LoadBalancer]) bool {
	return e.Type == syncer.Deleted && !contract.IsMoving(e.Object)
}

// Decide tells the sync loop what to do with the hub's copy of l: sync it while l targets Machines, leave it in place
// during clusterctl move, and otherwise release it if l has the agent's finalizer.
func (*adapter) Decide(l, _ *clusterv1.LoadBalancer) syncer.Action {
	switch {
	case l.DeletionTimestamp == nil && ShouldMirror(l):
		return syncer.Sync
	case !controllerutil.ContainsFinalizer(l, clusterv1.MirrorFinalizer):
		return syncer.Skip
	case contract.IsMoving(l):
		return syncer.Detach // After clusterctl move, the agent in the destination cluster takes over the hub objects.
	}
	return syncer.Release
}

// Prepare sets the finalizer, the default class and the hub's UID on l before l is copied to the hub. The
// recorded UID changes to that of a replacement hub only once its proxies serve l. Until then, the agent does
// not trust that hub's reports that a Machine is drained.
func (r *adapter) Prepare(ctx context.Context, l, have *clusterv1.LoadBalancer) (time.Duration, error) {
	if r.Decide(l, have) != syncer.Sync {
		return 0, nil
	}
	next := l.DeepCopy()
	controllerutil.AddFinalizer(next, clusterv1.MirrorFinalizer)
	if next.Spec.ClassName == "" {
		next.Spec.ClassName = r.Defaults.Class()
	}
	if recorded := l.Annotations[clusterv1.HubUIDAnnotation]; r.HubUID != "" && recorded != r.HubUID && (recorded == "" || r.isServed(l, have)) {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, clusterv1.HubUIDAnnotation, r.HubUID)
	}
	if equality.Semantic.DeepEqual(l, next) {
		return 0, nil
	}
	return syncer.CacheTimeout, r.patchLocal(ctx, l, next, false)
}

// Desired returns the hub's copies of the management cluster's LoadBalancer l and its TargetGroups, and a function
// that copies the hub's status back to l. have is the existing copy, or nil. If l cannot be copied, for example
// because of a name conflict or an unsuitable class, the Mirrored condition says why.
func (r *adapter) Desired(ctx context.Context, l, have *clusterv1.LoadBalancer, snapshot *syncer.Snapshot) (set syncer.Objects, report syncer.ReportFunc, err error) {
	of, want := Key(l), NewDesired(l, have)
	var problem *diagnostic.Problem
	report = func(ctx context.Context, res syncer.Result) (time.Duration, error) {
		if res.Problem != nil {
			// If only a TargetGroup write failed, the status of the hub's LoadBalancer is still valid.
			problem, res.InSync = res.Problem, want.Matches(have)
			if problem.Reason == clusterv1.ReasonNameConflict {
				problem.Message += "; rename this LoadBalancer, or ask the hub administrator to delete the conflicting object"
			}
		}
		next := l.DeepCopy()
		next.Status = Status(l, have, res.InSync, fmt.Sprintf("LoadBalancer %s in namespace %s of the hub", hubname.Mirror(of), r.Namespace), problem)
		return 0, r.updateStatus(ctx, l, next)
	}
	classChanged := have != nil && have.Spec.ClassName != l.Spec.ClassName
	switch proxied, known := r.proxied(l.Spec.ClassName); {
	case snapshot != nil:
		if l.Spec.ClassName == "" || classChanged {
			return set, report, nil
		}
	case have != nil && !owns(of, have):
		problem = &diagnostic.Problem{Reason: clusterv1.ReasonNameConflict, Message: fmt.Sprintf("an unrelated LoadBalancer named %s already exists in the hub; rename this LoadBalancer, or ask the hub administrator to delete the other one", have.Name)}
	case have != nil && have.DeletionTimestamp != nil:
		problem = &diagnostic.Problem{Reason: clusterv1.ReasonDeleting, Message: "the copy of this LoadBalancer in the hub is being deleted and will then be recreated"}
		set.RequeueAfter = syncer.DeletionPollInterval
	case known && !proxied && l.Spec.ClassName != "":
		problem = &diagnostic.Problem{Reason: clusterv1.ReasonNotSupported, Message: fmt.Sprintf("LoadBalancerClass %q in the hub does not use Fairlead proxies, so draining of Machines cannot be confirmed; recreate the LoadBalancer with a class that sets spec.proxy", l.Spec.ClassName)}
		set.RequeueAfter = syncer.RejectedRetry
	}
	if problem != nil {
		return set, report, nil
	}
	set, err = r.groups(ctx, of, snapshot)
	switch {
	case l.Spec.ClassName == "":
		problem = &diagnostic.Problem{Reason: clusterv1.ReasonNoClass, Message: "spec.className is empty and the hub has no default class for this Tenant; set spec.className"}
		set.RequeueAfter = syncer.RejectedRetry
	case classChanged: // The class is immutable, so delete and recreate the hub's LoadBalancer.
		set.Primary, set.RequeueAfter = &syncer.Change{Current: have}, syncer.DeletionPollInterval
	default:
		set.Primary = &syncer.Change{Desired: syncer.LoadBalancer(hubname.Mirror(of), want.Annotations, want.Spec), Current: have, Serial: true}
	}
	return set, report, err
}

// allLoadBalancers returns a request for each LoadBalancer of the management cluster.
func (r *adapter) allLoadBalancers(ctx context.Context, _ client.Object) (requests []reconcile.Request) {
	all, err := syncer.List[*clusterv1.LoadBalancer](ctx, r.Tenant, &clusterv1.LoadBalancerList{})
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list LoadBalancers after the Tenant or a class changed", "err", err)
	}
	for key := range all {
		requests = append(requests, reconcile.Request{NamespacedName: key})
	}
	return requests
}

// AddFinalizer does nothing, because Prepare has added the finalizer.
func (*adapter) AddFinalizer(_ context.Context, _, _ *clusterv1.LoadBalancer) error { return nil }

// ClearStatus does nothing: a LoadBalancer keeps its last status when its copy in the hub is
// deleted.
func (*adapter) ClearStatus(context.Context, *clusterv1.LoadBalancer) error { return nil }

func (r *adapter) RemoveFinalizer(ctx context.Context, l *clusterv1.LoadBalancer) error {
	next := l.DeepCopy()
	controllerutil.RemoveFinalizer(next, clusterv1.MirrorFinalizer)
	delete(next.Annotations, clusterv1.HubUIDAnnotation)
	return r.patchLocal(ctx, l, next, false)
}

func (*adapter) Forget(syncer.Key) {}

func (*adapter) RetentionEvent(of syncer.Key, until time.Time) syncer.Event {
	return syncer.Event{Name: fmt.Sprintf("fairlead-agent.mirrors.%x", until.Unix()), Warning: true, Reason: feedback.ReasonLoadBalancersMissing,
		Note: fmt.Sprintf("LoadBalancer %s and possibly others are missing from this cluster, but the agent did not see them being deleted, which can happen after a restore from a backup. The hub keeps serving them until %s and lists them in the Tenant's Ready condition. "+
			"Recreate a LoadBalancer to keep its address. To release the address now, recreate the LoadBalancer and then delete it", of, until.UTC().Format(time.RFC3339))}
}

// isServed reports whether the hub's copy of l is up to date and served by the proxies.
func (r *adapter) isServed(l, have *clusterv1.LoadBalancer) bool {
	want := NewDesired(l, have)
	return want.Matches(have) && IsProgrammed(have)
}

func (r *adapter) updateStatus(ctx context.Context, l, next *clusterv1.LoadBalancer) error {
	if equality.Semantic.DeepEqual(l.Status, next.Status) {
		return nil
	}
	return r.patchLocal(ctx, l, next, true)
}

// patchLocal patches a LoadBalancer in the management cluster. It uses optimistic locking because
// the Machine controller also writes to it. Conflict and NotFound errors are ignored, since the
// change triggers another reconcile.
func (r *adapter) patchLocal(ctx context.Context, l, next *clusterv1.LoadBalancer, status bool) error {
	patch := client.MergeFromWithOptions(l, client.MergeFromWithOptimisticLock{})
	var err error
	if status {
		err = r.Tenant.Status().Patch(ctx, next, patch, client.FieldOwner(v1alpha1.AgentFieldManager))
	} else {
		err = r.Tenant.Patch(ctx, next, patch, client.FieldOwner(v1alpha1.AgentFieldManager))
	}
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		return nil
	}
	r.Metrics.RecordWrite(syncer.Tenant, "loadbalancer", err)
	if err != nil {
		return fmt.Errorf("writing LoadBalancer %s: %w", Key(l), err)
	}
	return nil
}
