package syncertest

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AcceptedNodes returns a TargetGroup with one Node of a cluster, which the hub has accepted in generation 1.
func AcceptedNodes(namespace string, cluster clusterid.ID) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{Namespace: namespace, Name: nodetargets.GroupName(cluster, 0), Labels: nodetargets.Labels(cluster)}
	g.Annotations = map[string]string{v1alpha1.AnnotationClusterID: string(cluster)}
	g.Spec.Targets = []v1alpha1.Target{{Name: "node", UID: "node", Addresses: []string{"192.0.2.1"}}}
	g.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionTrue, ObservedGeneration: 1}}
	return g
}
