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
	if t.BoundClusterUID() == "" || !t.InEffect() {
		return nil
	}
	current := clusterid.FromUID(t.BoundClusterUID())
	// A cluster without an ID has written no TargetGroup with one; see clusterid.Resolve.
	usesID := slices.ContainsFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool {
		return g.Namespace == t.NamespaceName() && clusterid.Of(g) == current
	})

	var names []string
	add := func(object client.Object) {
		if object.GetNamespace() != t.NamespaceName() || object.GetDeletionTimestamp() != nil {
			return
		}
		id, origin := clusterid.Of(object), v1alpha1.OriginOf(object)
		if origin.Kind.RequestsLoadBalancing() && id != current && (id != "" || usesID) {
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
