package hubname

import (
	"fmt"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Mirror returns the name under which the agent copies the management cluster's LoadBalancer key to
// the hub. The name is deterministic and does not collide with names generated for Services.
func Mirror(key types.NamespacedName) string {
	namespace := string(v1alpha1.OriginLoadBalancer) + "/" + key.Namespace
	return For(types.NamespacedName{Namespace: namespace, Name: key.Name})
}

// MirrorGroup returns the name of a TargetGroup's copy in the hub. It does not collide with names
// that the hub's targetsync controller generates.
func MirrorGroup(hubName string, number int) string {
	return fmt.Sprintf("%s-machines-%d", hubName, number)
}

// MirrorGroupNumber is the inverse of MirrorGroup. It returns false if group is not the name of a
// TargetGroup of the LoadBalancer hubName.
func MirrorGroupNumber(hubName, group string) (int, bool) {
	rest, ok := strings.CutPrefix(group, hubName+"-machines-")
	n, err := strconv.Atoi(rest)
	return n, ok && err == nil && n >= 0 && MirrorGroup(hubName, n) == group
}

// MirrorOrigin returns the annotation value that links objects in the hub to the management cluster's
// LoadBalancer that they were copied from.
func MirrorOrigin(key types.NamespacedName) string {
	return v1alpha1.NewOrigin(v1alpha1.OriginLoadBalancer, key).String()
}

// MirroredFrom returns the management cluster's LoadBalancer that an object in the hub was copied from.
// It returns false if the origin annotation is missing or does not match the object's name.
func MirroredFrom(o metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(o)
	key := origin.Key()
	if origin.Kind != v1alpha1.OriginLoadBalancer {
		return key, false
	}

	_, isGroup := MirrorGroupNumber(Mirror(key), o.GetName())
	return key, isGroup || o.GetName() == Mirror(key)
}
