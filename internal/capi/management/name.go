package management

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

const originKind = "LoadBalancer/"

// FromMachine is the value of v1alpha1.LabelGeneratedFrom on TargetGroups of Machines.
const FromMachine = "Machine"

// Name returns the name of a LoadBalancer's copy in the hub. It is stable across restores and does
// not collide with names generated for Services.
func Name(key types.NamespacedName) string {
	return service.Name(types.NamespacedName{Namespace: originKind + key.Namespace, Name: key.Name})
}

// GroupName returns the name of a TargetGroup's copy in the hub. It does not collide with names
// that the hub's targetsync controller generates.
func GroupName(hubName string, number int) string {
	return fmt.Sprintf("%s-machines-%d", hubName, number)
}

// GroupNumber returns the number in a name built by GroupName, or false if the name does not belong
// to hubName.
func GroupNumber(hubName, group string) (int, bool) {
	rest, ok := strings.CutPrefix(group, hubName+"-machines-")
	n, err := strconv.Atoi(rest)
	return n, ok && err == nil && n >= 0 && GroupName(hubName, n) == group
}

// OriginOf returns the value of the origin annotation for hub objects mirrored from a local
// LoadBalancer.
func OriginOf(key types.NamespacedName) string { return originKind + key.Namespace + "/" + key.Name }

// Origin returns the local LoadBalancer that a hub LoadBalancer or TargetGroup was mirrored from.
// It returns false if the origin annotation names no LoadBalancer or does not match the object's
// name.
func Origin(o metav1.Object) (types.NamespacedName, bool) {
	rest, ok := strings.CutPrefix(o.GetAnnotations()[v1alpha1.AnnotationOrigin], originKind)
	namespace, name, slash := strings.Cut(rest, "/")
	key := types.NamespacedName{Namespace: namespace, Name: name}
	if !ok || !slash || namespace == "" || name == "" {
		return key, false
	}
	_, isGroup := GroupNumber(Name(key), o.GetName())
	return key, isGroup || o.GetName() == Name(key)
}

// ParseLocalGroup returns the LoadBalancer and group number of a local TargetGroup that was
// generated from Machines. It returns false for other TargetGroups.
func ParseLocalGroup(g *v1alpha1.TargetGroup) (key types.NamespacedName, number int, ok bool) {
	name, number, ok := machines.ParseGroupName(g.Name)
	if !ok || g.Labels[v1alpha1.LabelGeneratedFrom] != FromMachine || g.Labels[v1alpha1.LabelLoadBalancerName] != name {
		return key, 0, false
	}
	return types.NamespacedName{Namespace: g.Namespace, Name: name}, number, true
}
