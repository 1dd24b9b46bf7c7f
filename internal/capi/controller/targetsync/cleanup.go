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
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/capi/controller/clusterendpoint"
	rules "fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// finalize cleans up after a LoadBalancer that is being deleted or no longer targets Machines or
// Nodes. It removes the hooks, annotations and TargetGroups, and then the finalizer. During
// clusterctl move it skips the cleanup, because the destination cluster takes over.
func (r *Reconciler) letGo(ctx context.Context, l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) (reconcile.Result, error) {
	of := client.ObjectKeyFromObject(l)
	next := l.DeepCopy()
	meta.RemoveStatusCondition(&next.Status.Conditions, clusterv1.ConditionTargetsSynced)
	again := reconcile.Result{}
	if !contract.IsMoving(l) {
		by, _ := r.observer(l, class, nil) // If the backend is unknown, all proxies are consulted.
		left, err := r.clear(ctx, of, translate.KindOf(l), by)
		if apierrors.IsForbidden(err) {
			left, err = fmt.Sprintf("%s lacks permission to update or delete them: apply %s (%v)", r.who().Name, r.rights(translate.KindOf(l)), err), nil
		}
		if err != nil {
			return reconcile.Result{}, err
		}
		if left != "" {
			again.RequeueAfter = lookAgain
			conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionTargetsSynced, metav1.ConditionFalse, clusterv1.ReasonReconciliationPaused,
				diag.Sentence(fmt.Sprintf("%s cannot remove this LoadBalancer's annotations and TargetGroups yet: %s", r.who().Name, left)))
		}
	}
	if _, err := kube.PatchStatusAsRead(ctx, r.Client, l, next); err != nil || again.RequeueAfter > 0 {
		return again, err
	}
	r.forget(of)
	return again, kube.LetGo(ctx, r.Client, next, clusterv1.MembersFinalizer)
}

// cleanupMissing cleans up after a LoadBalancer that was deleted without being finalized, so that
// its hooks do not block Machine deletion forever.
func (r *Reconciler) vanished(ctx context.Context, of types.NamespacedName) error {
	r.forget(of)
	has, err := r.traces(ctx, of, "")
	if err != nil {
		return err
	}
	if groups, _, err := r.generated(ctx, r.Client, of); err != nil {
		return err
	} else if len(has)+len(groups) == 0 {
		r.mu.Lock()
		delete(r.missed, of)
		r.mu.Unlock()
		return nil
	}
	if err := r.Reader.Get(ctx, of, &clusterv1.LoadBalancer{}); !apierrors.IsNotFound(err) {
		return err // If the LoadBalancer exists, the cache is stale and its update will trigger a reconcile.
	}
	left := ""
	if why := r.mute(); why != "" && r.fresh(of) {
		left = why
	} else {
		by, _ := r.observer(&clusterv1.LoadBalancer{}, nil, nil) // Its backend is no longer known.
		left, err = r.clear(ctx, of, "", by)
	}
	if err == nil && left != "" {
		r.Logger.Info("postponing cleanup for deleted LoadBalancer", "loadbalancer", of.String(), "reason", left)
		r.Queue.AddAfter(of.Namespace, of.Name, lookAgain)
	}
	return err
}

// possibleRestoreReason returns why a missing LoadBalancer might still be restored from a backup,
// or "".
func (r *Reconciler) mute() string {
	if r.Elsewhere != nil {
		return "the LoadBalancer is missing, but a restore of this cluster may be in progress"
	}
	if t := ack.JudgeTrouble(r.Fleet.All()); t.Mute {
		return "no proxy has reported yet, so a restore of the hub may be in progress"
	}
	return ""
}

// recentlyMissing reports whether the LoadBalancer was first found missing less than DefaultMaxWait
// ago. The first call starts the timer.
func (r *Reconciler) fresh(of types.NamespacedName) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.Now()
	if _, known := r.missed[of]; !known {
		r.missed[of] = now
	}
	return now.Sub(r.missed[of]) < machines.DefaultMaxWait
}

// annotatedKinds returns the kinds, other than except, that have a cached object with a hook or
// state annotation for the LoadBalancer.
func (r *Reconciler) traces(ctx context.Context, of types.NamespacedName, but rules.Kind) (out []rules.Kind, _ error) {
	for _, kind := range rules.Kinds() {
		if kind == but || r.watched(kind).Empty() {
			continue
		}
		objects, err := r.list(ctx, r.Cache, kind, of.Namespace)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(objects, func(o object) bool { return traced(kind, of, o) }) {
			out = append(out, kind)
		}
	}
	return out, nil
}

func traced(kind rules.Kind, of types.NamespacedName, o object) bool {
	key := kind.Key(of.Namespace, of.Name)
	return kind.Hooked(o.Annotations, key) || kind.StateIn(o.Annotations, key) != ""
}

// cleanup removes a LoadBalancer's annotations from Machines and Nodes and then deletes its
// TargetGroups. kind is its target kind, or empty if unknown. The result explains why the cleanup
// is incomplete, or is empty.
func (r *Reconciler) clear(ctx context.Context, of types.NamespacedName, kind rules.Kind, by backend.TargetObserver) (string, error) {
	if why := by.State().CleanupBlocked; why != "" {
		return why, nil
	}
	groups, _, err := r.generated(ctx, r.Client, of)
	if err != nil {
		return "", err
	}
	kinds, err := r.traces(ctx, of, kind)
	if err != nil {
		return "", err
	}
	for _, g := range groups {
		kinds = append(kinds, rules.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom]))
	}
	if kind == "" && len(kinds) == 0 {
		kind = rules.Machines // Check Machines anyway, because a leftover hook would block their deletion.
	}
	for _, k := range rules.Kinds() {
		if k != kind && !slices.Contains(kinds, k) {
			continue
		}
		if left, err := r.strip(ctx, of, k, func(object) bool { return false }); err != nil || left != "" {
			return left, err
		}
	}
	for _, g := range groups {
		if err := r.drop(ctx, g); err != nil {
			return "", err
		}
	}
	return "", nil
}

// cleanupPreviousKinds removes the LoadBalancer's annotations from objects of a previous target
// kind once they have left the TargetGroups. A deleted Machine that is still serving is released
// after half of MaxWait, like the last active target. v must come from uncached reads.
func (r *Reconciler) shed(ctx context.Context, v *view, kinds []rules.Kind) error {
	if v.Shared.Frozen != "" {
		return nil
	}
	of := client.ObjectKeyFromObject(v.LoadBalancer)
	stands, serves := map[string]bool{}, v.Serving()
	v.Targets(func(g *machines.Group, at int) { stands[g.Object.Spec.Targets[at].UID] = true })
	var failed []error
	for _, kind := range kinds {
		most := machines.Held(kind, v.LoadBalancer).MaxWait / 2
		_, err := r.strip(ctx, of, kind, func(o object) bool {
			return stands[o.UID] && !(o.Deleting && serves[o.UID] && v.Waited(o.UID) >= most)
		})
		failed = append(failed, err)
	}
	return errors.Join(failed...)
}

// removeAnnotations removes a LoadBalancer's annotations from all objects of a kind, except those
// for which keep returns true. The result explains why any had to be skipped, or is empty.
func (r *Reconciler) strip(ctx context.Context, of types.NamespacedName, kind rules.Kind, keep func(object) bool) (string, error) {
	if r.watched(kind).Empty() {
		if kind == rules.Machines {
			switch served, err := r.Clusters.Served("Machine"); {
			case err != nil:
				return "", err
			case served.Empty():
				return "", nil // Without the CRD there are no Machines.
			}
		}
		return fmt.Sprintf("%s lacks permission to read %ss: apply %s", r.who().Name, kind, r.rights(kind)), nil
	}
	objects, err := r.list(ctx, r.Reader, kind, of.Namespace)
	if err != nil {
		return "", err
	}
	clusters := map[string]clusterendpoint.Cluster{"": {}} // A Machine without the cluster name label has no Cluster.
	var still []string
	var failed []error
	for i := range objects {
		m := &objects[i]
		want := kind.Annotate(m.Annotations, kind.Key(of.Namespace, of.Name), rules.Decision{}, "", m.Deleting)
		if maps.Equal(want, m.Annotations) || keep(*m) {
			continue
		}
		if why, err := r.standing(ctx, of.Namespace, kind, m, clusters); err != nil {
			return "", err
		} else if why != "" {
			still = append(still, fmt.Sprintf("%s %s: %s", kind, m.Name, why))
			continue
		}
		if _, err := r.patchOne(ctx, kind, m.Object, func(o client.Object) { reannotate(o, m.Annotations, want) }); err != nil {
			failed = append(failed, err)
			continue
		}
		r.Logger.Info("removed LoadBalancer annotations from target", "loadbalancer", of.String(), "kind", string(kind), "name", m.Name)
	}
	slices.Sort(still)
	if len(failed) > 0 {
		return "", failed[0] // Return one error so that callers can test for Conflict or Forbidden.
	}
	return diag.List(still, 3), nil
}

// pauseReason returns why an object must not be modified now, or "". It caches Cluster lookups in
// found.
func (r *Reconciler) standing(ctx context.Context, namespace string, kind rules.Kind, m *object, found map[string]clusterendpoint.Cluster) (string, error) {
	if kind == rules.Nodes {
		return "", nil
	}
	c, known := found[m.Cluster()]
	if !known {
		var err error
		if c, err = r.Clusters.Look(ctx, types.NamespacedName{Namespace: namespace, Name: m.Cluster()}); err != nil {
			return "", err
		}
		found[m.Cluster()] = c
	}
	return cmp.Or(m.Still(), c.Still), nil
}
