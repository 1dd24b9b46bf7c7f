package translate

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// BackendType names an implementation of LoadBalancers, of Routes, or of both.
type BackendType string

// Backend types.
const (
	// BackendUnknown means that the class is missing or selects no supported backend.
	BackendUnknown  BackendType = ""
	BackendProxy    BackendType = "proxy"
	BackendService  BackendType = "service"
	BackendContour  BackendType = "contour"
	BackendProvider BackendType = "provider"
	BackendExternal BackendType = "external"
)

// HealthSource is where a backend gets the health of its targets.
type HealthSource int

const (
	// HealthFromProxies means that Fairlead's proxies check the targets.
	HealthFromProxies HealthSource = iota
	// HealthFromReadiness means that the ready field of each target replaces a health check.
	HealthFromReadiness
	// HealthFromAnnotations means that an external controller reports target health in an annotation
	// on each Machine.
	HealthFromAnnotations
	// HealthFromResource means that a provider reports target health in the status of its own
	// resource.
	HealthFromResource
)

// RouteSupport says whether and how a backend serves Routes.
type RouteSupport int

const (
	// RoutesUnsupported means that the backend cannot route HTTP requests.
	RoutesUnsupported RouteSupport = iota
	// RoutesWithParent means that each Route attaches to a LoadBalancer of the same class.
	RoutesWithParent
	// RoutesWithoutParent means that the backend serves Routes at its own address, which all tenants
	// share.
	RoutesWithoutParent
)

// Kinds states which kinds of objects a backend serves.
type Kinds struct {
	// LoadBalancers is true if the backend serves LoadBalancers with layer 4 ports.
	LoadBalancers bool
	Routes        RouteSupport
}

// Backend holds the capabilities and validation rules of a backend type, for use by the manager,
// the proxy and the CLI. The code that reconciles each type is under internal/manager/backend.
type Backend struct {
	Type   BackendType
	Serves Kinds
	// Delegated is true if another system forwards the traffic, so that no proxy is involved. It also
	// assigns the addresses, unless ProviderUsesPools is true.
	Delegated bool
	// ManagesEndpoint is true if the backend honors spec.endpoint and can choose ports when
	// spec.ports is empty.
	ManagesEndpoint bool
	Health          HealthSource
	// Describe returns the text that the CLI prints about the backend.
	Describe func(*clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass) BackendDescription

	validateClass func(*validator, *v1alpha1.LoadBalancerClass)
	validate      func(*validator, *clusterv1.LoadBalancer, *v1alpha1.LoadBalancerClass, *v1alpha1.Tenant)
}

// BackendDescription describes the backend of one LoadBalancer to a user.
type BackendDescription struct {
	// Class summarizes the backend's configuration.
	Class string
	// Programmed tells users what the Programmed condition guarantees for this backend.
	Programmed string
	// Owner names the system that assigns the addresses, if Fairlead does not.
	Owner string
}

// BackendOf returns the backend that implements a LoadBalancer. Pass a nil class if the
// LoadBalancerClass does not exist.
func BackendOf(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) Backend {
	if l.Spec.InfrastructureRef != nil {
		return providerBackend()
	}
	return BackendOfClass(class)
}

// BackendOfClass returns the backend that a class selects. class may be nil.
func BackendOfClass(class *v1alpha1.LoadBalancerClass) Backend {
	switch {
	case class == nil:
	case class.Spec.Service != nil:
		return serviceBackend()
	case class.Spec.Contour != nil:
		return contourBackend()
	case class.Spec.InfrastructureTemplate != nil:
		return providerBackend()
	case class.Spec.HooksOnly != nil:
		return externalBackend()
	case class.Spec.Proxy != nil:
		return proxyBackend()
	}
	return unknownBackend()
}

// TenantsShareIngressAddress reports whether all tenants' Ingresses of a class use the same address,
// so that a tenant needs no LoadBalancer for them.
func TenantsShareIngressAddress(class *v1alpha1.LoadBalancerClass) bool {
	if BackendOfClass(class).Serves.Routes == RoutesWithoutParent {
		return true
	}
	return class.Spec.Ingress != nil && class.Spec.Ingress.SharedLoadBalancer != ""
}

// unknownBackend serves nothing. Its LoadBalancers are validated and described like the proxies'.
func unknownBackend() Backend {
	b := proxyBackend()
	b.Type = BackendUnknown
	b.Serves = Kinds{}
	return b
}

// proxyBackend describes the backend of classes with spec.proxy, whose traffic Fairlead's own proxies forward.
func proxyBackend() Backend {
	return Backend{
		Type:          BackendProxy,
		Serves:        Kinds{LoadBalancers: true, Routes: RoutesWithParent},
		validateClass: (*validator).validateProxyClass,
		validate:      (*validator).validateForProxy,
		Describe: func(_ *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) BackendDescription {
			d := BackendDescription{Programmed: "the configuration was applied by every proxy that was running when the LoadBalancer became Programmed"}
			if class != nil && class.Spec.Proxy != nil {
				d.Class = fmt.Sprintf("proxy pool %s, address pools %s", class.Spec.Proxy.Pool, strings.Join(class.Spec.AddressPools, ", "))
			}
			return d
		},
	}
}

// validateProxyClass checks a class whose traffic Fairlead's own proxies forward. It also runs for a class
// that selects no backend at all, which it rejects.
func (f *validator) validateProxyClass(class *v1alpha1.LoadBalancerClass) {
	switch p := class.Spec.Proxy; {
	case p == nil:
		f.reject("spec", clusterv1.ReasonNotSupported, "the class has no backend; set spec.proxy, spec.service, spec.contour, spec.infrastructureTemplate or spec.hooksOnly")
	case !allowsDirect(class) && p.SourceIP != v1alpha1.SourceIPPreserve && p.SourceIP != v1alpha1.SourceIPMasquerade:
		f.degrade("spec.proxy.sourceIP", clusterv1.ReasonInvalid, "unknown value %q, so client IPs are masqueraded; use Direct, Preserve or Masquerade", p.SourceIP)
	}
	f.validateTrustedProxies(class)
	f.validateClassTLS(class)
}

// validateForProxy reports the fields that Fairlead's proxies ignore or cannot serve.
func (f *validator) validateForProxy(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, _ *v1alpha1.Tenant) {
	f.validatePortsBehindProxies(l, class)

	s := &l.Spec
	if d := s.SessionAffinityTimeout; s.SessionAffinity == clusterv1.SessionAffinityClientIP && d != nil && d.Duration != defaultAffinityTimeout {
		f.degrade("spec.sessionAffinityTimeout", clusterv1.ReasonNotSupported, "the session affinity timeout is ignored, and a client keeps its target until the targets change; remove the timeout")
	}
}
