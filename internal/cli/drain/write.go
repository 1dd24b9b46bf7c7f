package drain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const fieldManager = "fairlead-drain"

// disabledValue is the value of the annotation that drains an object. Controllers ignore the value
// and check only that the annotation exists.
const disabledValue = "drained"

var errForbidden = errors.New("use a hub administrator's kubeconfig or the tenant's hub kubeconfig")

// ApplyToNode starts draining a Node in the tenant cluster, or stops if undo is true. If the Node
// keeps draining after an undo, blocker says why.
func ApplyToNode(ctx context.Context, t *inspect.Tenant, name string, undo bool) (blocker string, err error) {
	n := &corev1.Node{}
	if err := t.Client.Get(ctx, types.NamespacedName{Name: name}, n); err != nil {
		return "", fmt.Errorf("reading Node %s of the tenant cluster: %w", name, err)
	}
	if err := patchDisabled(ctx, t.Client, n, undo, ""); err != nil {
		return "", fmt.Errorf("annotating Node %s of the tenant cluster: %w", name, err)
	}
	if target, _ := nodetargets.Target(n); undo && target.State == v1alpha1.TargetDraining {
		return "the Node keeps draining because it has the cluster autoscaler's taint", nil
	}
	return "", nil
}

// patchDisabled sets the disabled annotation on o, or removes it if undo is true. A non-empty
// version is used as a resourceVersion precondition.
func patchDisabled(ctx context.Context, c client.Client, o client.Object, undo bool, version string) error {
	var value any = disabledValue
	if undo {
		value = nil
	}
	metadata := map[string]any{"annotations": map[string]any{clusterv1.DisabledAnnotation: value}}
	if version != "" {
		metadata["resourceVersion"] = version
	}
	body, err := json.Marshal(map[string]any{"metadata": metadata})
	if err != nil {
		return err
	}
	return c.Patch(ctx, o, client.RawPatch(types.MergePatchType, body), client.FieldOwner(fieldManager))
}

// Apply starts draining targets, or stops if undo is true. It sets their state in the
// TargetGroup's spec, or uses the disabled annotation if a controller owns that spec. If a target
// stays drained after an undo, blocker says why.
func Apply(ctx context.Context, h *inspect.Hub, t Targets, undo bool) (blocker string, err error) {
	key := types.NamespacedName{Namespace: t.Namespace, Name: t.Group}
	mirror := false
	var generated []targetRef
	err = retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		g := &v1alpha1.TargetGroup{}
		if err := h.Client.Get(ctx, key, g); err != nil {
			return err
		}
		refs, err := t.find(&inspect.Objects{TargetGroups: []*v1alpha1.TargetGroup{g}})
		if err == nil && generatedFrom(g) != "" {
			generated = refs
			return nil
		}
		mirror = inspect.IsAgentNodeGroup(g)
		if err != nil || mirror || !t.setState(refs, undo) {
			return err
		}
		return h.Client.Update(ctx, g, client.FieldOwner(fieldManager))
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("updating spec.targets of TargetGroup %s: %w", key, err)
	case mirror:
		return "", disableGroup(ctx, h, key, undo)
	case generated != nil:
		return disableMachines(ctx, h, generated, undo)
	}
	return "", nil
}

// setState sets the targets to Draining, or to Serving if undo is true, and reports whether
// anything changed. An undo for a whole group also removes the group's disabled annotation.
func (t Targets) setState(refs []targetRef, undo bool) (changed bool) {
	for _, p := range refs {
		if _, disabled := p.group.Annotations[clusterv1.DisabledAnnotation]; undo && disabled && t.Target == "" {
			delete(p.group.Annotations, clusterv1.DisabledAnnotation)
			changed = true
		}
		target := &p.group.Spec.Targets[p.index]
		if drains := target.State == v1alpha1.TargetDraining; drains != undo {
			continue
		}
		if undo {
			target.State = v1alpha1.TargetServing
		} else {
			target.State = v1alpha1.TargetDraining
		}
		changed = true
	}
	return changed
}

const pollInterval = 200 * time.Millisecond

// disableGroup drains a whole TargetGroup by annotating it. It first waits for the manager to clear
// the status of any earlier drain, which would make this drain look finished.
func disableGroup(ctx context.Context, h *inspect.Hub, key types.NamespacedName, undo bool) error {
	var last error
	err := wait.PollUntilContextCancel(ctx, pollInterval, true, func(ctx context.Context) (bool, error) {
		g := &v1alpha1.TargetGroup{}
		if err := h.Client.Get(ctx, key, g); err != nil {
			return false, err
		}
		if !undo && hasStaleDrainStatus(g) {
			last = errors.New("cannot start a new drain until the manager notices that an earlier drain was undone; check the manager with fairlead status")
			return false, nil
		}
		last = patchDisabled(ctx, h.Client, g, undo, g.ResourceVersion)
		if apierrors.IsConflict(last) {
			return false, nil
		}
		return true, last
	})
	if err != nil {
		if !errors.Is(last, err) {
			err = errors.Join(err, last)
		}
		return fmt.Errorf("annotating TargetGroup %s: %w", key, err)
	}
	return nil
}

// hasStaleDrainStatus reports whether the status of g still shows a drain that has been undone.
func hasStaleDrainStatus(g *v1alpha1.TargetGroup) bool {
	for i := range g.Spec.Targets {
		if m := inspect.TargetStatus(g, i); !g.IsDraining(i) && m != nil && (m.State == inspect.TargetDraining || m.State == inspect.TargetDrained) {
			return true
		}
	}
	return false
}

// readTargetGroups reads the TargetGroups in a namespace for Result.UpdateProgress.
func readTargetGroups(ctx context.Context, h *inspect.Hub, namespace string) (*inspect.Objects, error) {
	o := &inspect.Objects{}
	var err error
	o.TargetGroups, err = inspect.List(ctx, h, o, "targetgroups", &v1alpha1.TargetGroupList{}, func(l *v1alpha1.TargetGroupList) []v1alpha1.TargetGroup { return l.Items }, client.InNamespace(namespace))
	if err == nil && o.IsForbidden("targetgroups") {
		err = fmt.Errorf("no permission to list TargetGroups in namespace %s: %w", namespace, errForbidden)
	}
	o.Now = h.Now()
	return o, err
}

// Wait polls until the state is Drained or Unknown, or ctx is done. It calls onProgress
// whenever d.Message changes.
func (d *Result) Wait(ctx context.Context, hub *inspect.Hub, t Targets, interval time.Duration, onProgress func(*Result)) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	last, namespace := "", t.Namespace
	if d.sourceKind == targetstate.Nodes {
		namespace = "" // LoadBalancers in any namespace can use a Node.
	}
	for {
		o, err := readTargetGroups(ctx, hub, namespace)
		if err == nil && d.sourceKind != "" {
			o.Machines, err = listMachines(ctx, hub, d.sourceKind, t.Namespace)
		}
		switch {
		case ctx.Err() != nil:
			return nil // The caller reports the last observed state.
		case err == nil:
			d.UpdateProgress(o)
		case errors.Is(err, errForbidden):
			return err
		default:
			// A failed query does not stop the drain, so keep polling.
			d.Message = "failed to query the hub: " + err.Error()
		}
		if d.State == Drained || d.State == Unknown {
			return nil
		}
		if d.Message != last {
			last = d.Message
			onProgress(d)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}
