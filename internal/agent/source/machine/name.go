package machine

import (
	"fmt"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/capi/machines"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// FromMachine is the value of the v1alpha1.LabelGeneratedFrom label on TargetGroups that were
// generated from Machines.
const FromMachine = "Machine"

// Name returns the name under which the agent copies the management cluster's LoadBalancer key to
// the hub. The name is deterministic and does not collide with names generated for Services.
func Name(key types.NamespacedName) string {
	namespace := string(v1alpha1.OriginLoadBalancer) + "/" + key.Namespace
	return service.Name(types.NamespacedName{Namespace: namespace, Name: key.Name})
}

// GroupName returns the name of a TargetGroup's copy in the hub. It does not collide with names
// that the hub's targetsync controller generates.
func GroupName(hubName string, number int) string {
	return fmt.Sprintf("%s-machines-%d", hubName, number)
}

// GroupNumber is the inverse of GroupName. It returns false if group is not the name of a
// TargetGroup of the LoadBalancer hubName.
func GroupNumber(hubName, group string) (int, bool) {
	rest, ok := strings.CutPrefix(group, hubName+"-machines-")
	n, err := strconv.Atoi(rest)
	return n, ok && err == nil && n >= 0 && GroupName(hubName, n) == group
}

// OriginOf returns the annotation value that links objects in the hub to the management cluster's
// LoadBalancer that they were copied from.
func OriginOf(key types.NamespacedName) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginLoadBalancer, key).String()
}

// Origin returns the management cluster's LoadBalancer that an object in the hub was copied from.
// It returns false if the origin annotation is missing or does not match the object's name.
func Origin(o metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(o)
	key := origin.Key()
	if origin.Kind != v1alpha1.OriginLoadBalancer {
		return key, false
	}

	_, isGroup := GroupNumber(Name(key), o.GetName())
	return key, isGroup || o.GetName() == Name(key)
}

// ParseLocalGroup splits the name of a TargetGroup in the management cluster, which has the form
// <LoadBalancer>-targets-<number>. It returns false unless the group was generated from Machines.
func ParseLocalGroup(g *v1alpha1.TargetGroup) (key types.NamespacedName, number int, ok bool) {
	name, number, ok := machines.ParseGroupName(g.Name)
	if !ok || g.Labels[v1alpha1.LabelGeneratedFrom] != FromMachine || g.Labels[v1alpha1.LabelLoadBalancerName] != name {
		return key, 0, false
	}
	return types.NamespacedName{Namespace: g.Namespace, Name: name}, number, true
}
