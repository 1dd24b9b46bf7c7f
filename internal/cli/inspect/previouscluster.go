package inspect

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ServedByPreviousCluster returns the sorted names of a Tenant's Services, Ingresses, Gateways and routes whose
// traffic still goes to a cluster that the Tenant was bound to earlier.
func ServedByPreviousCluster(o *Objects, t *v1alpha1.Tenant) []string {
	isFromPrevious := PreviousClusterFilter(o, t)
	var names []string
	add := func(object client.Object) {
		if isFromPrevious(object) {
			origin := v1alpha1.OriginOf(object)
			names = append(names, string(origin.Kind)+" "+origin.Key().String())
		}
	}
	for _, l := range o.LoadBalancers {
		add(l)
	}
	for _, r := range o.Routes {
		add(r)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// PreviousClusterFilter returns a function that reports whether a LoadBalancer or Route still leads to a cluster that
// t was bound to earlier. t may be nil.
func PreviousClusterFilter(o *Objects, t *v1alpha1.Tenant) func(client.Object) bool {
	// Only a rebind sets the annotation.
	if t == nil || t.Annotations[v1alpha1.AnnotationClusterUID] == "" || !t.InEffect() {
		return func(client.Object) bool { return false }
	}
	current := clusterid.FromUID(t.BoundClusterUID())
	// A cluster without an ID has written no TargetGroup with one; see clusterid.Resolve.
	usesID := slices.ContainsFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool {
		return g.Namespace == t.NamespaceName() && clusterid.Of(g) == current
	})

	return func(object client.Object) bool {
		if object.GetNamespace() != t.NamespaceName() || object.GetDeletionTimestamp() != nil {
			return false
		}
		id := clusterid.Of(object)
		return v1alpha1.OriginOf(object).Kind.RequestsLoadBalancing() && id != current && (id != "" || usesID)
	}
}
