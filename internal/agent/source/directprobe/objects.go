package directprobe

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

const (
	// unservedClass keeps all load balancer controllers, including the agent, away from the Service.
	unservedClass = "probe.fairlead.dev/none"
	manager       = "probe.fairlead.dev"
	// sliceSize is the most endpoints that an EndpointSlice can hold.
	sliceSize = 1000
)

// newService returns the probe Service. It has the type LoadBalancer so that kube-proxy accepts the address in its
// status. Its class and annotations keep load balancer controllers and external-dns from acting on it.
func newService() *v1.Service {
	return &v1.Service{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: v1alpha1.SystemNamespace,
			Name:      v1alpha1.DirectProbeService,
			Annotations: map[string]string{
				"kubernetes.io/description":                   "Lets Fairlead's proxies test direct forwarding. The agent deletes it when no Service needs it.",
				"external-dns.kubernetes.io/controller":       "none",
				"external-dns.alpha.kubernetes.io/controller": "none",
				v1alpha1.AnnotationExposeLoadBalancer:         "false",
			},
		},
		Spec: v1.ServiceSpec{
			Type:                          v1.ServiceTypeLoadBalancer,
			LoadBalancerClass:             ptr.To(unservedClass),
			AllocateLoadBalancerNodePorts: ptr.To(false),
			ExternalTrafficPolicy:         v1.ServiceExternalTrafficPolicyLocal,
			IPFamilyPolicy:                ptr.To(v1.IPFamilyPolicyPreferDualStack),
			Ports:                         []v1.ServicePort{{Port: lb.DirectProbePort, TargetPort: intstr.FromInt32(nodetargets.DefaultHealthPort)}},
		},
	}
}

// ingressOf returns the probe address for each IP family of s.
func ingressOf(s *v1.Service) (ingress []v1.LoadBalancerIngress) {
	for _, family := range s.Spec.IPFamilies {
		address := lb.DirectProbeAddress(family == v1.IPv6Protocol)
		ingress = append(ingress, v1.LoadBalancerIngress{IP: address.String(), IPMode: ptr.To(v1.LoadBalancerIPModeVIP)})
	}
	return ingress
}

func sliceLabels() map[string]string {
	return map[string]string{discoveryv1.LabelServiceName: v1alpha1.DirectProbeService, discoveryv1.LabelManagedBy: manager}
}

// slicesOf returns the EndpointSlices that make each Node its own endpoint of the probe Service s. A Node then
// answers the proxies' test of direct forwarding from kube-proxy's health port, without any Pod. That port
// takes precedence over the targetPort of s.
func slicesOf(s *v1.Service, nodes []v1.Node, kubeProxyPort uint16) (all []*discoveryv1.EndpointSlice) {
	for _, family := range s.Spec.IPFamilies {
		for i, endpoints := range slices.Collect(slices.Chunk(endpointsOf(nodes, family), sliceSize)) {
			all = append(all, &discoveryv1.EndpointSlice{
				ObjectMeta: metav1.ObjectMeta{
					Namespace:       s.Namespace,
					Name:            fmt.Sprintf("%s-%s-%d", s.Name, strings.ToLower(string(family)), i),
					Labels:          sliceLabels(),
					OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: s.Name, UID: s.UID}},
				},
				AddressType: discoveryv1.AddressType(family),
				Endpoints:   endpoints,
				Ports:       []discoveryv1.EndpointPort{{Name: ptr.To(""), Protocol: ptr.To(v1.ProtocolTCP), Port: ptr.To(int32(kubeProxyPort))}},
			})
		}
	}
	return all
}

// endpointsOf returns the endpoints of one IP family, sorted by Node. It omits the addresses that
// would make an EndpointSlice invalid.
func endpointsOf(nodes []v1.Node, family v1.IPFamily) (endpoints []discoveryv1.Endpoint) {
	for i := range nodes {
		for _, text := range nodetargets.Addresses(&nodes[i], v1.NodeInternalIP) {
			address, err := netip.ParseAddr(text)
			if err != nil || !address.IsGlobalUnicast() || address.Is6() != (family == v1.IPv6Protocol) {
				continue
			}
			endpoints = append(endpoints, discoveryv1.Endpoint{
				Addresses:  []string{text},
				NodeName:   ptr.To(nodes[i].Name),
				Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true)},
			})
		}
	}
	slices.SortFunc(endpoints, func(a, b discoveryv1.Endpoint) int { return cmp.Compare(*a.NodeName, *b.NodeName) })
	return endpoints
}

func sameSlice(a, b *discoveryv1.EndpointSlice) bool {
	equal := equality.Semantic.DeepEqual
	return equal(a.Endpoints, b.Endpoints) && equal(a.Ports, b.Ports) && equal(a.OwnerReferences, b.OwnerReferences)
}
