package inspect

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ManagerPlacement warns that the manager's replicas would not survive a failure. It returns a finding and true if a
// manager Pod is unschedulable, or if all replicas run on one Node although another Node could run one.
func ManagerPlacement(o *Objects) (output.Stage, bool) {
	if o.UnschedulableManager != "" && o.SharedManagerNode == "" {
		return output.Stage{
			State:   output.Warning,
			Message: fmt.Sprintf("no Node accepts the Pod %s, so it cannot replace a failed manager", o.UnschedulableManager),
			Fix:     "kubectl -n " + v1alpha1.SystemNamespace + " describe pod " + o.UnschedulableManager,
		}, true
	}
	if o.SharedManagerNode == "" {
		return output.Stage{}, false
	}
	return output.Stage{
		State:   output.Broken,
		Message: fmt.Sprintf("all managers run on Node %s, so its failure would delay new addresses", o.SharedManagerNode),
		Fix:     "kubectl -n " + v1alpha1.SystemNamespace + " rollout restart deployment/fairlead-manager",
	}, true
}

// readManagerPlacement finds out whether the manager would survive the failure of a Node, for the warning of
// ManagerPlacement. It records in o a manager Pod that cannot be scheduled, and the Node that runs all replicas
// although another could run one. It records nothing that the user has no permission to list.
func (h *Hub) readManagerPlacement(ctx context.Context, o *Objects) error {
	pods := &corev1.PodList{}
	managers := client.MatchingLabels{"app.kubernetes.io/name": "fairlead", "app.kubernetes.io/component": "manager"}
	err := h.Client.List(ctx, pods, client.InNamespace(v1alpha1.SystemNamespace), managers)
	if err != nil && !apierrors.IsForbidden(err) {
		return fmt.Errorf("listing the managers' Pods: %w", err)
	}
	if i := slices.IndexFunc(pods.Items, isUnschedulable); i >= 0 {
		o.UnschedulableManager = pods.Items[i].Name
	}

	pod := colocatedReplica(pods.Items)
	if pod == nil {
		return nil
	}

	nodes := &corev1.NodeList{}
	if err := h.Client.List(ctx, nodes); err != nil && !apierrors.IsForbidden(err) {
		return fmt.Errorf("listing the hub's Nodes: %w", err)
	}
	if slices.ContainsFunc(nodes.Items, func(n corev1.Node) bool { return canMoveTo(pod, &n) }) {
		o.SharedManagerNode = pod.Spec.NodeName
	}
	return nil
}

func isUnschedulable(pod corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable
	})
}

// colocatedReplica returns one of the running Pods if there are several and all share a Node.
func colocatedReplica(pods []corev1.Pod) *corev1.Pod {
	running := slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool {
		return p.DeletionTimestamp != nil || p.Status.Phase != corev1.PodRunning
	})
	if len(running) < 2 || slices.ContainsFunc(running, func(p corev1.Pod) bool { return p.Spec.NodeName != running[0].Spec.NodeName }) {
		return nil
	}
	return &running[0]
}

// canMoveTo reports whether the scheduler could place pod on node instead of its current Node. If so, managers that
// share a Node are worth reporting. Readiness is covered by the taints. A Pod with a required node affinity counts as
// placed deliberately, so the result is false.
func canMoveTo(pod *corev1.Pod, node *corev1.Node) bool {
	if a := pod.Spec.Affinity; a != nil && a.NodeAffinity != nil && a.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution != nil {
		return false
	}
	if node.Name == pod.Spec.NodeName || node.Spec.Unschedulable {
		return false
	}
	for _, taint := range node.Spec.Taints {
		if taint.Effect != corev1.TaintEffectPreferNoSchedule && !tolerates(pod, taint) {
			return false
		}
	}
	return labels.SelectorFromSet(pod.Spec.NodeSelector).Matches(labels.Set(node.Labels))
}

func tolerates(pod *corev1.Pod, taint corev1.Taint) bool {
	return slices.ContainsFunc(pod.Spec.Tolerations, func(t corev1.Toleration) bool {
		return (t.Key == "" || t.Key == taint.Key) &&
			(t.Effect == "" || t.Effect == taint.Effect) &&
			(t.Operator == corev1.TolerationOpExists || t.Value == taint.Value)
	})
}
