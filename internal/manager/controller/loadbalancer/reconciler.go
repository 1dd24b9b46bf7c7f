package loadbalancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/throttle"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Options configures a Reconciler.
type Options struct {
	Logger   *slog.Logger
	Client   client.Client
	Backends backend.Registry
	// Queue lets backends and other controllers enqueue LoadBalancers.
	Queue   *kube.Queue
	Metrics *Metrics
	// Events records Ready transitions of LoadBalancers that no agent manages.
	Events kube.Recorder[*clusterv1.LoadBalancer]
	Now    func() time.Time
}

// Reconciler reconciles LoadBalancers.
type Reconciler struct {
	Options
	// fairQueue serializes spec changes within each namespace. A change causes several API writes, so
	// one busy tenant could otherwise starve the others. Creations, deletions and status updates do
	// not wait.
	fairQueue *throttle.FairQueue[ipam.Ref]
	// superseded maps each ipam.Ref to the resource version that the last status update replaced,
	// until the cache has that update.
	superseded sync.Map
}

// New returns a reconciler.
func New(o Options) *Reconciler {
	r := &Reconciler{Options: o}
	r.fairQueue = throttle.NewFairQueue(r.Enqueue)
	return r
}

// Enqueue schedules a reconcile of a LoadBalancer.
func (r *Reconciler) Enqueue(ref ipam.Ref) { r.Queue.Add(ref.Namespace, ref.Name) }

// Reconcile validates one LoadBalancer, finds its targets, runs its backend and writes its status. For a
// deleted LoadBalancer, it has every backend free its resources.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	ref := ipam.Ref{Namespace: req.Namespace, Name: req.Name}
	l := &clusterv1.LoadBalancer{}
	if err := r.Client.Get(ctx, req.NamespacedName, l); err != nil {
		if client.IgnoreNotFound(err) != nil {
			return reconcile.Result{}, fmt.Errorf("reading LoadBalancer %s: %w", ref, err)
		}
		r.forget(ref)
		var errs []error
		for _, b := range r.Backends {
			errs = append(errs, b.Forget(ctx, ref))
		}
		return reconcile.Result{}, errors.Join(errs...)
	}
	if l.DeletionTimestamp != nil {
		r.forget(ref)
		return r.reconcileDelete(ctx, l)
	}
	if version, _ := r.superseded.Load(ref); version == l.ResourceVersion {
		return reconcile.Result{}, nil // A write would conflict. The update's event starts another reconcile.
	}
	r.superseded.Delete(ref)

	done := r.fairQueue.TryAcquire(ref.Namespace, ref, specVersion(l))
	if done == nil {
		return reconcile.Result{RequeueAfter: throttle.RequeueAfter}, nil // The namespace is throttled. This requeue is a fallback: fairQueue enqueues the LoadBalancer when it may proceed.
	}
	defer done()
	in, err := r.inputs(ctx, l)
	if err != nil {
		return reconcile.Result{}, err
	}
	if err := r.prepare(ctx, l, in); err != nil {
		return reconcile.Result{}, err
	}
	in.Problems = translate.Validate(l, in.Class, in.Tenant)
	if err := r.resolveTargets(ctx, in); err != nil {
		return reconcile.Result{}, err
	}
	return r.ensure(ctx, in)
}

// ensure runs the LoadBalancer's backend. The class may have used a different backend before, so
// the other backends first free any resources that they hold for the LoadBalancer.
func (r *Reconciler) ensure(ctx context.Context, in *backend.Request) (reconcile.Result, error) {
	l, chosen := in.LoadBalancer, r.Backends.For(in)
	for _, b := range r.Backends {
		if b.Type() == chosen.Type() {
			continue
		}
		switch wait, err := b.Release(ctx, in); {
		case err == nil && wait.Reason == clusterv1.ReasonWaitingForProvider:
			return reconcile.Result{RequeueAfter: wait.RequeueAfter}, r.reportBlocked(ctx, l, wait)
		case err != nil, wait.Reason != "":
			return reconcile.Result{RequeueAfter: wait.RequeueAfter}, err
		case wait.RequeueAfter > 0:
			r.Queue.AddAfter(l.Namespace, l.Name, wait.RequeueAfter)
		}
	}
	generation := l.Generation
	status, err := chosen.Ensure(ctx, in)
	if err != nil {
		return reconcile.Result{}, err
	}
	if l.Generation != generation { // The backend changed the spec. Exempt that change from throttling.
		r.fairQueue.MarkProcessed(in.Ref(), specVersion(l))
	}
	return reconcile.Result{RequeueAfter: status.RequeueAfter}, r.writeStatus(ctx, in, status)
}

// writeStatus writes the status that a backend has computed, unless the backend asks to skip or postpone the
// write. It then updates the metrics, and emits events if an address or the reason of the Ready condition has
// changed.
func (r *Reconciler) writeStatus(ctx context.Context, in *backend.Request, status backend.Status) error {
	if status.Unchanged {
		return nil
	}
	old := in.LoadBalancer
	next := old.DeepCopy()
	next.Status = backend.Describe(in, status)
	if status.Postpone != nil && !equality.Semantic.DeepEqual(old.Status, next.Status) && status.Postpone() {
		return nil
	}

	wrote, err := kube.PatchStatusWithLock(ctx, r.Client, old, next)
	if err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", old.Namespace, old.Name, err)
	}
	if next.ResourceVersion != old.ResourceVersion {
		r.superseded.Store(in.Ref(), old.ResourceVersion)
	}
	if status.Written != nil {
		status.Written()
	}

	reason := readyReason(&next.Status)
	r.Metrics.state(in.Ref(), reason)
	if !wrote {
		return nil
	}
	r.warnIfRenumbered(old, next)
	if reason == readyReason(&old.Status) {
		return nil
	}

	if !status.AlreadyProgrammed && meta.IsStatusConditionTrue(next.Status.Conditions, clusterv1.ConditionProgrammed) {
		r.Metrics.programmed(r.Now().Sub(old.CreationTimestamp.Time)) //wallclock: only feeds a metric
	}
	r.recordEvent(next, reason)
	return nil
}

// prepare sets the default class and adds the finalizer. It must run before any address is
// allocated.
func (r *Reconciler) prepare(ctx context.Context, l *clusterv1.LoadBalancer, in *backend.Request) error {
	old := l.DeepCopy()
	if l.Spec.ClassName == "" && in.Class != nil {
		l.Spec.ClassName = in.Class.Name
	}
	controllerutil.AddFinalizer(l, clusterv1.Finalizer)
	if l.Spec.ClassName == old.Spec.ClassName && len(l.Finalizers) == len(old.Finalizers) {
		return nil
	}
	if err := kube.PatchWithLock(ctx, r.Client, old, l); err != nil {
		return fmt.Errorf("setting the class and finalizer of LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	r.fairQueue.MarkProcessed(ipam.Ref{Namespace: l.Namespace, Name: l.Name}, specVersion(l))
	return nil
}

func readyReason(s *clusterv1.LoadBalancerStatus) string {
	if c := meta.FindStatusCondition(s.Conditions, clusterv1.ConditionReady); c != nil {
		return c.Reason
	}
	return ""
}

// recordEvent emits an event for a change of the Ready condition. It skips LoadBalancers that an
// agent manages, because the agent emits events on the Service.
func (r *Reconciler) recordEvent(l *clusterv1.LoadBalancer, reason string) {
	if l.Annotations[v1alpha1.AnnotationOrigin] != "" || r.Events == nil {
		return
	}
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionReady)
	kind, message := "Warning", c.Message
	if c.Status == metav1.ConditionTrue {
		kind, message = "Normal", fmt.Sprintf("The load balancer is serving on %s.", backend.JoinAddresses(l.Status.Addresses))
		if len(l.Status.Addresses) == 0 {
			message = "Another system manages this load balancer. Fairlead only delays the deletion of Machines until they are drained."
		}
	}
	r.Events.Event(l, kind, reason, message)
}

// warnIfRenumbered emits an event if an address was replaced or withdrawn. Like recordEvent, it leaves
// the LoadBalancers of agents to them.
func (r *Reconciler) warnIfRenumbered(before, after *clusterv1.LoadBalancer) {
	was, is := before.Status.Addresses, after.Status.Addresses
	isGone := func(a clusterv1.LoadBalancerAddress) bool {
		return !slices.ContainsFunc(is, func(b clusterv1.LoadBalancerAddress) bool { return a.Value == b.Value })
	}
	if after.Annotations[v1alpha1.AnnotationOrigin] != "" || r.Events == nil || !slices.ContainsFunc(was, isGone) {
		return
	}
	r.Events.Event(after, "Warning", "AddressChanged", fmt.Sprintf("The address changed from %s to %s. Update DNS records and clients.",
		backend.JoinAddresses(was), cmp.Or(backend.JoinAddresses(is), "none")))
}

// specVersion returns a key that changes whenever the spec of l changes or l is recreated.
func specVersion(l *clusterv1.LoadBalancer) string { return fmt.Sprint(l.UID, "/", l.Generation) }

func (r *Reconciler) forget(ref ipam.Ref) {
	r.Metrics.forget(ref)
	r.superseded.Delete(ref)
	r.fairQueue.Forget(ref.Namespace, ref)
}
