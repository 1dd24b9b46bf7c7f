package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// generatedFrom returns the kind (Machine or Node) from which the manager generates g, or "" if g
// is not generated. The manager reverts edits to generated groups.
func generatedFrom(g *v1alpha1.TargetGroup) targetstate.Kind {
	return targetstate.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom])
}

// ReadMachines adds to o the Machines or Nodes from which the targets are generated, if any. For
// Nodes it reloads o from all namespaces, because LoadBalancers in any namespace can use a Node.
func ReadMachines(ctx context.Context, h *inspect.Hub, o *inspect.Objects, t Targets) error {
	refs, err := t.find(o)
	if err != nil || len(refs) == 0 || generatedFrom(refs[0].group) == "" { // All targets are in one TargetGroup, so checking the first is enough.
		return err
	}
	of := generatedFrom(refs[0].group)
	if of == targetstate.Nodes {
		all, err := h.ReadAll(ctx)
		if err != nil {
			return err
		}
		*o = *all
		if o.IsForbidden("targetgroups") {
			return fmt.Errorf("draining a Node requires permission to list TargetGroups in all namespaces: %w", errForbidden)
		}
		if refs, err = t.find(o); err != nil {
			return err
		}
	}
	if o.Machines, err = listMachines(ctx, h, of, t.Namespace); err != nil {
		return fmt.Errorf("%w %s: reading the %ss from which the TargetGroup is generated: %w", ErrCannotDrain, t, of, err)
	}
	o.PauseReasons = map[types.UID]string{}
	ofCluster := map[types.NamespacedName]string{}
	for _, p := range refs {
		m := machineOf(o, p)
		if m == nil {
			x := &p.group.Spec.Targets[p.index]
			return fmt.Errorf("%w %s: the TargetGroup is generated from %ss, but there is no %s %s with UID %s; try again shortly", ErrCannotDrain, t, of, of, qualifiedName(of, t.Namespace, x.Name), x.UID)
		}
		if of == targetstate.Nodes {
			continue
		}
		if o.PauseReasons[m.GetUID()], err = h.PauseReason(ctx, m, ofCluster); err != nil {
			return err
		}
	}
	return nil
}

// qualifiedName returns namespace/name for a Machine and name for a Node.
func qualifiedName(of targetstate.Kind, namespace, name string) string {
	if of == targetstate.Nodes {
		return name
	}
	return namespace + "/" + name
}

// resolveKind returns the served GroupVersionKind of Machines or Nodes.
func resolveKind(h *inspect.Hub, of targetstate.Kind) (schema.GroupVersionKind, error) {
	if of == targetstate.Nodes {
		return corev1.SchemeGroupVersion.WithKind("Node"), nil
	}
	kind, err := contract.ServedKind(h.Client.RESTMapper(), "Machine")
	switch {
	case err != nil:
		return kind, fmt.Errorf("discovering the Machine API: %w", err)
	case kind.Empty():
		return kind, errors.New("the Machine CRD is not installed; run this command against the Cluster API management cluster")
	}
	return kind, nil
}

// listMachines lists the objects from which the manager generates a TargetGroup: the Cluster API Machines in a
// namespace, or all Nodes of the hub. Such a target is drained through an annotation on its Machine or Node, so
// a missing permission is an error.
func listMachines(ctx context.Context, h *inspect.Hub, of targetstate.Kind, namespace string) ([]*unstructured.Unstructured, error) {
	kind, err := resolveKind(h, of)
	if err != nil {
		return nil, err
	}
	resource, where := "machines", client.ListOption(client.InNamespace(namespace))
	if of == targetstate.Nodes {
		resource, where = "nodes", client.InNamespace("")
	}
	page := &unstructured.UnstructuredList{}
	page.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	o := &inspect.Objects{}
	out, err := inspect.List(ctx, h, o, resource, page, func(l *unstructured.UnstructuredList) []unstructured.Unstructured { return l.Items }, where)
	switch {
	case err != nil || !o.IsForbidden(resource):
	case of == targetstate.Nodes:
		err = errors.New("no permission to list Nodes; use a cluster administrator's kubeconfig")
	default:
		err = fmt.Errorf("no permission to list Machines in namespace %s; use a cluster administrator's kubeconfig", namespace)
	}
	return out, err
}

// machineOf returns the Machine or Node from which a target is generated, or nil.
func machineOf(o *inspect.Objects, p targetRef) *unstructured.Unstructured {
	t := &p.group.Spec.Targets[p.index]
	i := slices.IndexFunc(o.Machines, func(m *unstructured.Unstructured) bool {
		return (m.GetNamespace() == "" || m.GetNamespace() == p.group.Namespace) && m.GetName() == t.Name && string(m.GetUID()) == t.UID
	})
	if i < 0 {
		return nil
	}
	return o.Machines[i]
}

// withRelatedTargets adds the targets in other groups that are generated from the same Machines or
// Nodes. Draining a Machine or Node affects all of its LoadBalancers.
func withRelatedTargets(o *inspect.Objects, refs []targetRef) []targetRef {
	out := slices.Clone(refs)
	for _, p := range refs {
		of := generatedFrom(p.group)
		if of == "" {
			continue
		}
		for _, g := range o.TargetGroups {
			for i := range g.Spec.Targets {
				other := targetRef{g, i}
				if generatedFrom(g) == of && (of == targetstate.Nodes || g.Namespace == p.group.Namespace) && g.Spec.Targets[i].UID == p.group.Spec.Targets[p.index].UID && !slices.Contains(out, other) {
					out = append(out, other)
				}
			}
		}
	}
	return out
}

// describePaused returns a message for each target whose Machine is paused or in a clusterctl move. The manager
// does not drain such Machines, so RejectIfUnsafe rejects the plan.
func describePaused(o *inspect.Objects, refs []targetRef) []string {
	var out []string
	for _, p := range refs {
		if m := machineOf(o, p); m != nil && o.PauseReasons[m.GetUID()] != "" {
			if text := fmt.Sprintf("Machine %s: %s", m.GetName(), o.PauseReasons[m.GetUID()]); !slices.Contains(out, text) {
				out = append(out, text)
			}
		}
	}
	return out
}

// machineDrainBlocker returns a message that says what the drain of target p is waiting for, or ""
// once the manager has marked the target's Machine or Node as drained.
func machineDrainBlocker(o *inspect.Objects, p targetRef) string {
	m := machineOf(o, p)
	of := generatedFrom(p.group)
	if of == "" || m == nil {
		return ""
	}
	switch l := p.group.Labels[v1alpha1.LabelLoadBalancerName]; of.StateIn(m.GetAnnotations(), of.Key(p.group.Namespace, l)) {
	case targetstate.Disabled, targetstate.Removed:
		return ""
	default:
		return fmt.Sprintf("%s: waiting for the manager to confirm removal from LoadBalancer %s", m.GetName(), l)
	}
}

// disableMachines sets the disabled annotation on the targets' Machines or Nodes, or removes it if
// undo is true. blocker explains why any of them still receive no connections after an undo.
func disableMachines(ctx context.Context, h *inspect.Hub, refs []targetRef, undo bool) (blocker string, err error) {
	var messages []string
	for _, p := range refs {
		kind, err := resolveKind(h, generatedFrom(p.group))
		if err != nil {
			return "", err
		}
		reason, err := disableMachine(ctx, h, kind, p, undo)
		if err != nil {
			return "", err
		}
		if reason != "" {
			messages = append(messages, reason)
		}
	}
	return strings.Join(messages, "; "), nil
}

// disableMachine annotates one Machine or Node. It first waits for the manager to clear the status
// of a previous drain, which would otherwise be mistaken for the result of this one.
func disableMachine(ctx context.Context, h *inspect.Hub, kind schema.GroupVersionKind, p targetRef, undo bool) (blocker string, err error) {
	t, of := &p.group.Spec.Targets[p.index], generatedFrom(p.group)
	key := types.NamespacedName{Namespace: p.group.Namespace, Name: t.Name}
	if of == targetstate.Nodes {
		key.Namespace = ""
	}
	m := &unstructured.Unstructured{}
	m.SetGroupVersionKind(kind)
	var last error
	err = wait.PollUntilContextCancel(ctx, pollInterval, true, func(ctx context.Context) (bool, error) {
		if err := h.Client.Get(ctx, key, m); err != nil {
			return false, err
		}
		if string(m.GetUID()) != t.UID {
			return false, fmt.Errorf("the %s was recreated with UID %s; try again shortly", of, m.GetUID())
		}
		if _, disabled := m.GetAnnotations()[clusterv1.DisabledAnnotation]; disabled != undo {
			return true, nil
		}
		if !undo && m.GetDeletionTimestamp() == nil && isReportedDisabled(m, p.group) {
			last = errors.New("cannot start a new drain until the manager notices that an earlier drain was undone; check the manager with fairlead status")
			return false, nil
		}
		last = patchDisabled(ctx, h.Client, m, undo, m.GetResourceVersion())
		if apierrors.IsConflict(last) {
			return false, nil
		}
		return true, last
	})
	name := qualifiedName(of, key.Namespace, key.Name)
	switch {
	case apierrors.IsForbidden(err) && of == targetstate.Nodes:
		return "", fmt.Errorf("annotating Node %s: %w; use a cluster administrator's kubeconfig", name, err)
	case apierrors.IsForbidden(err):
		return "", fmt.Errorf("annotating Machine %s: %w; use a cluster administrator's kubeconfig", name, err)
	case err != nil:
		if !errors.Is(last, err) {
			err = errors.Join(err, last)
		}
		return "", fmt.Errorf("annotating %s %s: %w", of, name, err)
	case !undo:
		return "", nil
	case m.GetDeletionTimestamp() != nil:
		return fmt.Sprintf("%s %s is being deleted", of, t.Name), nil
	case of == targetstate.Nodes:
		return "", nil
	}
	blocker, err = h.PauseReason(ctx, m, map[types.NamespacedName]string{})
	if blocker != "" {
		blocker = fmt.Sprintf("Machine %s stays drained for now: %s", t.Name, blocker)
	}
	return blocker, err
}

// isReportedDisabled reports whether the manager has marked Machine or Node m as draining or
// drained for the LoadBalancer that uses g.
func isReportedDisabled(m *unstructured.Unstructured, g *v1alpha1.TargetGroup) bool {
	of := generatedFrom(g)
	switch of.StateIn(m.GetAnnotations(), of.Key(g.Namespace, g.Labels[v1alpha1.LabelLoadBalancerName])) {
	case targetstate.Disabling, targetstate.Disabled:
		return true
	}
	return false
}

func explainHint(g *v1alpha1.TargetGroup) string {
	return fmt.Sprintf("For details, run: fairlead explain loadbalancer %s -n %s", g.Labels[v1alpha1.LabelLoadBalancerName], g.Namespace)
}

// annotateHint explains how to disable a Machine or Node that is not a target yet.
func annotateHint(of targetstate.Kind, namespace, name string) string {
	if of == targetstate.Nodes {
		return fmt.Sprintf(". To disable a Node that is not a target yet, run: kubectl annotate node %s %s=%s", name, clusterv1.DisabledAnnotation, disabledValue)
	}
	return fmt.Sprintf(". To disable a Machine that is not a target yet, run: kubectl annotate machine %s -n %s %s=%s", name, namespace, clusterv1.DisabledAnnotation, disabledValue)
}
