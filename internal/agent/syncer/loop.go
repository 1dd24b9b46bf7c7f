package syncer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/retention"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// workers is high because a worker spends nearly all its time waiting for an API server.
	workers       = 64
	resyncWorkers = 16
	// hubTimeout limits writes to the hub. It is shorter than ReconcileTimeout, to leave time to
	// report a failure.
	hubTimeout = 16 * time.Second
)

// Action is what a Loop does with a tenant object.
type Action int

// The actions of a Loop.
const (
	Skip    Action = iota // do nothing
	Sync                  // apply the hub objects and report the result
	Release               // delete the hub objects, then remove the finalizer
	Detach                // remove the finalizer and keep the hub objects
	Leave                 // like Detach, and clear the status, because the previous cluster serves the hub objects
	Prune                 // delete leftover TargetGroups from the hub
)

// ReportFunc writes a result to the tenant object's status, and returns a requeue delay or 0.
type ReportFunc func(context.Context, Result) (time.Duration, error)

// Adapter maps a tenant object of type T, such as a Service, to hub objects: one primary object of
// type H, such as a LoadBalancer, and its dependencies, such as TargetGroups. In all methods, the
// parameter current is the object found in the hub under the name that HubName returns. It may be
// nil, or an unrelated object with the same name.
type Adapter[T, H Object] interface {
	// HubName returns the name in the hub for a tenant object. Origin is its inverse.
	HubName(Key) string
	Origin(metav1.Object) (Key, bool)
	// OriginKind returns the kind in the origins of its hub objects.
	OriginKind() v1alpha1.OriginKind
	// NewLists returns empty lists of T and H.
	NewLists() (tenant, hub client.ObjectList)
	// Watches returns additional watches. The Loop already watches T and H.
	Watches() []Watch
	// Observe is called for each watch event. It reports whether the object was deleted on purpose,
	// rather than lost in a restore or moved to another cluster.
	Observe(WatchEvent[T]) (deleted bool)

	// Prepare runs first in each reconcile. A nonzero delay ends the reconcile and requeues obj.
	Prepare(ctx context.Context, obj T, current H) (time.Duration, error)
	// Decide returns what to do with obj. It must not have side effects.
	Decide(obj T, current H) Action
	// Desired returns the hub objects that obj needs. After a hub restore, snapshot is non-nil and
	// must be read instead of the hub cache.
	Desired(ctx context.Context, obj T, current H, snapshot *Snapshot) (Objects, ReportFunc, error)
	// Dependencies returns a tenant object's existing supporting objects in the hub, such as
	// TargetGroups.
	Dependencies(context.Context, Key) ([]client.Object, error)

	// AddFinalizer adds the agent's finalizer to obj. It runs in parallel with the writes to the hub.
	AddFinalizer(ctx context.Context, obj T, current H) error
	// ClearStatus removes the status that the agent wrote to the tenant object. It runs in parallel
	// with the deletion of the hub objects.
	ClearStatus(context.Context, T) error
	RemoveFinalizer(context.Context, T) error
	// Forget drops the state kept for an object that no longer exists.
	Forget(Key)
	// RetentionEvent returns the warning that a tenant object has disappeared and that its hub
	// objects are kept until the given time.
	RetentionEvent(key Key, until time.Time) Event
}

// Loop is a reconciler that creates, updates and deletes the hub objects that an Adapter computes.
type Loop[T, H Object] struct {
	name    string
	env     *Env
	writer  *Writer
	adapter Adapter[T, H]

	deleted        Deletions[Key]
	retries        Retries[Key]
	retentionEvent sync.Once
}

// NewLoop returns a Loop whose controller has the given name.
func NewLoop[T, H Object](name string, w *Writer, adapter Adapter[T, H]) *Loop[T, H] {
	return &Loop[T, H]{name: name, env: w.env, writer: w, adapter: adapter}
}

// Controllers implements Source.
func (l *Loop[T, H]) Controllers() []Controller {
	watches := []Watch{
		WatchKind(Tenant, func(_ context.Context, e WatchEvent[T]) []Key {
			key := client.ObjectKeyFromObject(e.Object)
			if l.adapter.Observe(e) {
				l.deleted.Add(key)
			} else if e.Type == Created {
				l.deleted.Forget(key)
			}
			return []Key{key}
		}),
		WatchWritten(l.writer, func(e WatchEvent[H]) []Key { return e.Owners(l.adapter.Origin) }),
	}
	return []Controller{{Name: l.name, Reconciler: l, Workers: workers, Watches: append(watches, l.adapter.Watches()...)}}
}

// Reconcile syncs one tenant object, which may no longer exist.
func (l *Loop[T, H]) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, ReconcileTimeout)
	defer cancel()
	wait, err := l.reconcile(ctx, req.NamespacedName)
	return reconcile.Result{RequeueAfter: wait}, err
}

// reconcile cleans up in the hub if the tenant object no longer exists, and otherwise performs the Action
// that the Adapter chooses. It returns a requeue delay, or 0.
func (l *Loop[T, H]) reconcile(ctx context.Context, key Key) (time.Duration, error) {
	current, err := l.primary(ctx, l.env.Hub, key)
	if err != nil {
		return 0, err
	}
	obj, err := Get[T](ctx, l.env.Tenant, key)
	if err != nil {
		return 0, err
	}
	origin := v1alpha1.NewOrigin(l.adapter.OriginKind(), key).String()
	if !exists(obj) {
		l.env.withdraw(origin, "")
		l.retries.Forget(key)
		l.adapter.Forget(key)
		if !exists(current) {
			return 0, l.collectDependencies(ctx, key)
		}
		return l.collectOrphan(ctx, key, current)
	}
	l.deleted.Forget(key)
	if wait, err := l.adapter.Prepare(ctx, obj, current); wait > 0 || err != nil {
		return wait, err
	}
	action := l.adapter.Decide(obj, current)
	if action != Sync {
		l.env.withdraw(origin, "")
		l.retries.Forget(key)
	}
	switch action {
	case Sync:
		return l.sync(ctx, key, obj, current)
	case Release:
		return l.release(ctx, key, obj, current)
	case Detach:
		return 0, l.adapter.RemoveFinalizer(ctx, obj)
	case Leave:
		if err := l.adapter.ClearStatus(ctx, obj); err != nil {
			return 0, err
		}
		return 0, l.adapter.RemoveFinalizer(ctx, obj)
	case Prune:
		return 0, l.deleteDependencies(ctx, key)
	}
	return 0, nil
}

// primary returns the hub object that has the name of key's primary object, or nil. The object may belong to
// another tenant object; see owns.
func (l *Loop[T, H]) primary(ctx context.Context, from client.Reader, key Key) (H, error) {
	return Get[H](ctx, from, l.env.HubKey(l.adapter.HubName(key)))
}

// owns reports whether the hub object current exists and was created for the tenant object that key
// identifies.
func (l *Loop[T, H]) owns(key Key, current H) bool {
	if !exists(current) {
		return false
	}
	origin, ok := l.adapter.Origin(current)
	return ok && origin == key
}

// apply makes changes on behalf of the tenant object that key identifies.
func (l *Loop[T, H]) apply(ctx context.Context, key Key, set Objects) (Result, error) {
	set.Origins = append(set.Origins, v1alpha1.NewOrigin(l.adapter.OriginKind(), key).String())
	return l.writer.Apply(ctx, set)
}

func (l *Loop[T, H]) delete(ctx context.Context, key Key, objects ...client.Object) error {
	_, err := l.apply(ctx, key, Objects{Obsolete: objects})
	return err
}

// sync writes the hub objects for obj, adds the finalizer, and reports the result in obj's status. A failed
// hub write is only retried at first, and is reported once Retries no longer considers it transient. If obj
// was missing and has reappeared, sync also cancels the delayed deletion that collectOrphan scheduled.
func (l *Loop[T, H]) sync(ctx context.Context, key Key, obj T, current H) (time.Duration, error) {
	set, report, err := l.adapter.Desired(ctx, obj, current, nil)
	if err != nil {
		return 0, err
	}
	// It is safe to add the finalizer in parallel with the hub writes. If obj is deleted before it
	// has the finalizer, collectOrphan deletes its hub objects.
	var finalizerErr error
	var wg sync.WaitGroup
	wg.Go(func() { finalizerErr = l.adapter.AddFinalizer(ctx, obj, current) })
	hubCtx, cancel := context.WithTimeout(ctx, hubTimeout)
	defer cancel()
	res, err := l.apply(hubCtx, key, set)
	if err == nil && set.Primary != nil && exists(set.Primary.Desired) && retainedUntil(current) != "" {
		err = l.writer.setRetention(hubCtx, current, nil)
	}
	wg.Wait()
	if err == nil {
		l.retries.Forget(key)
	} else {
		retry := l.retries.Record(key, set.Primary, err)
		if retry.Problem == nil {
			return 0, errors.Join(finalizerErr, err)
		}
		res.Problem, res.RequeueAfter = retry.Problem, retry.After
		if retry.After > 0 {
			err = nil // requeue after the retry delay; returning an error would use backoff
		}
	}
	if finalizerErr != nil && !errors.Is(finalizerErr, ErrContested) {
		return 0, finalizerErr
	}
	wait, reportErr := report(ctx, res)
	return Soonest(res.RequeueAfter, wait), errors.Join(err, finalizerErr, reportErr)
}

// release removes the hub objects of a tenant object that no longer needs them. It takes several reconciles:
// it deletes the primary object and requeues until that is gone. Only then does it delete the dependencies
// and remove the finalizer, so the tenant object does not disappear before its load balancer does.
func (l *Loop[T, H]) release(ctx context.Context, key Key, obj T, current H) (time.Duration, error) {
	cleared := make(chan error, 1)
	go func() { cleared <- l.adapter.ClearStatus(ctx, obj) }()
	if l.owns(key, current) {
		err := l.delete(ctx, key, current)
		return DeletionPollInterval, errors.Join(<-cleared, err)
	}
	if err := <-cleared; err != nil {
		return 0, err
	}
	// The cache may not show an object that was just created.
	current, err := l.primary(ctx, l.env.HubLive, key)
	if err != nil {
		return 0, err
	}
	if l.owns(key, current) {
		return DeletionPollInterval, l.delete(ctx, key, current)
	}
	if err := l.deleteDependencies(ctx, key); err != nil {
		return 0, err
	}
	if err := l.adapter.RemoveFinalizer(ctx, obj); err != nil {
		return 0, err
	}
	l.env.Log.Info("released load balancer", "source", l.name, "key", key)
	return 0, nil
}

func (l *Loop[T, H]) deleteDependencies(ctx context.Context, key Key) error {
	objects, err := l.adapter.Dependencies(ctx, key)
	if err != nil {
		return err
	}
	return l.delete(ctx, key, objects...)
}

// collectOrphan deletes a hub object whose tenant object is gone. If the agent did not see the
// deletion, it first waits for retention.Duration, because the object may have been lost in a restore. The
// previous cluster's Services and Ingresses stay, because that cluster may still serve them.
func (l *Loop[T, H]) collectOrphan(ctx context.Context, key Key, current H) (time.Duration, error) {
	if current.GetDeletionTimestamp() != nil || !l.owns(key, current) {
		return 0, nil
	}
	if l.adapter.OriginKind().RequestsLoadBalancing() && l.env.FromPreviousCluster(current) {
		return 0, nil
	}
	obj, err := Get[T](ctx, l.env.TenantLive, key)
	if err != nil {
		return 0, err
	}
	keep, until := EvaluateOrphan(OrphanState{Absent: !exists(obj), Deleted: l.deleted.Has(key), RetainUntil: retainedUntil(current), Now: time.Now()})
	log := l.env.Log.With("source", l.name, "key", key, "name", current.GetName())
	switch {
	case keep == "":
		log.Info("deleting hub object because its source in the tenant cluster no longer exists")
		return 0, l.delete(ctx, key, current)
	case until.IsZero():
		log.Debug("keeping hub object", "reason", keep)
		return 0, nil
	}
	if !retention.Evaluate(retainedUntil(current), time.Now()).Recorded {
		deadline := until.UTC().Format(time.RFC3339)
		if err := l.writer.setRetention(ctx, current, &deadline); err != nil {
			return 0, err
		}
		log.Warn("keeping hub object for now: its source is missing from the tenant cluster, but the agent did not see it being deleted, so it may have been lost in a restore", "until", deadline)
		l.retentionEvent.Do(func() { l.env.Emit(l.adapter.RetentionEvent(key, until)) })
	}
	return min(time.Until(until), RetentionPollInterval), nil
}

// collectDependencies deletes leftover TargetGroups after uncached reads confirm that the tenant
// object and its LoadBalancer are both gone.
func (l *Loop[T, H]) collectDependencies(ctx context.Context, key Key) error {
	objects, err := l.adapter.Dependencies(ctx, key)
	if err != nil || len(objects) == 0 {
		return err
	}
	if obj, err := Get[T](ctx, l.env.TenantLive, key); err != nil || exists(obj) {
		return err
	}
	if current, err := l.primary(ctx, l.env.HubLive, key); err != nil || exists(current) {
		return err
	}
	return l.delete(ctx, key, objects...)
}

// Resync rewrites missing and outdated hub objects after the hub is restored from a backup, and
// reports whether there was nothing left to write. It skips a hub object that is terminating, or
// that has the expected name but was not created for the tenant object.
func (l *Loop[T, H]) Resync(ctx context.Context, snapshot *Snapshot) (bool, error) {
	tenantList, hubList := l.adapter.NewLists()
	primaries, err := List[H](ctx, l.env.HubLive, hubList, client.InNamespace(l.env.Namespace))
	if err != nil {
		return false, err
	}
	objects, err := List[T](ctx, l.env.Tenant, tenantList)
	if err != nil {
		return false, err
	}
	keys := slices.Collect(maps.Keys(objects))
	changed, errs := make([]bool, len(keys)), make([]error, len(keys))
	workqueue.ParallelizeUntil(ctx, resyncWorkers, len(keys), func(i int) {
		obj, current := objects[keys[i]], primaries[l.env.HubKey(l.adapter.HubName(keys[i]))]
		if l.adapter.Decide(obj, current) != Sync || exists(current) && (current.GetDeletionTimestamp() != nil || !l.owns(keys[i], current)) {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, ReconcileTimeout)
		defer cancel()
		var res Result
		set, _, err := l.adapter.Desired(ctx, obj, current, snapshot)
		if err == nil {
			res, err = l.apply(ctx, keys[i], set)
		}
		changed[i], errs[i] = res.Changed, IgnorePermanent(err)
	})
	return !slices.Contains(changed, true), cmp.Or(append(errs, ctx.Err())...)
}
