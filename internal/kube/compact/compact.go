// Package compact reduces the memory of the objects that a hub has for every load balancer. The
// objects keep their content but share parts of it, so they must not be modified afterwards.
package compact

import (
	"maps"
	"slices"
	"unique"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// nodeSelector is the selector of most LoadBalancers. It is never modified.
var nodeSelector = &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}}

// LoadBalancer reduces the memory of a cached LoadBalancer, of which a hub can have many thousands. It shares common
// strings and the usual selector with other objects, so l must not be modified afterward.
func LoadBalancer(l *clusterv1.LoadBalancer) {
	intern(&l.APIVersion, &l.Kind, &l.Namespace, &l.Spec.ClassName)
	if s := l.Spec.Selector; s != nil && len(s.MatchExpressions) == 0 && maps.Equal(s.MatchLabels, nodeSelector.MatchLabels) {
		l.Spec.Selector = nodeSelector
	}

	status := &l.Status
	intern(&status.TargetKind, &status.TargetSelector, &status.TargetSummary, &status.AnnouncedBy)
	status.Conditions = slices.Clone(status.Conditions) // Decoding leaves spare capacity.
	for i := range status.Conditions {
		c := &status.Conditions[i]
		intern(&c.Type, &c.Reason)
		intern(&c.Status)
	}
}

// Address reduces the memory of a cached Address by sharing its common strings with other objects.
func Address(a *v1alpha1.Address) {
	intern(&a.APIVersion, &a.Kind, &a.Spec.Pool, &a.Spec.ProxyPool)
	intern(&a.Spec.Phase)
	for i := range a.Spec.Holders {
		h := &a.Spec.Holders[i]
		intern(&h.Namespace, &h.ServiceNamespace, &h.ClassName)
	}
}

// intern makes equal strings share memory if they arrive within one cycle of the garbage collector.
func intern[S ~string](fields ...*S) {
	for _, field := range fields {
		*field = S(unique.Make(string(*field)).Value())
	}
}
