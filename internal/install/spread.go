package install

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// allowSharedNode lets the replicas of pod share a Node if lasting taints exclude all other Nodes. The
// scheduler otherwise counts those Nodes, and the second replica would wait for them forever. The
// template fairlead.allowSharedNode makes the same decision for the charts.
func (c *Cluster) allowSharedNode(ctx context.Context, pod *corev1.PodSpec) error {
	total, usable := 0, 0
	err := eachItem(ctx, c, &corev1.NodeList{}, func(node *corev1.Node) error {
		total++
		if !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return excludesForGood(t, pod) }) {
			usable++
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("listing the cluster's Nodes: %w", err)
	}
	if usable != 1 || total == 1 {
		return nil
	}

	for i := range pod.TopologySpreadConstraints {
		pod.TopologySpreadConstraints[i].NodeTaintsPolicy = new(corev1.NodeInclusionPolicyHonor)
	}
	return nil
}

// excludesForGood ignores the temporary taints of a Node that is starting, unhealthy or cordoned. Kubernetes,
// cloud providers, Cluster API and Cilium all use the prefix "node." for them.
func excludesForGood(taint corev1.Taint, pod *corev1.PodSpec) bool {
	if taint.Effect == corev1.TaintEffectPreferNoSchedule || strings.HasPrefix(taint.Key, "node.") {
		return false
	}
	return !slices.ContainsFunc(pod.Tolerations, func(t corev1.Toleration) bool {
		return t.Key == taint.Key && t.Effect == taint.Effect
	})
}
