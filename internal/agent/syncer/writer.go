package syncer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Change is the desired state of one hub object, which must have a Spec field.
type Change struct {
	// Desired is the object to write, or nil to delete it. Current is the object as it is in the hub,
	// or nil if it does not exist.
	Desired, Current client.Object
	// Serial postpones this change until the previous write to the same object has reached the cache.
	Serial bool
	// Locked makes the write fail if the object no longer matches Current.
	Locked bool
	// Frequent marks routine changes, such as Pod updates. They are not logged and do not set
	// Result.Changed, so that a resync can finish while Pods keep changing.
	Frequent bool
	// BeforeWrite and AfterWrite are optional. AfterWrite runs only on success.
	BeforeWrite, AfterWrite func()
}

// Objects holds the changes in the hub that one object in the tenant cluster, such as a Service,
// requires. Every field is optional.
type Objects struct {
	// Origins lists the origins whose hub objects the changes may delete or refer to. A Loop adds that of its
	// tenant object. A write never replaces an object whose origin differs from its own.
	Origins []string
	// Dependencies, such as TargetGroups, are written before Primary, which refers to them.
	Dependencies []Change
	// Primary is the main object, such as a LoadBalancer. If a dependency cannot be written, Fallback
	// is written instead.
	Primary, Fallback *Change
	// Closed is written if the hub rejects Primary, so that the previous version does not stay open
	// to clients that Primary excludes. A LoadBalancer does not need it; see restrict.
	Closed *Change
	// Obsolete objects are deleted after all other writes have reached the cache.
	Obsolete []client.Object
	// RequeueAfter is the delay before the next reconcile if no watch event arrives.
	RequeueAfter time.Duration
}

// Unused returns the Objects that only delete the given ones. The caller must have selected them by origin, and
// not by name, because their origins are not checked.
func Unused(objects ...client.Object) Objects {
	deletions := Objects{Obsolete: objects}
	for _, o := range objects {
		deletions.Origins = append(deletions.Origins, hubname.OriginOf(o))
	}
	return deletions
}

// Result is the outcome of applying Objects.
type Result struct {
	// InSync is true if Objects.Primary needed no write.
	InSync bool
	// DependencyFailed is true if a dependency could not be written.
	DependencyFailed bool
	// Changed is true if an object was written, or an earlier write is not visible yet. After a hub
	// restore, Source.Resync is done only once nothing has changed.
	Changed      bool
	RequeueAfter time.Duration
	// Problem describes a failed write that should be shown to the user. Loop sets it.
	Problem *diagnostic.Problem
}

// LoadBalancer builds a LoadBalancer with Fairlead's finalizer, for use as Change.Desired.
func LoadBalancer(name string, annotations map[string]string, spec clusterv1.LoadBalancerSpec) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: annotations, Finalizers: []string{clusterv1.Finalizer}}, Spec: spec}
}

// TargetGroup builds a TargetGroup for use as Change.Desired.
func TargetGroup(name string, labels, annotations map[string]string, spec v1alpha1.TargetGroupSpec) *v1alpha1.TargetGroup {
	return &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels, Annotations: annotations}, Spec: spec}
}

type objectID struct{ kind, name string }

func idOf(obj client.Object) objectID { return objectID{kindOf(obj), obj.GetName()} }

// Writer creates, updates and deletes objects in the hub. It remembers its recent writes, so that a
// stale cache does not make it repeat them. It is safe for concurrent use.
type Writer struct {
	env     *Env
	written Expectations[objectID, client.Object]
	deleted Deletions[objectID]
	// rewritten maps an objectID to the resourceVersion that resulted from its last rewrite; see needsRewrite.
	rewritten sync.Map
}

// NewWriter returns a Writer for the tenant's hub namespace.
func NewWriter(env *Env) *Writer { return &Writer{env: env} }

func (w *Writer) hub() client.Client { return w.env.HubAccess.client }

// Pending returns the object that w last wrote under name, and how long to wait for it to reach the
// cache. It returns nil and 0 if the cached object, current, is up to date. current may be nil.
func Pending[T Object](w *Writer, name string, current T) (T, time.Duration) {
	last, wait, _ := w.written.Pending(objectID{kindOf(current), name}, current)
	obj, _ := last.(T)
	return obj, wait
}

// PendingDeletion returns how long to wait for the cache to show that w has deleted the cached object. It
// returns 0 if w has not deleted it.
func (w *Writer) PendingDeletion(cached client.Object) time.Duration {
	if cached.GetDeletionTimestamp() != nil {
		return 0
	}
	return w.deleted.cacheWait(idOf(cached))
}

// Apply makes the changes in set, and skips objects that are already up to date in the hub. It works in this
// order:
//
//   - It writes the Dependencies.
//   - It writes Primary, or Fallback if a dependency failed.
//   - If the hub rejects a write, it tries Closed or restrict, so that the old version does not stay open to
//     clients that the new one excludes.
//   - It deletes the Obsolete objects, but only if nothing failed and the cache shows all writes. After a
//     write, this therefore takes another call.
//
// The Result is valid even if Apply returns an error.
func (w *Writer) Apply(ctx context.Context, set Objects) (Result, error) {
	a := &applyCall{writer: w, set: set}
	err := a.writeDependencies(ctx)

	primary := set.Primary
	if err != nil {
		a.result.DependencyFailed = true
		primary = set.Fallback
	}
	if primary != nil {
		if primaryErr := a.writePrimary(ctx, *primary); primaryErr != nil {
			err = primaryErr // It takes precedence over the error of a dependency.
		}
	}
	if set.Primary != nil && (isRejection(err) || primary == nil) {
		w.restrict(ctx, *set.Primary)
	}

	if err == nil {
		err = a.podConflict
	}
	if err == nil && a.result.RequeueAfter == 0 {
		err = w.delete(ctx, set.Origins, set.Obsolete...)
	}
	a.result.RequeueAfter = Soonest(a.result.RequeueAfter, set.RequeueAfter)
	return a.result, err
}

// applyCall holds the state of one call to Writer.Apply.
type applyCall struct {
	writer *Writer
	set    Objects
	result Result
	// podConflict is the first name collision with another origin's TargetGroups; see write. It stops no
	// write, so Apply returns it only if nothing else failed.
	podConflict error
}

// writeDependencies writes the hub objects that the primary object refers to, such as the TargetGroups of a
// LoadBalancer. It tries all of them, and returns their joined errors. After an error, Apply does not write the
// primary object as planned.
func (a *applyCall) writeDependencies(ctx context.Context) error {
	var errs []error
	var expired []client.Object
	for _, c := range a.set.Dependencies {
		wrote, _, err := a.write(ctx, c)
		errs = append(errs, err)
		if isRejection(err) {
			a.writer.restrict(ctx, c)
		}
		if wrote && !c.Locked && exists(c.Desired) && retainedUntil(c.Desired) == "" && retainedUntil(c.Current) != "" {
			expired = append(expired, c.Current)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	// Clear the retain-until annotation, which is the deadline for removing the targets of missing
	// Nodes. This needs a patch, because server-side apply keeps an annotation that an administrator
	// has edited. Do so only if all TargetGroups were written. Otherwise, targets left over from a
	// failed write would get a new deadline.
	for _, obj := range expired {
		if err := a.writer.setRetention(ctx, obj, nil); err != nil {
			return err
		}
	}
	return nil
}

// writePrimary writes the main hub object c, which is Objects.Primary or Objects.Fallback. If c is rejected or
// its name is taken, it writes Objects.Closed, so that the previous version does not stay open to clients that
// c excludes. It returns the error of the last write that failed.
func (a *applyCall) writePrimary(ctx context.Context, c Change) error {
	_, inSync, err := a.write(ctx, c)
	a.result.InSync = inSync

	if a.set.Closed != nil && (isRejection(err) || isNameConflict(err)) {
		if _, _, closeErr := a.write(ctx, *a.set.Closed); closeErr != nil {
			return closeErr
		}
	}
	return err
}

// write applies one change and updates a.result. inSync is true if the hub already had the desired object.
//
// A LoadBalancer or Route selects the TargetGroups of its Pods by a generated name. If that name collides
// with one of another origin, such as a Service in another namespace, traffic would reach the wrong Pods.
// write then makes that selector match nothing, and records the collision in a.podConflict. It still
// writes the object, whose other changes may restrict access.
//
// A Frequent change does not set Result.Changed, because Pod updates would keep the resync after a hub
// restore from finishing.
func (a *applyCall) write(ctx context.Context, c Change) (wrote, inSync bool, err error) {
	allowed, conflict, err := a.writer.withoutForeignPods(ctx, c.Desired, a.set.Origins)
	if err != nil {
		return false, false, err
	}
	c.Desired = allowed
	a.podConflict = cmp.Or(a.podConflict, conflict)

	wrote, wait, err := a.writer.apply(ctx, c, a.set.Origins...)
	changed := wrote || wait > 0
	if changed && !c.Frequent {
		a.result.Changed = true
	}
	a.result.RequeueAfter = Soonest(a.result.RequeueAfter, wait)

	inSync = !changed && err == nil && conflict == nil && exists(c.Desired)
	return wrote, inSync, err
}

// apply writes or deletes one object. It skips a write if the hub already has the desired content, or if the
// same write is still on its way to the cache. Before a write, it checks the object's size, the ownership of
// its name and references, and the namespace's share of the quota.
//
// wait is how long to wait for the cache to show this write or an earlier one. origins is as in Objects.
func (w *Writer) apply(ctx context.Context, c Change, origins ...string) (wrote bool, wait time.Duration, err error) {
	if !exists(c.Desired) {
		if _, wait, pending := w.written.Pending(idOf(c.Current), c.Current); pending && c.Serial {
			return false, wait, nil
		}
		return c.Current.GetDeletionTimestamp() == nil, 0, w.delete(ctx, origins, c.Current)
	}
	id := idOf(c.Desired)
	if exists(c.Current) && hubname.OriginOf(c.Current) != hubname.OriginOf(c.Desired) {
		return false, 0, nameConflictError(id)
	}
	c.Desired = w.withVersionAnnotations(c)
	w.env.markAsOwn(c.Desired)
	switch last, wait, pending := w.written.Pending(id, c.Current); {
	case pending && (c.Serial || Matches(last, c.Desired)):
		return false, wait, nil
	case !pending && isUpToDate(c) && !w.needsRewrite(c.Current):
		return false, 0, nil
	}
	if err := checkSize(id, c.Desired); err != nil {
		return false, 0, w.record("applying", id, err)
	}
	if err := w.checkNewReferences(ctx, c, origins); err != nil {
		return false, 0, err
	}
	if err := w.claimNames(ctx, c.Desired); err != nil {
		return false, 0, err
	}
	undoReservation, err := w.env.HubAccess.usage.reserve(c, w.quotaToDivide(ctx))
	if err != nil {
		return false, 0, err
	}
	if c.BeforeWrite != nil {
		c.BeforeWrite()
	}
	write := w.serverSideApply
	if c.Locked {
		write = w.createOrPatch
	}
	stored, err := write(ctx, c)
	renameInvalidFields(err, c.Desired)
	if err := w.record("applying", id, err); err != nil {
		undoReservation()
		return false, 0, err
	}
	w.written.Expect(id, c.Desired, stored.GetResourceVersion())
	w.deleted.Forget(id)
	if exists(c.Current) && skew.NeedsRewrite(c.Current) {
		w.rewritten.Store(id, stored.GetResourceVersion())
	}
	if c.AfterWrite != nil {
		c.AfterWrite()
	}
	if !c.Frequent {
		w.env.Log.Info("applied hub object", "kind", id.kind, "name", id.name, "origin", hubname.OriginOf(c.Desired))
	}
	return true, CacheTimeout, nil
}

// needsRewrite is like skew.NeedsRewrite, but false if a rewrite has left current as it is. Server-side apply
// does not remove the fields of another field manager, so repeating it would never end.
func (w *Writer) needsRewrite(current client.Object) bool {
	version, _ := w.rewritten.Load(idOf(current))
	return skew.NeedsRewrite(current) && version != current.GetResourceVersion()
}

// isUpToDate reports whether c.Current has the desired content.
func isUpToDate(c Change) bool {
	if !Matches(c.Current, c.Desired) {
		return false
	}
	// A change to the retain-until annotation (the deadline for a delayed cleanup) causes a write
	// only for TargetGroups. For LoadBalancers, Loop updates the annotation with a separate patch.
	_, isGroup := c.Desired.(*v1alpha1.TargetGroup)
	return !isGroup || retainedUntil(c.Current) == retainedUntil(c.Desired)
}

// serverSideApply writes the spec, labels, annotations and finalizers of c.Desired, and takes over fields
// that other field managers have set. It returns the object as the hub stored it.
func (w *Writer) serverSideApply(ctx context.Context, c Change) (client.Object, error) {
	gvk, err := w.hub().GroupVersionKindFor(c.Desired)
	if err != nil {
		return nil, err
	}
	spec, err := runtime.DefaultUnstructuredConverter.ToUnstructured(specOf(c.Desired).Addr().Interface())
	if err != nil {
		return nil, err
	}
	u := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	u.SetGroupVersionKind(gvk)
	u.SetNamespace(w.env.Namespace)
	u.SetName(c.Desired.GetName())
	u.SetLabels(c.Desired.GetLabels())
	u.SetAnnotations(annotationsToApply(c.Current, c.Desired))
	u.SetFinalizers(c.Desired.GetFinalizers())
	return u, w.hub().Apply(ctx, client.ApplyConfigurationFromUnstructured(u), client.FieldOwner(v1alpha1.AgentFieldManager), client.ForceOwnership)
}

// createOrPatch writes a change with optimistic locking (Change.Locked), for example so that a former leader
// cannot undo a Machine's drain. Unlike serverSideApply, it fails if the object was created or modified since
// c.Current was read. It keeps the labels and annotations of other clients, except for ownedAnnotations and
// retain-until.
func (w *Writer) createOrPatch(ctx context.Context, c Change) (client.Object, error) {
	desired := clone(c.Desired)
	if !exists(c.Current) {
		desired.SetNamespace(w.env.Namespace)
		return desired, w.hub().Create(ctx, desired, client.FieldOwner(v1alpha1.AgentFieldManager))
	}
	next := clone(c.Current)
	specOf(next).Set(specOf(desired))
	delete(next.GetAnnotations(), v1alpha1.AnnotationRetainUntil)
	deleteOwnedAnnotations(next)
	next.SetLabels(labels.Merge(next.GetLabels(), desired.GetLabels()))
	next.SetAnnotations(labels.Merge(next.GetAnnotations(), desired.GetAnnotations()))
	return next, kube.PatchGenerated(ctx, w.hub(), c.Current, next, v1alpha1.AgentFieldManager)
}

// delete deletes objects from the hub, and skips those that are already terminating or gone. A UID
// precondition protects a newer object of the same name. An object that belongs to none of origins is kept,
// and causes a nameConflictError.
func (w *Writer) delete(ctx context.Context, origins []string, objects ...client.Object) error {
	var errs []error
	for _, obj := range objects {
		if obj.GetDeletionTimestamp() != nil {
			continue
		}
		if !slices.Contains(origins, hubname.OriginOf(obj)) {
			errs = append(errs, nameConflictError(idOf(obj)))
			continue
		}
		if set := obj.GetLabels()[v1alpha1.LabelPods]; set != "" && obj.GetName() == hubname.PodGroup(set, 0) {
			w.env.withdraw(hubname.OriginOf(obj), set)
		}
		uid := obj.GetUID()
		err := client.IgnoreNotFound(w.record("deleting", idOf(obj), w.hub().Delete(ctx, clone(obj), client.Preconditions{UID: &uid})))
		if err == nil {
			w.written.Forget(idOf(obj))
			w.rewritten.Delete(idOf(obj))
			w.deleted.Add(idOf(obj))
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// setRetention sets the retain-until annotation on obj. The annotation delays cleanup in the hub
// after a Service or other source object goes missing in the tenant cluster. A nil until removes
// the annotation.
func (w *Writer) setRetention(ctx context.Context, obj client.Object, until *string) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": obj.GetUID(), "annotations": map[string]any{v1alpha1.AnnotationRetainUntil: until}}})
	if err != nil {
		return fmt.Errorf("encoding a patch: %w", err)
	}
	err = w.hub().Patch(ctx, clone(obj), client.RawPatch(types.MergePatchType, patch), client.FieldOwner(v1alpha1.AgentFieldManager))
	return client.IgnoreNotFound(w.record("annotating", idOf(obj), err))
}

// record counts a write to the hub in the metrics. It returns err, if any, prefixed with the verb
// and the object's kind and name.
func (w *Writer) record(verb string, id objectID, err error) error {
	w.env.Metrics.RecordWrite(Hub, strings.ToLower(id.kind), err)
	if err != nil {
		return fmt.Errorf("%s %s %s: %w", verb, id.kind, id.name, err)
	}
	return nil
}

// Matches reports whether the hub object obj, which may be nil, has the desired spec and metadata, so that it
// needs no write. It tolerates further labels, annotations and finalizers, except for the annotations that only
// the agent may set. It ignores the retain-until annotation, which is the deadline for a delayed deletion.
func Matches(obj, desired client.Object) bool {
	includes := func(have, want map[string]string) bool {
		for k, v := range want {
			if k != v1alpha1.AnnotationRetainUntil && have[k] != v {
				return false
			}
		}
		return true
	}
	return exists(obj) &&
		includes(obj.GetLabels(), desired.GetLabels()) &&
		includes(obj.GetAnnotations(), desired.GetAnnotations()) &&
		sameOwnedAnnotations(obj, desired) &&
		sets.New(obj.GetFinalizers()...).HasAll(desired.GetFinalizers()...) &&
		equality.Semantic.DeepEqual(specOf(obj).Interface(), specOf(desired).Interface())
}

// retainedUntil returns the deadline for the delayed cleanup of obj, or "". obj may be nil.
func retainedUntil(obj client.Object) string {
	if !exists(obj) {
		return ""
	}
	return obj.GetAnnotations()[v1alpha1.AnnotationRetainUntil]
}

func specOf(obj client.Object) reflect.Value { return reflect.ValueOf(obj).Elem().FieldByName("Spec") }

func clone(obj client.Object) client.Object { return obj.DeepCopyObject().(client.Object) }
