package translate

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// externalBackend describes the backend of classes with spec.hooksOnly. Another system manages the load balancer,
// and reports the state of its targets in annotations.
func externalBackend() Backend {
	return Backend{
		Type:          BackendExternal,
		Serves:        Kinds{LoadBalancers: true},
		Delegated:     true,
		Health:        HealthFromAnnotations,
		validateClass: (*validator).validateExternalClass,
		validate:      (*validator).validateForExternal,
		Describe: func(_ *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) BackendDescription {
			ref := class.Spec.HooksOnly.InfrastructureRef
			return BackendDescription{
				Class:      fmt.Sprintf("%s %s, externally managed", ref.Kind, ref.Name),
				Programmed: "Fairlead cannot verify the configuration of an externally managed load balancer",
				Owner:      "the external load balancer",
			}
		},
	}
}

func (f *validator) validateExternalClass(class *v1alpha1.LoadBalancerClass) {
	if len(class.Spec.AddressPools) > 0 {
		f.degrade("spec.addressPools", clusterv1.ReasonNotSupported, "the external load balancer assigns its own address; remove addressPools")
	}
	if class.Spec.Defaults != nil {
		f.degrade("spec.defaults", clusterv1.ReasonNotSupported, "the external load balancer handles health checks and draining; remove the defaults")
	}
}

// validateForExternal reports the LoadBalancer fields that an externally managed load balancer
// cannot honor. Fairlead gives such a load balancer only the list of target Machines.
func (f *validator) validateForExternal(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	s, ref := &l.Spec, class.Spec.HooksOnly.InfrastructureRef
	if kind, why := ResolvedKind(l, class, tenant); kind == "" {
		if why == "" {
			why = "a hooksOnly class supports only Machine targets; set spec.clusterName, or use another class"
		}
		f.reject("spec.targetKind", clusterv1.ReasonNotSupported, "%s", why)
	}
	const unsafe = "%s %s is externally managed, so Fairlead cannot apply this field, and ignoring it would be unsafe; configure it on the external load balancer and remove it here"
	if len(s.SourceRanges) > 0 {
		f.reject("spec.sourceRanges", clusterv1.ReasonNotSupported, unsafe, ref.Kind, ref.Name)
	}
	if s.ProxyProtocol != "" {
		f.reject("spec.proxyProtocol", clusterv1.ReasonNotSupported, unsafe, ref.Kind, ref.Name)
	}
	for field, set := range map[string]bool{
		"spec.addresses": len(s.Addresses) > 0, "spec.addressPools": len(s.AddressPools) > 0, "spec.healthCheck": s.HealthCheck != nil, "spec.drainTimeout": s.DrainTimeout != nil,
		"spec.idleTimeout": s.IdleTimeout != nil, "spec.trafficDistribution": s.TrafficDistribution != "", "spec.sessionAffinity": s.SessionAffinity == clusterv1.SessionAffinityClientIP,
	} {
		if set {
			f.degrade(field, clusterv1.ReasonNotSupported, "this field is ignored because %s %s is externally managed; configure it on the external load balancer and remove it here", ref.Kind, ref.Name)
		}
	}
}
