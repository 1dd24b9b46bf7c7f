package provider

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/sdk/contract"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

type reconciler struct {
	Options
	kind   schema.GroupVersionKind
	list   client.ObjectList
	client client.Client
	// live bypasses the cache, so that stale data cannot trigger changes at the provider.
	live   client.Reader
	mapper meta.RESTMapper
	events events.EventRecorder
	log    logr.Logger
	calls  *callRunner

	mu      sync.Mutex
	records map[types.UID]*record
	uids    map[types.NamespacedName]types.UID
}

// record is the in-memory state for one object. Losing it in a restart only causes extra provider
// calls and longer drains.
type record struct {
	// ensured and targets are the serialized arguments of the last successful Ensure and SetTargets
	// calls. They are used to skip redundant calls.
	ensured, targets string
	stopped          map[string]time.Time
	failed           failedUpdate
	// creationReason is the reason of the event to emit once the load balancer exists. It is set before
	// the call that creates the load balancer, because a call that times out may still succeed.
	creationReason string
	// resyncAt is the time reserved in Options.Budget.
	resyncAt time.Time
	// failures counts consecutive failed reconciles, and idlePolls counts consecutive polls without a
	// status change.
	failures, idlePolls int
	// host, lookedUp and resolves cache the last DNS lookup.
	host     string
	lookedUp time.Time
	resolves bool
}

// failedUpdate records when to retry a failed Provider.Ensure call, so that reconciles caused by
// target changes do not bypass the backoff. key identifies the desired state that failed.
type failedUpdate struct {
	key     string
	problem *diagnostic.Problem
	mode    requeueMode
	times   int
	retryAt time.Time
}

// recordFailure schedules the next Ensure attempt and returns how to requeue the object.
func (a *failedUpdate) recordFailure(u requeueMode, key string, o Options) requeueMode {
	if a.key != key {
		*a = failedUpdate{key: key}
	}
	wait := o.Resync
	if u == requeueBackoff {
		u, wait = requeuePoll, backoff.Exponential(o.Poll, maxBackoff, a.times)
	}
	a.mode, a.retryAt = u, time.Now().Add(wait)
	a.times++
	return u
}

// record returns the in-memory state that is kept between reconciles of a provider object, such as its
// backoff. An object that was recreated under the same name starts with new state. An empty uid means that the
// object is gone: record then drops its state and returns nil.
func (r *reconciler) record(key types.NamespacedName, uid types.UID) *record {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old, ok := r.uids[key]; ok && old != uid {
		delete(r.records, old)
		delete(r.uids, key)
	}
	if uid == "" {
		return nil
	}
	r.uids[key] = uid
	if r.records[uid] == nil {
		r.records[uid] = &record{stopped: map[string]time.Time{}}
	}
	return r.records[uid]
}

func specOf(o client.Object) (*contract.Spec, bool) {
	x, ok := o.(Object)
	if !ok {
		return nil, false
	}
	spec, _ := x.Contract()
	return spec, true
}

func copyOf(o Object) (Object, error) {
	c, ok := o.DeepCopyObject().(Object)
	if !ok {
		return nil, fmt.Errorf("DeepCopyObject of %T returned %T; regenerate the deepcopy functions", o, o.DeepCopyObject())
	}
	return c, nil
}

// scope holds the state of a single reconcile.
type scope struct {
	*reconciler
	object Object
	rec    *record
	// tenant owns the object's namespace, or is nil.
	tenant *v1alpha1.Tenant
	// class is the LoadBalancer's class, or nil.
	class *v1alpha1.LoadBalancerClass
	// blocked explains why the Tenant's load balancer must have no targets.
	blocked *diagnostic.Problem
	// sourceRanges is the LoadBalancer's spec.sourceRanges.
	sourceRanges []string
	report
}

// Reconcile makes the external load balancer match the provider's custom resource. It calls each
// Provider method at most once, and writes the status at most once.
func (r *reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o, err := copyOf(r.Kind)
	if err != nil {
		return reconcile.Result{}, err
	}
	if err := r.client.Get(ctx, req.NamespacedName, o); apierrors.IsNotFound(err) {
		r.record(req.NamespacedName, "")
		return reconcile.Result{}, nil
	} else if err != nil {
		return reconcile.Result{}, fmt.Errorf("reading the provider object: %w", err)
	}
	p := &scope{reconciler: r, object: o, rec: r.record(req.NamespacedName, o.GetUID())}
	after, err := p.run(ctx)
	wrote := false
	if err == nil {
		wrote, err = p.writeStatus(ctx)
	}
	if apierrors.IsConflict(err) { // The object changed concurrently, or the cache is stale.
		return reconcile.Result{RequeueAfter: r.Poll}, nil
	}
	if err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: p.requeueAfter(after, wrote)}, nil
}

// requeueMode selects when to reconcile again. Higher values take precedence.
type requeueMode int

const (
	requeueNever   requeueMode = iota // Do not requeue.
	requeueResync                     // Requeue after Options.Resync.
	requeuePoll                       // Requeue soon, at intervals that grow while the status is unchanged.
	requeueBackoff                    // Requeue with exponential backoff.
)

// requeueAfter returns the delay before the next reconcile, or 0 for none, and updates the counters behind it.
// Polling slows down while the status is unchanged. For a load balancer without pending changes,
// Options.Budget can postpone the periodic resync to limit the rate of calls to the provider's API.
func (p *scope) requeueAfter(u requeueMode, changed bool) time.Duration {
	switch u {
	case requeueNever:
		return 0
	case requeueBackoff:
		p.rec.failures++
		return backoff.Exponential(p.Poll, maxBackoff, p.rec.failures-1)
	case requeuePoll:
		p.rec.failures = 0
		p.rec.idlePolls++
		if changed {
			p.rec.idlePolls = 1
		}
		if wait := backoff.Exponential(p.Poll, p.Resync, (p.rec.idlePolls-1)/4); wait < p.Resync {
			return wait
		}
	default:
		p.rec.failures, p.rec.idlePolls = 0, 0
	}
	if p.Budget == nil || !p.idle() {
		return p.Resync
	}
	if now := time.Now(); !p.rec.resyncAt.After(now) { // A reconcile for an event keeps its reservation.
		p.rec.resyncAt = p.Budget.reserve(now.Add(p.Resync), p.state.Calls)
	}
	return max(time.Until(p.rec.resyncAt), p.Poll)
}

// idle reports whether no change is pending. Unhealthy targets do not count, because they are normal
// for a Service with externalTrafficPolicy Local.
func (r *report) idle() bool {
	return r.mismatch() == nil && r.planned != nil && r.state.Pending == "" && !slices.ContainsFunc(r.planned.targets, func(t clusterv1.TargetStatus) bool {
		return t.State == contract.StateAdding || t.State == contract.StateRemoving || t.State == contract.StateDisabling
	})
}

// run performs the reconcile. It returns Kubernetes API errors. Errors from the provider are
// reported in the object's status instead.
func (p *scope) run(ctx context.Context) (requeueMode, error) {
	all, err := p.loadBalancers(ctx, p.object)
	if err != nil {
		return requeueNever, err
	}
	if all, err = p.restrictToTenant(ctx, all); err != nil {
		return requeueNever, err
	}
	var l *clusterv1.LoadBalancer
	if len(all) == 1 {
		l = all[0]
		p.sourceRanges = l.Spec.SourceRanges
	}
	var cluster *unstructured.Unstructured
	createdFor := p.object.GetLabels()[v1alpha1.LabelTenant]
	if p.tenant == nil && createdFor == "" {
		if cluster, err = p.cluster(ctx, p.object, l); err != nil {
			return requeueNever, err
		}
	}
	p.paused = pauseMessage(p.object, l, cluster)
	if p.paused != "" {
		return requeueResync, nil
	}
	if p.object.GetDeletionTimestamp() != nil {
		return p.delete(ctx, cluster)
	}
	switch {
	case p.tenant == nil && createdFor != "":
		return p.fail(contract.ReasonNotAllowed, fmt.Sprintf("Tenant %s no longer owns this namespace, so the load balancer is left unchanged. Restore the Tenant, or delete the LoadBalancer.", createdFor)), nil
	case len(all) == 0:
		return p.fail(contract.ReasonNoLoadBalancer, "No LoadBalancer in this namespace refers to this object. Reference it in a LoadBalancer's spec.infrastructureRef."), nil
	case len(all) > 1:
		return p.fail(contract.ReasonMultipleLoadBalancers, fmt.Sprintf("LoadBalancers %s and %s both refer to this object. Use a separate object for each.", all[0].Name, all[1].Name)), nil
	}
	if p.tenant == nil {
		if err := p.loadClass(ctx, l); err != nil {
			return requeueNever, err
		}
	}
	p.describeTargets(l)
	desired, problem, err := p.prepare(ctx, l, cluster)
	if err != nil {
		return requeueNever, err
	}
	if problem != nil {
		p.problem = problem
		return requeueResync, nil
	}
	state, u, err := p.ensure(ctx, desired)
	if state == nil || err != nil {
		return u, err
	}
	targetsMode, err := p.syncTargets(ctx, l, desired.Ref, *state)
	return max(u, targetsMode), err
}

// ensure creates or updates the load balancer and records its ID. If an update fails, it still
// returns the current state so that targets can be synced. A nil state ends the reconcile.
func (p *scope) ensure(ctx context.Context, w Desired) (*State, requeueMode, error) {
	state, err := call(ctx, p.calls, p.object, "Describe", func(ctx context.Context) (State, error) { return p.Provider.Describe(ctx, w.Ref) })
	found := err == nil
	createdID := p.object.GetAnnotations()[contract.CreatedIDAnnotation]
	switch {
	case err != nil && !errors.Is(err, ErrNotFound):
		return nil, p.handleProviderError(ctx, err), nil
	case !found && w.ID != "" && createdID == "":
		p.absent = true
		return nil, p.fail(contract.ReasonNotFound, fmt.Sprintf("spec.id: load balancer %s does not exist at the provider. Correct the ID, or unset spec.id to create a new load balancer.", w.ID)), nil
	case !found && p.rejected != nil:
		p.absent, p.problem = true, p.rejected
		return nil, requeueResync, nil
	}

	p.absent = !found
	if !found {
		p.rec.creationReason = contract.ReasonCreated
		if w.ID != "" {
			p.rec.creationReason = contract.ReasonRecreated
		}
		w.ID = ""
	}
	text, err := json.Marshal(w)
	if err != nil {
		return nil, requeueNever, fmt.Errorf("encoding the desired state: %w", err)
	}
	key := fmt.Sprintf("%s of generation %d", text, p.object.GetGeneration())

	mode := requeueNever
	if found {
		state, mode = p.updateIfNeeded(ctx, w, key, state)
	} else {
		state, err = p.callEnsure(ctx, w, key)
		if err != nil {
			return nil, p.handleProviderError(ctx, err), nil
		}
	}
	if state.ID == "" {
		return nil, p.handleProviderError(ctx, Terminal("provider bug: the returned load balancer has no ID")), nil
	}

	p.state, p.exists, p.absent = &state, true, false
	if p.rec.creationReason != "" {
		p.event(corev1.EventTypeNormal, p.rec.creationReason, "Ensure", "Created external load balancer %s.", state.ID)
		p.rec.creationReason = ""
	}

	spec, _ := p.object.Contract()
	createdByUs := spec.ID == "" || createdID != ""
	// A host that missed the creation has no earlier settings with which it could serve.
	applied := p.rec.ensured == key && (!state.Partial || !found)
	return &state, mode, p.patch(ctx, func(o Object) {
		spec, _ := o.Contract()
		spec.ID = state.ID
		if createdByUs {
			setAnnotation(o, contract.CreatedIDAnnotation, state.ID)
		}
		if applied {
			setAnnotation(o, contract.SourceRangesAnnotation, contract.SourceRangesDigest(w.SourceRanges))
		}
		if e := state.Endpoint; !isSet(endpointOrZero(spec.Endpoint)) && isSet(e) {
			spec.Endpoint = &e
		}
	})
}

// updateIfNeeded updates an existing load balancer, unless it is up to date, the spec was rejected, or
// the same update has failed recently. key identifies w. It returns current if no update succeeded.
func (p *scope) updateIfNeeded(ctx context.Context, w Desired, key string, current State) (State, requeueMode) {
	isUpToDate := len(current.Drift) == 0 && p.rec.ensured == key
	if isUpToDate || p.rejected != nil {
		return current, requeueNever
	}

	failed := &p.rec.failed
	if failed.key == key && time.Now().Before(failed.retryAt) {
		p.problem = failed.problem
		return current, failed.mode
	}

	updated, err := p.callEnsure(ctx, w, key)
	if err != nil {
		p.rec.ensured = "" // The call may have applied a part, so reverting the change needs another one.
		mode := failed.recordFailure(p.handleProviderError(ctx, err), key, p.Options)
		failed.problem = p.problem
		return current, mode
	}
	return updated, requeueNever
}

// callEnsure calls Provider.Ensure. If that succeeds, it records key, which identifies w, as applied.
func (p *scope) callEnsure(ctx context.Context, w Desired, key string) (State, error) {
	state, err := call(ctx, p.calls, p.object, "Ensure", func(ctx context.Context) (State, error) { return p.Provider.Ensure(ctx, w) })
	if err != nil {
		return State{}, err
	}
	p.rec.ensured = key
	p.rec.failed = failedUpdate{}
	return state, nil
}

// syncTargets updates the external load balancer's targets to match the TargetGroups that l
// selects.
func (p *scope) syncTargets(ctx context.Context, l *clusterv1.LoadBalancer, ref Ref, state State) (requeueMode, error) {
	spec, status := p.object.Contract()
	p.checkDNS(ctx, endpointOrZero(spec.Endpoint))
	selected, err := p.selectTargets(ctx, l)
	if err != nil {
		return requeueNever, err
	}
	ref.ID = state.ID
	pl := plan(planInput{
		targets: selected.targets, complete: len(selected.groups) > 0, registered: state.Targets, previousStatus: status.Targets, stopped: p.rec.stopped,
		forbidden: func(address string) bool { return !p.mayServe(address) || selected.refused[address] },
		now:       time.Now(), settle: p.Settle, drainTimeout: selected.drainTimeout,
	})
	p.groups, p.planned = selected.groups, &pl
	p.refusedGroup = selected.problem
	for _, a := range pl.unexpected {
		p.event(corev1.EventTypeWarning, contract.ReasonUnexpectedTarget, "RemoveTarget", "Removing target %s, which was added directly at the provider. Add targets through a TargetGroup instead.", a)
	}
	text, err := json.Marshal(pl.want)
	if err != nil {
		return requeueNever, fmt.Errorf("encoding targets: %w", err)
	}
	if key := string(text); targetsDiffer(pl.want, state.Targets) || p.rec.targets != key {
		if _, err := call(ctx, p.calls, p.object, "SetTargets", func(ctx context.Context) (struct{}, error) {
			return struct{}{}, p.Provider.SetTargets(ctx, ref, pl.want)
		}); err != nil {
			return p.handleProviderError(ctx, err), nil
		}
		p.rec.targets = key
		return requeuePoll, nil
	}
	if pl.inProgress || state.Pending != "" || len(state.Drift) > 0 {
		return requeuePoll, nil
	}
	return requeueResync, nil
}

// delete deletes the external load balancer if this controller created it, and then removes the
// finalizer.
func (p *scope) delete(ctx context.Context, cluster *unstructured.Unstructured) (requeueMode, error) {
	if !controllerutil.ContainsFinalizer(p.object, contract.Finalizer) {
		return requeueNever, nil
	}
	spec, _ := p.object.Contract()
	createdID := p.object.GetAnnotations()[contract.CreatedIDAnnotation]
	if spec.ID != "" && createdID == "" {
		p.event(corev1.EventTypeNormal, contract.ReasonRetained, "Delete", "External load balancer %s was not deleted because it was adopted through spec.id.", spec.ID)
		return requeueNever, p.removeFinalizer(ctx)
	}
	credentials, missing, err := p.credentials(ctx, p.object, cluster)
	if err != nil {
		return requeueNever, err
	}
	if missing != nil {
		p.problem = missing
		return requeuePoll, nil
	}
	ref, err := p.ref(credentials, cluster)
	if err != nil {
		return requeueNever, err
	}
	ref.ID = createdID
	_, err = call(ctx, p.calls, p.object, "Delete", func(ctx context.Context) (struct{}, error) {
		return struct{}{}, p.Provider.Delete(ctx, ref)
	})
	switch {
	case errors.Is(err, ErrNotFound):
		p.event(corev1.EventTypeNormal, contract.ReasonDeleted, "Delete", "Deleted the external load balancer.")
		return requeueNever, p.removeFinalizer(ctx)
	case err != nil:
		return p.handleProviderError(ctx, err), nil
	}
	p.problem = &diagnostic.Problem{Reason: contract.ReasonDeleting, Message: "The external load balancer is being deleted."}
	return requeuePoll, nil
}

func (p *scope) removeFinalizer(ctx context.Context) error {
	err := p.patch(ctx, func(o Object) { controllerutil.RemoveFinalizer(o, contract.Finalizer) })
	p.finalized = err == nil
	return client.IgnoreNotFound(err)
}
