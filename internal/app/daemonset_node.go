package app

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	scheduling "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// annotationDrainCause on a Proxy records the last drainCause that the proxy has acted on.
const annotationDrainCause = "fairlead.dev/drain-cause"

// drainCause says why a proxy drains itself.
type drainCause string

const (
	noDrain         drainCause = ""
	drainForCordon  drainCause = "NodeCordoned"
	drainForRemoval drainCause = "PodRemoved"
)

func drainCauseOf(node *corev1.Node) drainCause {
	if node.Spec.Unschedulable {
		return drainForCordon
	}
	return noDrain
}

// setDrainCause updates spec.draining when the cause changes. An administrator can therefore undo the
// proxy's drain. The proxy never ends a drain that an administrator started or confirmed.
func setDrainCause(proxy *v1alpha1.Proxy, cause drainCause) {
	if cause == drainCause(proxy.Annotations[annotationDrainCause]) {
		return
	}

	if cause == noDrain {
		if metav1.HasAnnotation(proxy.ObjectMeta, v1alpha1.AnnotationAutomaticDrain) {
			proxy.Spec.Draining = false
		}
		delete(proxy.Annotations, annotationDrainCause)
		delete(proxy.Annotations, v1alpha1.AnnotationAutomaticDrain)
		return
	}

	metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, annotationDrainCause, string(cause))
	if !proxy.Spec.Draining {
		proxy.Spec.Draining = true
		metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, v1alpha1.AnnotationAutomaticDrain, "true")
	}
}

// placement says what Kubernetes does with a DaemonSet's Pod on a Node.
type placement string

const (
	podReplaced    placement = "Replaced"    // another Pod follows if this one is deleted
	podNotReplaced placement = "NotReplaced" // the Pod can stay, but no other follows
	podEvicted     placement = "Evicted"     // the Pod must leave
)

func placementOf(set *appsv1.DaemonSet, node *corev1.Node) placement {
	pod := &corev1.Pod{Spec: set.Spec.Template.Spec}
	selected, err := nodeaffinity.GetRequiredNodeAffinity(pod).Match(node)
	if set.DeletionTimestamp != nil || err == nil && !selected {
		return podEvicted
	}

	const allowComparisons = true // The API server rejects these operators unless they are enabled.
	result := podReplaced
	for _, taint := range node.Spec.Taints {
		tolerated := scheduling.TolerationsTolerateTaint(logr.Discard(), pod.Spec.Tolerations, &taint, allowComparisons)
		switch {
		case tolerated || isConditionTaint(taint):
		case taint.Effect == corev1.TaintEffectNoExecute:
			return podEvicted
		case taint.Effect == corev1.TaintEffectNoSchedule:
			result = podNotReplaced
		}
	}
	return result
}

// isConditionTaint reports whether a taint reflects a temporary state of the Node, such as memory pressure.
func isConditionTaint(taint corev1.Taint) bool {
	return strings.HasPrefix(taint.Key, "node.kubernetes.io/") && taint.Key != corev1.TaintNodeOutOfService
}
