package targetsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterendpoint"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// finalize cleans up after a LoadBalancer that is being deleted or no longer targets Machines or
// Nodes. It removes the Machine deletion hooks, annotations and TargetGroups, and then the
// finalizer. During clusterctl move it skips the cleanup, because the destination cluster takes
// over.
func (r *Reconciler) finalize(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (reconcile.Result, error) {
	lbKey := client.ObjectKeyFromObject(l)
	next := l.DeepCopy()
	meta.RemoveStatusCondition(&next.Status.Conditions, clusterv1.ConditionTargetsSynced)
	requeue := reconcile.Result{}
	if !contract.IsMoving(l) {
		observer, _ := r.observer(l, class, nil) // If the class is missing or invalid, consult the reports of all proxies.
		blocker, err := r.cleanup(ctx, lbKey, translate.KindOf(l), observer)
		if apierrors.IsForbidden(err) {
			blocker, err = fmt.Sprintf("%s lacks permission to update the targets or delete the TargetGroups: %s (%v)", r.component().Name, r.rbacFix(translate.KindOf(l)), err), nil
		}
		if err != nil {
			return reconcile.Result{}, err
		}
		if blocker != "" {
			requeue.RequeueAfter = pollInterval
			conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionTargetsSynced, metav1.ConditionFalse, clusterv1.ReasonReconciliationPaused,
				diagnostic.Sentence(fmt.Sprintf("%s cannot remove this LoadBalancer's annotations and TargetGroups yet: %s", r.component().Name, blocker)))
		}
	}
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil || requeue.RequeueAfter > 0 {
		return requeue, err
	}
	r.forget(lbKey)
	return requeue, kube.RemoveFinalizer(ctx, r.Client, next, clusterv1.TargetCleanupFinalizer)
}

// cleanupMissing cleans up after a LoadBalancer that was deleted without being finalized, so that
// its hooks do not block Machine deletion forever.
func (r *Reconciler) cleanupMissing(ctx context.Context, lbKey types.NamespacedName) error {
	r.forget(lbKey)
	has, err := r.annotatedKinds(ctx, lbKey, "")
	if err != nil {
		return err
	}
	if groups, _, err := r.listGenerated(ctx, r.Client, lbKey); err != nil {
		return err
	} else if len(has)+len(groups) == 0 {
		r.mu.Lock()
		delete(r.missingSince, lbKey)
		r.mu.Unlock()
		return nil
	}
	if err := r.Reader.Get(ctx, lbKey, &clusterv1.LoadBalancer{}); !apierrors.IsNotFound(err) {
		return err // If the LoadBalancer exists, the cache is stale and its update will trigger a reconcile.
	}
	blocker := ""
	if reason := r.possibleRestoreReason(); reason != "" && r.recentlyMissing(lbKey) {
		blocker = reason
	} else {
		observer, _ := r.observer(&clusterv1.LoadBalancer{}, nil, nil) // The deleted LoadBalancer's class is unknown, so read drain progress from the default backend.
		blocker, err = r.cleanup(ctx, lbKey, "", observer)
	}
	if err == nil && blocker != "" {
		r.Logger.Info("postponing cleanup for deleted LoadBalancer", "loadbalancer", lbKey.String(), "reason", blocker)
		r.Queue.AddAfter(lbKey.Namespace, lbKey.Name, pollInterval)
	}
	return err
}

// possibleRestoreReason explains why a restore from a backup may be in progress, in which case a
// missing LoadBalancer could reappear. It returns "" if there is no sign of a restore.
func (r *Reconciler) possibleRestoreReason() string {
	if r.RemoteHub != nil {
		return "the LoadBalancer is missing, but may reappear if this cluster is being restored from a backup"
	}
	if t := proxystate.FindBlockers(r.ProxyTracker.All()); t.NoneReported {
		return "the LoadBalancer is missing and no proxy has reported yet, so a restore of the hub from a backup may be in progress"
	}
	return ""
}

// recentlyMissing reports whether the LoadBalancer was first found missing less than DefaultMaxWait
// ago. The first call starts the timer.
func (r *Reconciler) recentlyMissing(lbKey types.NamespacedName) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.Now()
	if _, known := r.missingSince[lbKey]; !known {
		r.missingSince[lbKey] = now
	}
	return now.Sub(r.missingSince[lbKey]) < machines.DefaultMaxWait
}

// annotatedKinds returns the kinds (Machine, Node) whose objects still have annotations for the LoadBalancer.
// The kind passed as except is not checked. Callers use it to find the deletion hooks and state annotations
// that remain after the LoadBalancer was deleted or changed its spec.targetKind.
func (r *Reconciler) annotatedKinds(ctx context.Context, lbKey types.NamespacedName, except targetstate.Kind) (out []targetstate.Kind, _ error) {
	for _, kind := range targetstate.Kinds() {
		if kind == except || r.watched(kind).Empty() {
			continue
		}
		objects, err := r.list(ctx, r.Cache, kind, lbKey.Namespace)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(objects, func(o object) bool { return isAnnotated(kind, lbKey, o) }) {
			out = append(out, kind)
		}
	}
	return out, nil
}

func isAnnotated(kind targetstate.Kind, lbKey types.NamespacedName, o object) bool {
	key := kind.Key(lbKey.Namespace, lbKey.Name)
	return kind.HasHook(o.Annotations, key) || kind.StateIn(o.Annotations, key) != ""
}

// cleanup removes a LoadBalancer's annotations from Machines and Nodes and then deletes its
// TargetGroups. kind is its target kind, or empty if unknown. The result explains why the cleanup
// is incomplete, or is empty.
func (r *Reconciler) cleanup(ctx context.Context, lbKey types.NamespacedName, kind targetstate.Kind, observer backend.TargetObserver) (string, error) {
	if reason := observer.State().CleanupBlocked; reason != "" {
		return reason, nil
	}
	groups, _, err := r.listGenerated(ctx, r.Client, lbKey)
	if err != nil {
		return "", err
	}
	kinds, err := r.annotatedKinds(ctx, lbKey, kind)
	if err != nil {
		return "", err
	}
	for _, g := range groups {
		kinds = append(kinds, targetstate.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom]))
	}
	if kind == "" && len(kinds) == 0 {
		kind = targetstate.Machines // Check Machines anyway, because a leftover hook would block their deletion.
	}
	for _, k := range targetstate.Kinds() {
		if k != kind && !slices.Contains(kinds, k) {
			continue
		}
		if blocker, err := r.removeAnnotations(ctx, lbKey, k, func(object) bool { return false }); err != nil || blocker != "" {
			return blocker, err
		}
	}
	for _, g := range groups {
		if err := r.deleteGroup(ctx, g); err != nil {
			return "", err
		}
	}
	return "", nil
}

// cleanupPreviousKinds handles a change of spec.targetKind, such as from Machine to Node. It
// removes the LoadBalancer's annotations from the old targets once they have left the TargetGroups.
// If a deleted Machine still gets traffic, its deletion hook is removed after half of MaxWait.
//
// The snapshot v must come from uncached reads.
func (r *Reconciler) cleanupPreviousKinds(ctx context.Context, v *snapshot, kinds []targetstate.Kind) error {
	if v.Shared.FrozenReason != "" {
		return nil
	}
	lbKey := client.ObjectKeyFromObject(v.LoadBalancer)
	inGroup, serves := map[string]bool{}, v.ServingUIDs()
	v.ForEachTarget(func(g *machines.Group, at int) { inGroup[g.Object.Spec.Targets[at].UID] = true })
	var failed []error
	for _, kind := range kinds {
		maxWait := machines.HookPolicy(kind, v.LoadBalancer).MaxWait / 2
		_, err := r.removeAnnotations(ctx, lbKey, kind, func(o object) bool {
			return inGroup[o.UID] && !(o.Deleting && serves[o.UID] && v.Waited(o.UID) >= maxWait)
		})
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// removeAnnotations removes a LoadBalancer's annotations from all Machines or Nodes, except those
// for which keep returns true. If it has to skip other objects, it returns the reason.
func (r *Reconciler) removeAnnotations(ctx context.Context, lbKey types.NamespacedName, kind targetstate.Kind, keep func(object) bool) (string, error) {
	if r.watched(kind).Empty() {
		if kind == targetstate.Machines {
			switch served, err := r.Clusters.ServedKind("Machine"); {
			case err != nil:
				return "", err
			case served.Empty():
				return "", nil // Without the CRD there are no Machines.
			}
		}
		return fmt.Sprintf("%s lacks permission to read %ss: %s", r.component().Name, kind, r.rbacFix(kind)), nil
	}
	objects, err := r.list(ctx, r.Reader, kind, lbKey.Namespace)
	if err != nil {
		return "", err
	}
	clusters := map[string]clusterendpoint.ClusterInfo{"": {}} // A Machine without the cluster name label has no Cluster.
	var paused []string
	var failed []error
	for i := range objects {
		m := &objects[i]
		want := kind.Annotate(m.Annotations, kind.Key(lbKey.Namespace, lbKey.Name), targetstate.Decision{}, "", m.Deleting)
		if maps.Equal(want, m.Annotations) || keep(*m) {
			continue
		}
		if reason, err := r.pauseReason(ctx, lbKey.Namespace, kind, m, clusters); err != nil {
			return "", err
		} else if reason != "" {
			paused = append(paused, fmt.Sprintf("%s %s: %s", kind, m.Name, reason))
			continue
		}
		if _, err := r.patchOne(ctx, kind, m.Object, func(o client.Object) { reannotate(o, m.Annotations, want) }); err != nil {
			failed = append(failed, err)
			continue
		}
		r.Logger.Info("removed LoadBalancer annotations from target", "loadbalancer", lbKey.String(), "kind", string(kind), "name", m.Name)
	}
	slices.Sort(paused)
	if len(failed) > 0 {
		return "", failed[0] // Return one error so that callers can test for Conflict or Forbidden.
	}
	return diagnostic.List(paused, 3), nil
}

// pauseReason returns why a Machine must not be modified now, or "" if it may be. The found map
// caches Cluster lookups between calls.
func (r *Reconciler) pauseReason(ctx context.Context, namespace string, kind targetstate.Kind, m *object, found map[string]clusterendpoint.ClusterInfo) (string, error) {
	if kind == targetstate.Nodes {
		return "", nil
	}
	c, known := found[m.Cluster()]
	if !known {
		var err error
		if c, err = r.Clusters.GetClusterInfo(ctx, types.NamespacedName{Namespace: namespace, Name: m.Cluster()}); err != nil {
			return "", err
		}
		found[m.Cluster()] = c
	}
	return cmp.Or(m.PauseReason(), c.PauseReason), nil
}
