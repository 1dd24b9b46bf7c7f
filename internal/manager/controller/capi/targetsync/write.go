package targetsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// applyPlan adds deletion hooks to the Machines that need them, updates the TargetGroups, and then
// removes the hooks that are no longer needed. In this order, every Machine that gets traffic has a
// hook even if applyPlan is interrupted. It continues after errors, because no write depends on
// another in the same plan.
func (r *Reconciler) applyPlan(ctx context.Context, v *snapshot, plan *machines.Plan) error {
	if v.Shared.FrozenReason != "" {
		return nil
	}
	var failed []error
	for i := range v.Machines {
		if m := &v.Machines[i]; v.needsLabel(*m) {
			failed = append(failed, r.label(ctx, v, m))
		}
	}
	for i := range plan.Targets {
		if m := &plan.Targets[i]; m.Hook && !m.Observed.HasHook {
			failed = append(failed, r.annotate(ctx, v, m))
		}
	}
	failed = append(failed, r.syncTargetGroups(ctx, v, plan))
	for i := range plan.Targets {
		if m := &plan.Targets[i]; !m.Hook || m.Observed.HasHook {
			failed = append(failed, r.annotate(ctx, v, m))
		}
	}
	return errors.Join(failed...)
}

// label adds the LoadBalancer's name label to a control plane Machine, so that the default selector
// matches it.
func (r *Reconciler) label(ctx context.Context, v *snapshot, m *machines.Machine) error {
	return r.patch(ctx, v, m.UID, func(o client.Object) {
		labels := maps.Clone(o.GetLabels())
		labels[targetstate.NameLabel] = v.LoadBalancer.Name
		o.SetLabels(labels)
	})
}

// annotate writes the hook and state annotations of a Machine, or the state annotation of a Node.
func (r *Reconciler) annotate(ctx context.Context, v *snapshot, m *machines.Target) error {
	want := m.Annotations(v.LoadBalancer)
	if m.Machine.PauseReason() != "" || maps.Equal(want, m.Machine.Annotations) {
		return nil
	}
	if err := r.patch(ctx, v, m.Machine.UID, func(o client.Object) { reannotate(o, m.Machine.Annotations, want) }); err != nil {
		return err
	}
	if m.Observed.HasHook && !m.Hook {
		r.Logger.Info("removed deletion hook from Machine", "loadbalancer", client.ObjectKeyFromObject(v.LoadBalancer).String(), "machine", m.Machine.Name, "state", string(m.State))
		if m.Reason == targetstate.ReasonMaxWaitExceeded && r.Events != nil {
			r.Events.Event(v.LoadBalancer, "Warning", m.Reason, fmt.Sprintf("Machine %s: %s.", m.Machine.Name, m.Message))
		}
	}
	return nil
}

// patch patches an object and stores the result in v, so that later patches use the new resource
// version.
func (r *Reconciler) patch(ctx context.Context, v *snapshot, uid string, change func(client.Object)) error {
	next, err := r.patchOne(ctx, v.Kind, v.objects[uid], change)
	if err == nil {
		v.objects[uid] = next
	}
	return err
}

// patchOne applies change with optimistic locking and returns the updated object. It ignores
// NotFound errors.
func (r *Reconciler) patchOne(ctx context.Context, kind targetstate.Kind, was client.Object, change func(client.Object)) (client.Object, error) {
	next := was.DeepCopyObject().(client.Object)
	change(next)
	err := r.Client.Patch(ctx, next, client.MergeFromWithOptions(was, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
	switch {
	case apierrors.IsNotFound(err):
		return was, nil
	case err != nil:
		return nil, fmt.Errorf("writing %s %s: %w", kind, nameOf(was), err)
	}
	return next, nil
}

// nameOf returns namespace/name, or only the name of a cluster-scoped object.
func nameOf(o client.Object) string {
	return strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")
}

// syncTargetGroups creates, updates and deletes TargetGroups to match the plan. It continues after
// errors.
func (r *Reconciler) syncTargetGroups(ctx context.Context, v *snapshot, plan *machines.Plan) error {
	var failed []error
	for i, targets := range plan.Groups {
		if i >= len(v.Groups) || v.Groups[i].Object == nil {
			failed = append(failed, r.createGroup(ctx, v, i, targets))
			continue
		}
		g := v.Groups[i].Object
		next := g.DeepCopy()
		setSourceLabels(next, v)
		if maps.Equal(g.Labels, next.Labels) && machines.SameTargets(g.Spec.Targets, targets) && !skew.NeedsRewrite(g) {
			continue
		}
		next.Spec.Targets = targets
		if err := kube.PatchGenerated(ctx, r.Client, g, next, kube.FieldManager); err != nil {
			failed = append(failed, fmt.Errorf("writing TargetGroup %s/%s: %w", g.Namespace, g.Name, err))
		}
	}
	for i := len(plan.Groups); i < len(v.Groups); i++ {
		if g := v.Groups[i].Object; g != nil {
			failed = append(failed, r.deleteGroup(ctx, g))
		}
	}
	return errors.Join(failed...)
}

// setSourceLabels labels a TargetGroup with its target kind and Cluster. The Cluster label lets the
// controller check whether the Cluster is paused even when no Machines remain.
func setSourceLabels(g *v1alpha1.TargetGroup, v *snapshot) {
	g.Labels[v1alpha1.LabelGeneratedFrom] = string(v.Kind)
	switch {
	case v.Kind == targetstate.Nodes:
		delete(g.Labels, v1alpha1.LabelCluster)
	case v.Cluster != "":
		g.Labels[v1alpha1.LabelCluster] = v.Cluster
	}
}

// createGroup creates one of the TargetGroups that list the Machines or hub Nodes that a LoadBalancer
// selects. A TargetGroup holds a limited number of targets, so a LoadBalancer can have several, and number is
// part of the name.
func (r *Reconciler) createGroup(ctx context.Context, v *snapshot, number int, targets []v1alpha1.Target) error {
	l := v.LoadBalancer
	g := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: l.Namespace, Name: machines.GroupName(l.Name, number),
			Labels: map[string]string{v1alpha1.LabelLoadBalancerName: l.Name},
		},
		Spec: v1alpha1.TargetGroupSpec{Targets: targets},
	}
	setSourceLabels(g, v)
	err := kube.Create(ctx, r.Client, g)
	if apierrors.IsAlreadyExists(err) {
		return r.alreadyExistsError(ctx, g)
	}
	if err != nil {
		return fmt.Errorf("creating TargetGroup %s/%s: %w", g.Namespace, g.Name, err)
	}
	return nil
}

// alreadyExistsError returns the error to report when a TargetGroup with g's name already exists.
// If this controller generated that TargetGroup, the error is a conflict, which is retried.
func (r *Reconciler) alreadyExistsError(ctx context.Context, g *v1alpha1.TargetGroup) error {
	other := &v1alpha1.TargetGroup{}
	if err := r.Reader.Get(ctx, client.ObjectKeyFromObject(g), other); err != nil {
		return fmt.Errorf("reading TargetGroup %s/%s: %w", g.Namespace, g.Name, err)
	}
	if isGenerated(other) {
		return apierrors.NewConflict(v1alpha1.GroupVersion.WithResource("targetgroups").GroupResource(), g.Name, errors.New("the TargetGroup was created concurrently"))
	}
	return fmt.Errorf("the name of TargetGroup %s/%s is reserved for a group that Fairlead generates from %ss: recreate your TargetGroup with another name", g.Namespace, g.Name, g.Labels[v1alpha1.LabelGeneratedFrom])
}

// deleteGroup deletes a TargetGroup unless it has changed since it was read.
func (r *Reconciler) deleteGroup(ctx context.Context, g *v1alpha1.TargetGroup) error {
	if err := r.Client.Delete(ctx, g, client.Preconditions{UID: &g.UID, ResourceVersion: &g.ResourceVersion}); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting TargetGroup %s/%s: %w", g.Namespace, g.Name, err)
	}
	return nil
}
