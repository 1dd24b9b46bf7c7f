package service

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Desired holds the inputs for a LoadBalancer's Service and EndpointSlices.
type Desired struct {
	LoadBalancer *clusterv1.LoadBalancer
	Class        *v1alpha1.LoadBalancerClass
	// Tenant is nil if the namespace does not belong to a Tenant.
	Tenant *v1alpha1.Tenant
	// Admission identifies the targets that exceed the Tenant's quota.
	Admission translate.Admission
	// Problems are the LoadBalancer's validation problems, as found by translate.Validate.
	Problems []lb.Problem
	// Groups are the selected TargetGroups. They must not be modified.
	Groups []v1alpha1.TargetGroup
}

// ports returns the ports that passed validation.
func (w *Desired) ports() []clusterv1.Port {
	return slices.DeleteFunc(slices.Clone(translate.Ports(w.LoadBalancer)), func(p clusterv1.Port) bool {
		_, rejected := translate.PortRejection(w.Problems, p)
		return rejected
	})
}

// applyTo returns a copy of the Service with the desired state applied. It preserves fields that
// other controllers set, such as node ports, cluster IPs, finalizers and annotations.
func (w *Desired) applyTo(have *corev1.Service) *corev1.Service {
	s, class := have.DeepCopy(), w.Class.Spec.Service
	s.Namespace, s.Name = w.LoadBalancer.Namespace, NameOf(w.LoadBalancer.Name)
	s.OwnerReferences = append(slices.DeleteFunc(s.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Controller != nil && *o.Controller }), controllerRef(w.LoadBalancer))
	kube.SetOwnedMetadata(&s.ObjectMeta, class.Labels, class.Annotations)
	s.Labels[v1alpha1.LabelLoadBalancerName] = w.LoadBalancer.Name

	s.Spec.Type = corev1.ServiceType(class.Type)
	s.Spec.LoadBalancerClass, s.Spec.LoadBalancerSourceRanges = nil, nil
	if s.Spec.Type == corev1.ServiceTypeLoadBalancer {
		if class.LoadBalancerClass != "" {
			s.Spec.LoadBalancerClass = &class.LoadBalancerClass
		}
		s.Spec.LoadBalancerSourceRanges = slices.Clone(w.LoadBalancer.Spec.SourceRanges)
	}
	s.Spec.Selector = nil
	before := s.Spec.Ports
	s.Spec.Ports = nil
	for _, p := range w.ports() {
		port := corev1.ServicePort{Name: portName(p), Protocol: protocol(p), Port: p.Port, TargetPort: intstr.FromInt32(targetPort(p))}
		if i := slices.IndexFunc(before, func(b corev1.ServicePort) bool { return b.Port == p.Port && b.Protocol == port.Protocol }); i >= 0 && s.Spec.Type != corev1.ServiceTypeClusterIP {
			port.NodePort = before[i].NodePort
		}
		s.Spec.Ports = append(s.Spec.Ports, port)
	}
	w.setSessionAffinity(s)
	w.setIPFamilies(s)
	s.Spec.TrafficDistribution = nil
	if w.LoadBalancer.Spec.TrafficDistribution == clusterv1.PreferSameZone {
		zone := corev1.ServiceTrafficDistributionPreferSameZone
		s.Spec.TrafficDistribution = &zone
	}
	return s
}

func (w *Desired) setSessionAffinity(s *corev1.Service) {
	spec := &w.LoadBalancer.Spec
	if spec.SessionAffinity != clusterv1.SessionAffinityClientIP {
		s.Spec.SessionAffinity, s.Spec.SessionAffinityConfig = corev1.ServiceAffinityNone, nil
		return
	}
	seconds := int32(corev1.DefaultClientIPServiceAffinitySeconds)
	if d := spec.SessionAffinityTimeout; d != nil {
		seconds = int32(d.Seconds())
	}
	s.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
	s.Spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: &seconds}}
}

// setIPFamilies copies the LoadBalancer's IP families to s. The policy defaults to RequireDualStack
// for two families and to SingleStack otherwise.
func (w *Desired) setIPFamilies(s *corev1.Service) {
	spec := &w.LoadBalancer.Spec
	policy := corev1.IPFamilyPolicy(spec.IPFamilyPolicy)
	if policy == "" {
		policy = corev1.IPFamilyPolicySingleStack
		if len(spec.IPFamilies) == 2 {
			policy = corev1.IPFamilyPolicyRequireDualStack
		}
	}
	s.Spec.IPFamilyPolicy = &policy
	if len(spec.IPFamilies) == 0 {
		return // The API server chooses the families.
	}
	var families []corev1.IPFamily
	for _, f := range spec.IPFamilies {
		families = append(families, corev1.IPFamily(f))
	}
	switch {
	case policy == corev1.IPFamilyPolicySingleStack:
		families = families[:1]
	case len(families) < len(s.Spec.IPFamilies) && families[0] == s.Spec.IPFamilies[0]:
		return // Keep the second family that the API server added.
	}
	s.Spec.IPFamilies = families
}

func targetPort(p clusterv1.Port) int32 {
	if p.TargetPort != 0 {
		return p.TargetPort
	}
	return p.Port
}
