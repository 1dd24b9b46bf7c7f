// Package compact reduces the memory of the objects that a hub has for every load balancer. The
// objects keep their content but share parts of it, so they must not be modified afterwards.
package compact

import (
	"slices"
	"unique"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/lru"
)

// maxNodeSelectors is the number of clusters whose LoadBalancers share a selector at one time.
const maxNodeSelectors = 4096

// nodeSelectors holds the selector for each cluster's Nodes, which most of its LoadBalancers have. They are never
// modified.
var nodeSelectors = lru.New(maxNodeSelectors)

// sharedSelector returns a selector that equals s, and that other LoadBalancers may have too. s may be nil.
func sharedSelector(s *metav1.LabelSelector) *metav1.LabelSelector {
	if s == nil || len(s.MatchExpressions) > 0 || len(s.MatchLabels) != 1 || !v1alpha1.NamesNodes(s.MatchLabels) {
		return s
	}

	key := s.MatchLabels[v1alpha1.LabelTargets]
	if shared, found := nodeSelectors.Get(key); found {
		return shared.(*metav1.LabelSelector)
	}
	nodeSelectors.Add(key, s)
	return s
}

// LoadBalancer reduces the memory of a cached LoadBalancer, of which a hub can have many thousands. It shares common
// strings and the usual selector with other objects, so l must not be modified afterward.
func LoadBalancer(l *clusterv1.LoadBalancer) {
	intern(&l.APIVersion, &l.Kind, &l.Namespace, &l.Spec.ClassName)
	l.Spec.Selector = sharedSelector(l.Spec.Selector)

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
