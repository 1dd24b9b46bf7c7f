// Package render builds the Services of type LoadBalancer that put a new cluster's API servers behind its reserved
// addresses. Each Service controller needs different annotations for that. The package does no I/O. Start at
// Services.
package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// The names of the Services.
const (
	ExternalName      = "external-lb"
	InternalName      = "internal-lb"
	MachineConfigName = "internal-lb-machine-config-server"
)

const (
	machineConfigPort = 22623
	azurePrefix       = "service.beta.kubernetes.io/azure-load-balancer-"
	awsPrefix         = "service.beta.kubernetes.io/aws-load-balancer-"
)

// Target is the part of a Service that does not depend on addresses.
type Target struct {
	Namespace, Name string
	Scope           address.Scope
	Selector        map[string]string
	Ports           []corev1.ServicePort
}

// Targets lists the Services that the cluster needs: an internal one for the API, and a public one if the cluster
// is published. OpenShift also needs its machine config server, from which new nodes get their configuration, on
// the private address. The list is empty if the user provides the load balancers.
func Targets(c *cluster.Cluster) []Target {
	if c.UserManaged {
		return nil
	}
	api := func(name string, scope address.Scope) Target {
		if c.Profile == cluster.OpenShift {
			return Target{"openshift-kube-apiserver", name, scope, map[string]string{"app": "openshift-kube-apiserver", "apiserver": "true"}, port("https", c.APIPort)}
		}
		return Target{"kube-system", name, scope, map[string]string{"component": "kube-apiserver", "tier": "control-plane"}, port("https", c.APIPort)}
	}
	var out []Target
	if c.Publish == cluster.External {
		out = append(out, api(ExternalName, address.Public))
	}
	internal, machineConfig := api(InternalName, address.Private), port("machine-config", machineConfigPort)
	switch {
	case c.Profile != cluster.OpenShift:
		return append(out, internal)
	case c.Platform == cluster.AWS:
		// Services cannot share an address on AWS. Both servers use the host network of the control
		// plane nodes, so the API server's Pod IP also reaches the machine config server.
		internal.Ports = append(internal.Ports, machineConfig...)
		return append(out, internal)
	}
	return append(out, internal, Target{"openshift-machine-config-operator", MachineConfigName, address.Private, map[string]string{"k8s-app": "machine-config-server"}, machineConfig})
}

func port(name string, number int32) []corev1.ServicePort {
	return []corev1.ServicePort{{Name: name, Protocol: corev1.ProtocolTCP, Port: number, TargetPort: intstr.FromInt32(number)}}
}

// Options adjusts all Services. The zero value is valid.
type Options struct {
	// TrafficPolicy defaults to Local, so that the API server's readiness controls the health check.
	TrafficPolicy corev1.ServiceExternalTrafficPolicy
	Class         string
	// Annotations override the generated ones.
	Annotations map[string]string
}

// Services returns one Service for each of the cluster's Targets. It ignores addresses that the
// cluster does not need.
func Services(c *cluster.Cluster, addresses []address.Address, o Options) ([]*corev1.Service, error) {
	var out []*corev1.Service
	for _, t := range Targets(c) {
		s, err := Service(c, t, addresses, o)
		if err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, nil
}

// Service builds the LoadBalancer Service for one of the cluster's Targets, with the annotations that make the
// platform's Service controller use the reserved addresses. It fails if addresses lacks one that t needs.
func Service(c *cluster.Cluster, t Target, addresses []address.Address, o Options) (*corev1.Service, error) {
	own, err := addressesFor(c, t.Scope, addresses)
	if err != nil {
		return nil, err
	}
	policy := corev1.IPFamilyPolicySingleStack
	if len(c.Families) > 1 {
		policy = corev1.IPFamilyPolicyRequireDualStack
	}
	s := &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: metav1.ObjectMeta{Namespace: t.Namespace, Name: t.Name, Annotations: map[string]string{}},
		Spec: corev1.ServiceSpec{
			Type: corev1.ServiceTypeLoadBalancer, Selector: t.Selector, Ports: t.Ports,
			IPFamilies: slices.Clone(c.Families), IPFamilyPolicy: &policy,
			ExternalTrafficPolicy: cmp.Or(o.TrafficPolicy, corev1.ServiceExternalTrafficPolicyLocal),
		},
	}
	switch c.Platform {
	case cluster.AWS:
		forAWS(s, c, own)
	case cluster.Azure:
		forAzure(s, c, own)
	case cluster.GCP:
		forGCP(s, c, own[0])
	case cluster.Generic:
		var sharedWith string
		for _, other := range Targets(c) {
			if other.Scope == t.Scope && other.Name != t.Name {
				sharedWith = other.Namespace
			}
		}
		forGeneric(s, c, own, sharedWith)
	}
	if o.Class != "" {
		s.Spec.LoadBalancerClass = &o.Class
	}
	maps.Copy(s.Annotations, o.Annotations)
	return s, nil
}

// addressesFor selects the public or the private addresses for a Service, in the order of the cluster's IP
// families. Each family needs exactly one, except on AWS, where a load balancer has one for each subnet.
func addressesFor(c *cluster.Cluster, scope address.Scope, all []address.Address) ([]address.Address, error) {
	var out []address.Address
	for _, family := range c.Families {
		own := inSlot(all, address.Slot{Scope: scope, Family: family})
		if len(own) == 0 || len(own) > 1 && c.Platform != cluster.AWS {
			return nil, fmt.Errorf("the cluster needs one %s %s address but has %d: correct --%[1]s-address", scope, family, len(own))
		}
		for _, a := range own {
			if c.Platform == cluster.AWS && (a.Subnet == "" || scope == address.Public && a.IP.Is4() && a.ID == "") {
				return nil, fmt.Errorf(`AWS needs the subnet of %s, and the allocation ID of an Elastic IP: save the output of "fairlead-bootstrap reserve -o json" and set --addresses-file`, a.IP)
			}
		}
		out = append(out, own...)
	}
	return out, nil
}

func inSlot(addresses []address.Address, slot address.Slot) []address.Address {
	return slices.DeleteFunc(slices.Clone(addresses), func(a address.Address) bool { return a.Slot != slot })
}

// join lists one field of the addresses. AWS's cloud controller manager does not trim spaces.
func join(addresses []address.Address, field func(address.Address) string) string {
	var values []string
	for _, a := range addresses {
		values = append(values, field(a))
	}
	return strings.Join(values, ",")
}

func ip(a address.Address) string { return a.IP.String() }

// forAWS annotates s so that it gets a Network Load Balancer on the reserved addresses. The cloud controller
// manager and the AWS Load Balancer Controller need different annotations.
func forAWS(s *corev1.Service, c *cluster.Cluster, addresses []address.Address) {
	set := func(key, value string) { s.Annotations[awsPrefix+key] = value }
	scope := addresses[0].Scope
	ipv4 := inSlot(addresses, address.Slot{Scope: scope, Family: corev1.IPv4Protocol})
	set("subnets", join(ipv4, func(a address.Address) string { return a.Subnet }))
	scheme := "internet-facing"
	if scope == address.Public {
		set("eip-allocations", join(ipv4, func(a address.Address) string { return a.ID }))
	} else {
		scheme = "internal"
		set("private-ipv4-addresses", join(ipv4, ip))
		// With client IP preservation, a control plane node cannot reach itself through the NLB.
		set("target-group-attributes", "preserve_client_ip.enabled=false")
	}
	if c.Controller == cluster.CloudController {
		set("type", "nlb")
		set("cross-zone-load-balancing-enabled", "true")
		if scope == address.Private {
			set("internal", "true")
		}
		return
	}
	s.Spec.LoadBalancerClass = new("service.k8s.aws/nlb")
	set("scheme", scheme)
	set("nlb-target-type", "instance")
	set("attributes", "load_balancing.cross_zone.enabled=true")
	if ipv6 := inSlot(addresses, address.Slot{Scope: scope, Family: corev1.IPv6Protocol}); len(ipv6) > 0 {
		set("ip-address-type", "dualstack")
		set("ipv6-addresses", join(ipv6, ip))
		// A target group has one family, and the NLB translates IPv6 clients to IPv4 targets.
		s.Spec.IPFamilies, s.Spec.IPFamilyPolicy = []corev1.IPFamily{corev1.IPv4Protocol}, new(corev1.IPFamilyPolicySingleStack)
	}
}

// forAzure annotates s so that Azure's cloud controller manager uses the reserved addresses.
func forAzure(s *corev1.Service, c *cluster.Cluster, addresses []address.Address) {
	set := func(key, value string) { s.Annotations[azurePrefix+key] = value }
	for _, a := range addresses {
		set(strings.ToLower(string(a.Family)), ip(a))
	}
	// The default of four minutes would cut quiet watches.
	set("tcp-idle-timeout", "30")
	if addresses[0].Scope == address.Public {
		set("resource-group", c.Azure.ResourceGroup)
	} else {
		set("internal", "true")
		set("internal-subnet", c.Subnet)
	}
}

func forGCP(s *corev1.Service, c *cluster.Cluster, a address.Address) {
	// GCP's cloud controller manager has no annotation that replaces this deprecated field.
	s.Spec.LoadBalancerIP = ip(a)
	if a.Scope == address.Private {
		s.Annotations["networking.gke.io/load-balancer-type"] = "Internal"
		s.Annotations["networking.gke.io/internal-load-balancer-subnet"] = c.Subnet
	}
}

// forGeneric annotates s so that Fairlead or MetalLB assigns it the given addresses. On OpenShift, the API and the
// machine config server have separate Services on the same private address. sharedWith is then the namespace of the
// other Service, and is otherwise empty.
func forGeneric(s *corev1.Service, c *cluster.Cluster, addresses []address.Address, sharedWith string) {
	if c.Controller == cluster.Fairlead {
		s.Annotations[v1alpha1.AnnotationAddresses] = join(addresses, ip)
		if sharedWith != "" {
			s.Annotations[v1alpha1.AnnotationSharingNamespaces] = sharedWith
		}
		return
	}
	s.Annotations["metallb.io/loadBalancerIPs"] = join(addresses, ip)
	if sharedWith != "" {
		s.Annotations["metallb.io/allow-shared-ip"] = InternalName
		// MetalLB shares an address between Services with different selectors only under this policy.
		s.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyCluster
	}
}
