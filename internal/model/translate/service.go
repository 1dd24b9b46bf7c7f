package translate

import (
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

const typeClusterIP = "ClusterIP"

// serviceBackend describes the backend of classes with spec.service, which implements each LoadBalancer as a
// Kubernetes Service in the hub instead of using Fairlead's proxies.
func serviceBackend() Backend {
	return Backend{
		Type:          BackendService,
		Serves:        Kinds{LoadBalancers: true},
		Delegated:     true,
		Health:        HealthFromReadiness,
		validateClass: (*validator).validateServiceClass,
		validate:      (*validator).validateForService,
		Describe: func(_ *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) BackendDescription {
			return BackendDescription{
				Class:      fmt.Sprintf("a Service of type %s in the hub cluster", class.Spec.Service.Type),
				Programmed: "the Service in the hub has an address and its EndpointSlices are up to date; traffic is not verified",
				Owner:      "the hub's Service implementation",
			}
		},
	}
}

// validateServiceClass checks a LoadBalancerClass whose backend creates a Service in the hub for each
// LoadBalancer, instead of using Fairlead's proxies. It rejects settings that make an invalid Service, and
// warns about those that have no effect.
func (f *validator) validateServiceClass(class *v1alpha1.LoadBalancerClass) {
	s := class.Spec.Service
	if s.Type == typeClusterIP && s.LoadBalancerClass != "" {
		f.reject("spec.service.loadBalancerClass", clusterv1.ReasonInvalid, "a ClusterIP Service cannot have a loadBalancerClass; remove it, or use type LoadBalancer")
	}
	if errs := metavalidation.ValidateLabels(s.Labels, field.NewPath("spec", "service", "labels")); len(errs) > 0 {
		f.reject(errs[0].Field, clusterv1.ReasonInvalid, "invalid Service label (%s); correct or remove it", errs[0].ErrorBody())
	}
	if errs := apivalidation.ValidateAnnotations(s.Annotations, field.NewPath("spec", "service", "annotations")); len(errs) > 0 {
		f.reject(errs[0].Field, clusterv1.ReasonInvalid, "invalid Service annotation (%s); correct or remove it", errs[0].ErrorBody())
	}
	if len(class.Spec.AddressPools) > 0 {
		f.degrade("spec.addressPools", clusterv1.ReasonNotSupported, "this class creates Services in the hub, which get their addresses from outside Fairlead; remove addressPools, and configure the hub's own load balancer directly or through spec.service.annotations")
	}
	if defaultsOf(class).HealthCheck != nil {
		f.degrade("spec.defaults.healthCheck", clusterv1.ReasonNotSupported, "the Service backend does not run health checks; remove the health check")
	}
}

// validateForService reports the fields that a Service in the hub cannot implement. It applies to classes
// whose backend creates such a Service instead of using Fairlead's proxies. A field that is unsafe to ignore
// rejects the LoadBalancer, and the others only degrade it.
func (f *validator) validateForService(l *clusterv1.LoadBalancer, of *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	s, class := &l.Spec, of.Spec.Service
	if s.ProxyProtocol != "" {
		f.reject("spec.proxyProtocol", clusterv1.ReasonNotSupported, "this load balancer class does not support the PROXY protocol; disable it, or use a class with a proxy backend")
	}
	if len(s.SourceRanges) > 0 && class.Type == typeClusterIP {
		f.reject("spec.sourceRanges", clusterv1.ReasonNotSupported, "this load balancer class uses a ClusterIP Service and cannot enforce source ranges; remove them, or use another class")
	}
	switch c := s.HealthCheck; {
	case c == nil || c.Type == clusterv1.HealthCheckNone:
	case s.FailOpen != nil && !*s.FailOpen:
		f.reject("spec.healthCheck", clusterv1.ReasonNotSupported, "this load balancer class does not run health checks, which externalTrafficPolicy: Local (failOpen: false) requires; use externalTrafficPolicy: Cluster, or a class with a proxy backend")
	default:
		f.degrade("spec.healthCheck", clusterv1.ReasonNotSupported, "this load balancer class uses target readiness instead of health checks; remove the health check")
	}
	if s.IdleTimeout != nil && s.IdleTimeout.Duration != 0 {
		f.degrade("spec.idleTimeout", clusterv1.ReasonNotSupported, "this load balancer class ignores the idle timeout; remove it")
	}
	// Do not warn for Machine and Node targets, because the drain timeout still delays their removal.
	if kind, _ := ResolvedKind(l, of, tenant); s.DrainTimeout != nil && s.DrainTimeout.Duration != 0 && kind == "" {
		f.degrade("spec.drainTimeout", clusterv1.ReasonNotSupported, "this load balancer class ignores the drain timeout and leaves connections open; remove the timeout")
	}
	if s.SharingKey != "" {
		f.degrade("spec.sharingKey", clusterv1.ReasonNotSupported, "this class cannot share addresses; remove the sharing key, or use another class")
	}
	if len(s.AddressPools) > 0 {
		f.degrade("spec.addressPools", clusterv1.ReasonNotSupported, "this load balancer class does not use address pools; remove the address pool setting")
	}
}

// Endpoints holds the targets of a TargetGroup that can be written to EndpointSlices.
type Endpoints struct {
	// IPv4 and IPv6 hold the targets of each IP family, sorted by target key.
	IPv4, IPv6 []lb.Target
	// Problems explains why targets were left out.
	Problems []lb.Problem
}

// EndpointsOf returns the targets of a TargetGroup that the tenant is allowed to use. It omits DNS
// names and loopback and link-local addresses, any of which would invalidate a whole EndpointSlice.
// tenant may be nil, and a is the result of Admit.
func EndpointsOf(g *v1alpha1.TargetGroup, tenant *v1alpha1.Tenant, a Admission) Endpoints {
	read := parseTargetGroup(g, allowlistFor(tenant), a, nil)
	f := targetValidator(g)
	f.problems = slices.Clone(read.problems)
	for _, name := range read.names {
		f.degrade("spec.targets", clusterv1.ReasonNotSupported, "target %s is ignored because this load balancer class does not support DNS names; add an IP address, or use a class with a proxy backend", name)
	}
	var out Endpoints
	for family, to := range map[family]*[]lb.Target{ipv4: &out.IPv4, ipv6: &out.IPv6} {
		for _, m := range read.targets[family] {
			if isHostLocal(m.Address) {
				f.degrade("spec.targets", clusterv1.ReasonTargetNotAllowed, "address %s of %s is ignored because EndpointSlices cannot contain loopback or link-local addresses; use an address that the hub's Nodes can reach", m.Address, f.target(m.Name))
				continue
			}
			*to = append(*to, m)
		}
	}
	out.Problems = f.sorted()
	return out
}

// isHostLocal reports whether a is loopback or link-local, which EndpointSlices do not allow.
func isHostLocal(a netip.Addr) bool { return a.IsLoopback() || a.IsLinkLocalUnicast() }
