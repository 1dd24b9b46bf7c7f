package machine

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"k8s.io/apimachinery/pkg/types"
)

// FromMachine is the value of the v1alpha1.LabelGeneratedFrom label on TargetGroups that were
// generated from Machines.
const FromMachine = "Machine"

// ParseLocalGroup splits the name of a TargetGroup in the management cluster, which has the form
// <LoadBalancer>-targets-<number>. It returns false unless the group was generated from Machines.
func ParseLocalGroup(g *v1alpha1.TargetGroup) (key types.NamespacedName, number int, ok bool) {
	name, number, ok := machines.ParseGroupName(g.Name)
	if !ok || g.Labels[v1alpha1.LabelGeneratedFrom] != FromMachine || g.Labels[v1alpha1.LabelLoadBalancerName] != name {
		return key, 0, false
	}
	return types.NamespacedName{Namespace: g.Namespace, Name: name}, number, true
}
