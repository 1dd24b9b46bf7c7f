package translate

import (
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// Ports returns the ports of l. A control plane LoadBalancer defaults to the API server port.
func Ports(l *clusterv1.LoadBalancer) []clusterv1.Port {
	if len(l.Spec.Ports) > 0 || l.Spec.Role != clusterv1.RoleControlPlane {
		return l.Spec.Ports
	}
	port := int32(6443)
	if e := l.Spec.Endpoint; e != nil && e.Port != 0 {
		port = e.Port
	}
	return []clusterv1.Port{{Protocol: clusterv1.ProtocolTCP, Port: port, TargetPort: 6443}}
}

// Validate returns the problems of a LoadBalancer, sorted. It does not check Addresses or
// TargetGroups. class is nil if the class does not exist, and tenant is nil if the namespace has no
// Tenant. The manager and the proxies all call Validate, so they agree on the result.
func Validate(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) []lb.Problem {
	if l == nil {
		return nil
	}
	f := &validator{object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: l.Namespace, Name: l.Name}}
	f.problems = unknownSettings(f.object, l, class, tenant)
	f.validateClassRef(l, class, tenant)
	f.validateCriticalFields(l, class)
	f.validateOptionalFields(l)
	f.validateForwarding(l, class)
	f.validateDrainLimit(l, class, tenant)
	f.validateEndpoint(l, class, tenant)
	f.validateTargetKind(l, class, tenant)
	BackendOf(l, class).validate(f, l, class, tenant)
	f.validatePorts(l, class)
	f.validateTunnelPorts(l, class, tenant)
	return f.sorted()
}

// validateClassRef rejects a LoadBalancer or Route unless its class exists, is valid, and may be used by the
// Tenant. It also rejects those of a suspended Tenant. A LoadBalancer with spec.infrastructureRef needs no
// class, so that reference is checked instead.
func (f *validator) validateClassRef(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	name := l.Spec.ClassName
	if name == "" && class != nil {
		name = class.Name
	}
	if tenant != nil && tenant.Spec.Suspend {
		f.reject("metadata.namespace", clusterv1.ReasonSuspended, "tenant %q is suspended; ask the hub administrator to set the Tenant's spec.suspend to false", tenant.Name)
	}
	switch {
	case l.Spec.InfrastructureRef != nil:
		f.validateInfrastructureRef(l, tenant)
		return
	case name == "":
		f.reject("spec.className", clusterv1.ReasonNoClass, "no load balancer class is set and there is no default; specify a class, or ask the hub administrator to set a default")
		return
	case !tenant.AllowsClass(name):
		// Check this first so that the tenant cannot learn which other classes exist.
		f.reject("spec.className", clusterv1.ReasonClassNotAllowed, "load balancer class %q is not allowed for this tenant; use one of %q, or ask the hub administrator to allow it", name, tenant.Spec.Classes)
		return
	case class == nil:
		f.reject("spec.className", clusterv1.ReasonClassNotFound, "load balancer class %q not found; ask the hub administrator to create it, or use another class", name)
		return
	}
	for _, p := range ValidateClass(class) {
		if p.Effect == lb.Rejected {
			f.reject("spec.className", p.Reason, "load balancer class %q cannot be used: %s: %s", name, p.Field, p.Message)
		}
	}
	f.validateTunnelBackend(class, tenant)
	// A provider's load balancers can cost money, so an empty spec.classes does not allow them.
	if tenant != nil && len(tenant.Spec.Classes) == 0 && BackendOfClass(class).Type == BackendProvider {
		f.reject("spec.className", clusterv1.ReasonClassNotAllowed, "load balancer class %q uses an infrastructure provider; use another class, or ask the hub administrator to list it in the Tenant's spec.classes", name)
	}
}

// ValidateClass returns the problems of a class. If the class is rejected, so are all its
// LoadBalancers.
func ValidateClass(class *v1alpha1.LoadBalancerClass) []lb.Problem {
	if class == nil {
		return nil
	}
	f := &validator{object: lb.ObjectRef{Kind: "LoadBalancerClass", Name: class.Name}}
	BackendOfClass(class).validateClass(f, class)
	if d := class.Spec.Defaults; d != nil {
		f.validateDuration("spec.defaults.drainTimeout", d.DrainTimeout, 0, maxDuration)
		f.validateHealthCheck("spec.defaults.healthCheck", d.HealthCheck)
	}
	return f.sorted()
}

// validateCriticalFields checks the fields whose errors reject the whole LoadBalancer.
func (f *validator) validateCriticalFields(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) {
	s := &l.Spec
	if len(Ports(l)) == 0 && !BackendOf(l, class).ManagesEndpoint { // A provider can choose default ports.
		f.reject("spec.ports", clusterv1.ReasonNoPorts, "no ports are defined; add at least one")
	}
	f.validateSourceRanges(l)
	if _, ok := proxyProtocol(l); !ok {
		f.reject("spec.proxyProtocol", clusterv1.ReasonInvalid, "unknown PROXY protocol version %q; use V1 or V2", s.ProxyProtocol)
	}
	if _, err := Selector(l); err != nil {
		f.reject("spec.selector", clusterv1.ReasonInvalid, "invalid selector (%v); correct it", err)
	}
}

// validateOptionalFields checks the fields that are ignored if invalid.
func (f *validator) validateOptionalFields(l *clusterv1.LoadBalancer) {
	s := &l.Spec
	if d := s.TrafficDistribution; d != "" && d != clusterv1.PreferSameZone {
		f.degrade("spec.trafficDistribution", clusterv1.ReasonInvalid, "unknown traffic distribution %q, so traffic goes to all zones; use PreferSameZone", d)
	}
	f.validateDuration("spec.drainTimeout", s.DrainTimeout, 0, maxDuration)
	f.validateDuration("spec.idleTimeout", s.IdleTimeout, 0, maxDuration)
	f.validateHealthCheck("spec.healthCheck", s.HealthCheck)
}

// validateEndpoint records a problem for control plane endpoint settings that will have no effect.
func (f *validator) validateEndpoint(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	s := &l.Spec
	if s.Role == clusterv1.RoleControlPlane {
		if tenant != nil && targetstate.ClusterName(l) != "" {
			f.degrade("spec.role", clusterv1.ReasonNotSupported, "Fairlead does not set the control plane endpoint of a Cluster in a Tenant's namespace; create the LoadBalancer and its Cluster in a namespace without a Tenant, or set the Cluster's endpoint manually")
		}
		return
	}
	if e := s.Endpoint; e != nil && e.Host != "" && (tenant != nil || !BackendOf(l, class).ManagesEndpoint) {
		f.degrade("spec.endpoint", clusterv1.ReasonNotSupported, "the endpoint applies only to control plane load balancers; set spec.role to ControlPlane, or publish a name with spec.alternateEndpoints")
	}
}

// validateTargetKind checks spec.targetKind, which says whether a LoadBalancer's targets come from
// TargetGroups, Cluster API Machines or Nodes, and reports fields that do not apply to that kind. These
// problems only degrade the LoadBalancer.
func (f *validator) validateTargetKind(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant) {
	resolved, why := ResolvedKind(l, class, tenant)
	switch kind := targetKind(l); {
	case resolved != "", kind == kindTargetGroup:
	case why != "":
		f.degrade("spec.targetKind", clusterv1.ReasonNotSupported, "%s", why)
	default:
		f.degrade("spec.targetKind", clusterv1.ReasonInvalid, "unknown target kind %q; use TargetGroup, Machine or Node", kind)
	}
	if resolved == targetstate.Nodes && l.Spec.ClusterName != "" {
		f.degrade("spec.clusterName", clusterv1.ReasonInvalid, "clusterName cannot be combined with Node targets, so no Nodes are added; remove it, or use Machine targets")
	}
	if l.Spec.MachineHooks != nil && resolved != targetstate.Machines {
		f.degrade("spec.machineHooks", clusterv1.ReasonNotSupported, "machineHooks applies only to Machine targets; remove it")
	}
	if len(l.Spec.AddressTypes) > 0 && resolved == "" {
		f.degrade("spec.addressTypes", clusterv1.ReasonNotSupported, "addressTypes applies only to Machine and Node targets; remove it")
	}
}

// validatePorts rejects each invalid port without affecting the LoadBalancer's other ports.
func (f *validator) validatePorts(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) {
	type key struct {
		lb.Protocol
		int32
	}
	seen, names := map[key]bool{}, map[string]bool{}
	for i, p := range Ports(l) {
		x, field := f.forPort(p), fmt.Sprintf("spec.ports[%d]", i)
		k := key{protocol(p), p.Port}
		switch {
		case portNumber(p.Port) == 0:
			x.reject(field+".port", clusterv1.ReasonInvalid, "port %d is out of range; use 1 to 65535", p.Port)
		case p.TargetPort != 0 && portNumber(p.TargetPort) == 0:
			x.reject(field+".targetPort", clusterv1.ReasonInvalid, "target port %d is out of range; use 1 to 65535", p.TargetPort)
		case seen[k]:
			x.reject(field, clusterv1.ReasonInvalid, "the port is listed twice; remove the duplicate")
		case k.Protocol != lb.TCP && k.Protocol != lb.UDP && k.Protocol != lb.SCTP:
			x.reject(field+".protocol", clusterv1.ReasonInvalid, "unknown protocol %q; use TCP, UDP or SCTP", k.Protocol)
		case (p.Mode == clusterv1.ModeTCP || httpMode(p) != "") && k.Protocol != lb.TCP, p.Mode == clusterv1.ModeUDP && k.Protocol != lb.UDP:
			x.reject(field+".mode", clusterv1.ReasonInvalid, "mode %s cannot be used with protocol %s; remove the mode", p.Mode, k.Protocol)
		case httpMode(p) != "" && BackendOf(l, class).Delegated:
			x.reject(field+".mode", clusterv1.ReasonNotSupported, "mode %s needs a class that uses Fairlead's proxies; use TCP", p.Mode)
		case p.Mode != "" && p.Mode != clusterv1.ModeTCP && p.Mode != clusterv1.ModeUDP && httpMode(p) == "":
			x.reject(field+".mode", clusterv1.ReasonNotSupported, "mode %s is not supported yet; use TCP, HTTP or HTTPS", p.Mode)
		case len(p.Backends) > 0 && BackendOf(l, class).Delegated:
			x.reject(field+".backends", clusterv1.ReasonNotSupported, "weighted backends need a class that uses Fairlead's proxies; use another class")
		case len(p.Backends) > 0 && httpMode(p) != "":
			x.reject(field+".backends", clusterv1.ReasonInvalid, "a port with mode %s gets its backends from Routes; remove the backends or the mode", p.Mode)
		case p.TLS != nil:
			x.reject(field+".tls", clusterv1.ReasonNotSupported, "certificates of a port are not supported yet; remove tls, and use the certificates of Routes or the hub's default certificate")
		case p.Name != "" && names[p.Name]: // A CEL rule for this would exceed the cost budget.
			x.reject(field+".name", clusterv1.ReasonInvalid, "another port is also named %q; use unique names", p.Name)
		}
		for j, b := range p.Backends {
			if _, err := labels.ValidatedSelectorFromSet(b.Selector); err != nil {
				x.degrade(fmt.Sprintf("%s.backends[%d].selector", field, j), clusterv1.ReasonInvalid, "invalid selector (%v), so the backend's connections are refused; correct it", err)
			}
		}
		seen[k], names[p.Name] = true, true
		f.problems = append(f.problems, x.problems...)
	}
}

// defaultAffinityTimeout is the Kubernetes default for Services with ClientIP session affinity.
const defaultAffinityTimeout = 3 * time.Hour

// maxDuration matches the limit on timeouts in the CRDs.
const maxDuration = 720 * time.Hour

// validateDuration reports a duration that is set and out of range.
func (f *validator) validateDuration(field string, d *metav1.Duration, lower, upper time.Duration) {
	if d != nil && !inRange(d, lower, upper) {
		f.degrade(field, clusterv1.ReasonInvalid, "%s is out of range, so the default is used; use %s to %s", d.Duration, lower, upper)
	}
}

func inRange(d *metav1.Duration, lower, upper time.Duration) bool {
	return d.Duration >= lower && d.Duration <= upper
}

// firstDuration returns the first duration that is set and between 0 and maxDuration, or fallback.
func firstDuration(fallback time.Duration, ds ...*metav1.Duration) time.Duration {
	for _, d := range ds {
		if d != nil && inRange(d, 0, maxDuration) {
			return d.Duration
		}
	}
	return fallback
}
