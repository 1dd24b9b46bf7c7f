package placement

import (
	"strings"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// Fit says what Kubernetes does with a DaemonSet's Pod on a Node.
type Fit string

const (
	PodReplaced    Fit = "Replaced"    // another Pod follows if this one is deleted
	PodNotReplaced Fit = "NotReplaced" // the Pod can stay, but no other follows
	PodEvicted     Fit = "Evicted"     // the Pod must leave
)

// FitOf predicts whether Kubernetes would replace, merely keep or evict the Pod of the proxies' DaemonSet on a
// Node, from its node selector, affinity and tolerations. It ignores the taints for temporary conditions of
// the Node.
func FitOf(set *appsv1.DaemonSet, node *corev1.Node) Fit {
	pod := &corev1.Pod{Spec: set.Spec.Template.Spec}
	selected, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node)
	if set.DeletionTimestamp != nil || err == nil && !selected {
		return PodEvicted
	}

	const allowComparisons = true // The API server rejects these operators unless they are enabled.
	result := PodReplaced
	for _, taint := range node.Spec.Taints {
		tolerated := scheduling.TolerationsTolerateTaint(logr.Discard(), pod.Spec.Tolerations, &taint, allowComparisons)
		switch {
		case tolerated || isConditionTaint(taint):
		case taint.Effect == corev1.TaintEffectNoExecute:
			return PodEvicted
		case taint.Effect == corev1.TaintEffectNoSchedule:
			result = PodNotReplaced
		}
	}
	return result
}

// isConditionTaint reports whether a taint reflects a temporary state of the Node, such as memory pressure.
func isConditionTaint(taint corev1.Taint) bool {
	return strings.HasPrefix(taint.Key, "node.kubernetes.io/") && taint.Key != corev1.TaintNodeOutOfService
}
