package app

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/placement"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// annotationDrainCause on a Proxy records the last drainCause that the proxy has acted on.
const annotationDrainCause = "fairlead.dev/drain-cause"

// drainCause says why a proxy drains itself.
type drainCause string

const (
	noDrain         drainCause = ""
	drainForCordon  drainCause = "NodeCordoned"
	drainForRemoval drainCause = "PodRemoved"
	drainForStop    drainCause = "Stopping"
	drainForSurplus drainCause = "Surplus"
)

// drainCauseOf returns why the proxy on a Node should drain: the Node is cordoned, or the manager has not chosen it
// to run a proxy. Otherwise it returns noDrain.
func drainCauseOf(node *corev1.Node, state placement.State) drainCause {
	if node.Spec.Unschedulable {
		return drainForCordon
	}
	if state != placement.Active {
		return drainForSurplus
	}
	return noDrain
}

// recordExclusion tells the manager, which may not watch Nodes, whether external load balancers skip this one.
func recordExclusion(proxy *v1alpha1.Proxy, node *corev1.Node) {
	if placement.IsExcluded(node) {
		metav1.SetMetaDataAnnotation(&proxy.ObjectMeta, v1alpha1.AnnotationNodeExcluded, "true")
	} else {
		delete(proxy.Annotations, v1alpha1.AnnotationNodeExcluded)
	}
}

// isDispensable reports whether a running proxy was drained or serves nothing. If its Proxy is
// decommissioned, that status may come from a backup.
func isDispensable(proxy *v1alpha1.Proxy) bool {
	described := placement.NewProxy(proxy)
	if described.HubChanged || described.Phase == placement.Absent {
		return false
	}
	return proxy.Spec.Draining || proxy.Status.Frontends == 0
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
