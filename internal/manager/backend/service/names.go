package service

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// managedBy is the value of the managed-by label, which makes the Kubernetes EndpointSlice
// controller ignore these slices.
const managedBy = "fairlead"

// NameOf returns the name of a LoadBalancer's Service. It is the LoadBalancer's name, or a hash if
// that is not a valid Service name.
func NameOf(loadBalancer string) string {
	if len(validation.IsDNS1035Label(loadBalancer)) == 0 {
		return loadBalancer
	}
	return "lb-" + hash(loadBalancer)
}

// sliceName returns an EndpointSlice name that is unique in the namespace.
func sliceName(service, group string, family discoveryv1.AddressType) string {
	return service + "-" + strings.ToLower(string(family)) + "-" + hash(group)
}

func hash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:5])
}

// portName returns the name of p, or a generated name if that is not valid for a Service port.
func portName(p clusterv1.Port) string {
	if len(validation.IsDNS1123Label(p.Name)) == 0 {
		return p.Name
	}
	return fmt.Sprintf("port-%s-%d", strings.ToLower(string(protocol(p))), p.Port)
}

func protocol(p clusterv1.Port) corev1.Protocol {
	return corev1.Protocol(cmp.Or(p.Protocol, clusterv1.ProtocolTCP))
}

func controllerRef(l *clusterv1.LoadBalancer) metav1.OwnerReference {
	yes := true
	return metav1.OwnerReference{
		APIVersion: clusterv1.GroupVersion.String(), Kind: "LoadBalancer", Name: l.Name, UID: l.UID, Controller: &yes,
	}
}

// isOwnedBy reports whether a LoadBalancer with the given name controls s. It ignores the UID.
func isOwnedBy(s *corev1.Service, loadBalancer string) bool {
	o := metav1.GetControllerOf(s)
	return o != nil && o.APIVersion == clusterv1.GroupVersion.String() && o.Kind == "LoadBalancer" && o.Name == loadBalancer
}

// LoadBalancerOf returns the LoadBalancer name from the label of a Service or EndpointSlice.
func LoadBalancerOf(o metav1.Object) string { return o.GetLabels()[v1alpha1.LabelLoadBalancerName] }
