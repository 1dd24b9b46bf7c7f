package translate

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// contourBackend describes the backend of classes with spec.contour. It hands Routes to Contour, an ingress
// controller in the hub, and serves no LoadBalancers.
func contourBackend() Backend {
	return Backend{
		Type:          BackendContour,
		Serves:        Kinds{Routes: RoutesWithoutParent},
		Delegated:     true,
		validateClass: (*validator).validateContourClass,
		validate:      (*validator).validateForContour,
		Describe: func(*clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass) BackendDescription {
			return BackendDescription{
				Class:      "HTTPProxies for Contour in the hub cluster",
				Programmed: "Contour has accepted the HTTPProxies; traffic is not verified",
				Owner:      "Contour",
			}
		},
	}
}

// validateContourClass reports the class settings that Fairlead cannot pass to Contour. Security settings reject the
// class, because ignoring them would be unsafe. The others only degrade it.
func (f *validator) validateContourClass(class *v1alpha1.LoadBalancerClass) {
	spec := &class.Spec
	hasSharedLoadBalancer := spec.Ingress != nil && spec.Ingress.SharedLoadBalancer != ""
	if len(spec.AddressPools) > 0 || spec.Defaults != nil || hasSharedLoadBalancer {
		f.degrade("spec", clusterv1.ReasonNotSupported,
			"Contour has its own address and settings; remove addressPools, defaults and ingress.sharedLoadBalancer")
	}
	if classTLS(class) != nil {
		f.reject("spec.ingress.tls", clusterv1.ReasonNotSupported, "Fairlead cannot set Contour's TLS versions and ciphers; remove tls")
	}
	if setsTrustedProxies(class) {
		f.reject("spec.ingress", clusterv1.ReasonNotSupported,
			"Fairlead cannot set the proxies that Contour trusts; remove trustedProxies, clientAddressHeader and acceptProxyProtocol")
	}
}

// validateForContour rejects every LoadBalancer.
func (f *validator) validateForContour(_ *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, _ *v1alpha1.Tenant) {
	f.reject("spec.className", clusterv1.ReasonNotSupported,
		"load balancer class %q uses Contour, which serves only Ingresses; use another class", class.Name)
}
