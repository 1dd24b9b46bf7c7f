// Package servicespec converts the spec and annotations of a Service to the spec of a LoadBalancer. The
// agent adds what depends on the hub, such as the class and the forwarding mode. Start reading at [Build].
package servicespec

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/cloud-provider/service/helpers"
	"k8s.io/utils/ptr"
)

// Problem describes why a Service, or a part of it, cannot be served as specified.
type Problem struct {
	// Port and Protocol identify the affected port. Port is 0 if the problem is not specific to a
	// port.
	Port     int32
	Protocol v1.Protocol
	// Field is the path of the affected Service field.
	Field  string
	Reason string
	// Message gives the cause and the fix.
	Message string
	// Fatal is true if the problem affects the whole Service.
	Fatal bool
	// Quiet suppresses the event for a problem that may be transient.
	Quiet bool
	// External is true if the cause of the problem lies outside the Service. The Service's ports are
	// then not marked as failed.
	External bool
	// Summary, if set, replaces a warning that is too long for a condition.
	Summary string
}

// Text formats a problem for a Service's Programmed condition, naming the port or field that it affects.
func (p Problem) Text() string {
	switch {
	case p.Port != 0 && strings.Contains(p.Message, fmt.Sprintf("%s/%d ", p.Protocol, p.Port)):
		return p.Message // the message already names the port
	case p.Port != 0:
		return fmt.Sprintf("Port %d/%s: %s", p.Port, p.Protocol, p.Message)
	case p.Field != "":
		return p.Field + ": " + p.Message
	}
	return p.Message
}

// Request is the LoadBalancer that a Service asks for.
type Request struct {
	Annotations map[string]string
	Spec        clusterv1.LoadBalancerSpec
	Problems    []Problem
	// Fronts is true if Fairlead forwards to another load balancer that already serves the Service.
	Fronts bool
}

// MaxTimeout is the longest drain or idle timeout that the hub accepts.
const MaxTimeout = 720 * time.Hour

// Build returns the desired LoadBalancer for a Service with node port targets in the given cluster.
// existing is the current LoadBalancer, or nil.
func Build(cluster clusterid.ID, s *v1.Service, class string, existing *clusterv1.LoadBalancer) Request {
	r := New(s, class, cluster.Qualify(v1alpha1.TargetsNodes))
	r.setPorts(s)
	r.setHealthCheck(s)
	r.Complete(s, existing)
	return *r
}

// Complete adds the settings that node port and Pod targets share. Call it after setting ports.
func (r *Request) Complete(s *v1.Service, existing *clusterv1.LoadBalancer) {
	at := serviceclaim.InStatus
	if s.Spec.Type == v1.ServiceTypeNodePort {
		at = serviceclaim.InAnnotation
	}
	r.setTrafficDistribution(s)
	r.SetAddresses(s, at, existing)
	r.setOptions(s)
	if at == serviceclaim.InAnnotation {
		r.validateExpose(s, v1alpha1.AnnotationExposeNodePort)
	}
}

// New returns the settings common to all target types. The LoadBalancer selects the
// TargetGroups whose LabelTargets label equals targets.
func New(s *v1.Service, class, targets string) *Request {
	r := &Request{
		Annotations: map[string]string{
			v1alpha1.AnnotationOrigin:    hubname.ServiceOrigin(types.NamespacedName{Namespace: s.Namespace, Name: s.Name}),
			v1alpha1.AnnotationOriginUID: string(s.UID),
		},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: class,
			Selector:  &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: targets}},
		},
	}
	if class != "" {
		r.Annotations[v1alpha1.AnnotationClass] = class
	}
	hubname.CopyConsent(r.Annotations, s)
	r.setIPFamilies(s)
	return r
}

// setOptions sets how the LoadBalancer treats connections, from the Service's spec and annotations.
// It also removes what exceeds the API's limits, because the hub would reject the whole object.
func (r *Request) setOptions(s *v1.Service) {
	r.setAffinity(s)
	r.setProbes(s)
	r.Spec.DrainTimeout = r.timeout(s, v1alpha1.AnnotationDrainTimeout)
	r.Spec.IdleTimeout = r.timeout(s, v1alpha1.AnnotationIdleTimeout)
	r.setSourceRanges(s)
	r.setProxyProtocol(s)
	r.enforceLimits(s)
	r.setProxyProtocolPorts(s)
}

// setProbes copies the annotation that turns probes off to the LoadBalancer, where the proxies read
// it. A probe is a TCP handshake with which a proxy tests whether it can reach the Service's own
// port. Health checks of other ports, such as kube-proxy's, continue without probes.
func (r *Request) setProbes(s *v1.Service) {
	switch value := s.Annotations[v1alpha1.AnnotationProbes]; value {
	case "", "true":
	case "false":
		r.Annotations[v1alpha1.AnnotationProbes] = value
	default:
		r.AddWarning("metadata.annotations["+v1alpha1.AnnotationProbes+"]", clusterv1.ReasonInvalid,
			fmt.Sprintf("ignoring the value %.20q; use true or false", value))
	}
}

// setIPFamilies copies the Service's IP families to the LoadBalancer, because the Service's node
// ports work only for those families. With one family, the LoadBalancer is SingleStack even if the
// Service prefers dual-stack.
func (r *Request) setIPFamilies(s *v1.Service) {
	for _, f := range s.Spec.IPFamilies {
		r.Spec.IPFamilies = append(r.Spec.IPFamilies, clusterv1.IPFamily(f))
	}
	r.Spec.IPFamilyPolicy = clusterv1.IPFamilyPolicy(ptr.Deref(s.Spec.IPFamilyPolicy, ""))
	if len(r.Spec.IPFamilies) == 1 && r.Spec.IPFamilyPolicy != "" {
		r.Spec.IPFamilyPolicy = clusterv1.SingleStack
	}
}

// setTrafficDistribution maps every locality preference to PreferSameZone, because proxies do not
// run on the tenant's Nodes.
func (r *Request) setTrafficDistribution(s *v1.Service) {
	switch ptr.Deref(s.Spec.TrafficDistribution, "") {
	case v1.ServiceTrafficDistributionPreferClose, v1.ServiceTrafficDistributionPreferSameZone, v1.ServiceTrafficDistributionPreferSameNode:
		r.Spec.TrafficDistribution = clusterv1.PreferSameZone
	}
}

// setPorts forwards each port of the Service to its node port. A port without a node port is left
// out and reported, so that the others still work.
func (r *Request) setPorts(s *v1.Service) {
	for i, p := range s.Spec.Ports {
		protocol := p.Protocol
		if protocol == "" {
			protocol = v1.ProtocolTCP
		}
		if p.NodePort == 0 {
			x := Problem{Port: p.Port, Protocol: protocol, Field: fmt.Sprintf("spec.ports[%d].nodePort", i), Reason: feedback.ReasonNoNodePort,
				Message: "the load balancer forwards to node ports, but this port has none; set its nodePort"}
			if a := s.Spec.AllocateLoadBalancerNodePorts; a != nil && !*a {
				x.Message = "the load balancer forwards to node ports, but this port has none; set spec.allocateLoadBalancerNodePorts to true, set a nodePort, or set the annotation " + v1alpha1.AnnotationTargetType + " to Pod"
			}
			r.Problems = append(r.Problems, x)
			continue
		}
		r.Spec.Ports = append(r.Spec.Ports, clusterv1.Port{Name: p.Name, Protocol: clusterv1.Protocol(protocol), Port: p.Port, TargetPort: p.NodePort})
	}
}

// setHealthCheck configures the health check for externalTrafficPolicy Local, which passes only on
// Nodes that run a Pod of the Service. Nodes that fail the check would drop traffic, so they get
// none even if every Node fails.
func (r *Request) setHealthCheck(s *v1.Service) {
	closed := false
	if path, port := helpers.GetServiceHealthCheckPathPort(s); port != 0 {
		r.Spec.HealthCheck, r.Spec.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: path, Port: port}, &closed
		return
	}
	if s.Spec.Type != v1.ServiceTypeNodePort || s.Spec.ExternalTrafficPolicy != v1.ServiceExternalTrafficPolicyLocal {
		return
	}
	// A NodePort Service has no healthCheckNodePort. Check a TCP node port instead, which fails on
	// Nodes without a local endpoint.
	for _, p := range r.Spec.Ports {
		if p.Protocol == clusterv1.ProtocolTCP {
			r.Spec.HealthCheck, r.Spec.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: p.TargetPort}, &closed
			return
		}
	}
	r.reject("spec.externalTrafficPolicy", "a NodePort Service with policy Local needs a TCP port, which health checks use to find the Nodes that run its Pods; set the policy to Cluster, or set spec.type to LoadBalancer")
}

// validateExpose rejects the Service if annotation is neither a boolean nor a class. annotation is
// expose-nodeport or expose-loadbalancer, with which a Service asks Fairlead for a load balancer.
func (r *Request) validateExpose(s *v1.Service, annotation string) {
	text := s.Annotations[annotation]
	if yes, class := serviceclaim.ParseExpose(text); yes == nil && class == "" {
		r.reject("metadata.annotations["+annotation+"]", fmt.Sprintf("invalid value %q; use true or a class such as fairlead.dev/edge, or remove the annotation", text))
	}
}

func (r *Request) setAffinity(s *v1.Service) {
	if s.Spec.SessionAffinity != v1.ServiceAffinityClientIP {
		return
	}
	r.Spec.SessionAffinity = clusterv1.SessionAffinityClientIP
	if c := s.Spec.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
		r.Spec.SessionAffinityTimeout = &metav1.Duration{Duration: time.Duration(*c.ClientIP.TimeoutSeconds) * time.Second}
	}
}

// timeout parses a duration annotation. It returns nil if the annotation is unset or invalid.
func (r *Request) timeout(s *v1.Service, annotation string) *metav1.Duration {
	text := strings.TrimSpace(s.Annotations[annotation])
	if text == "" {
		return nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > MaxTimeout {
		r.Problems = append(r.Problems, Problem{Field: "metadata.annotations[" + annotation + "]", Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("%q is not a duration between 0s and 720h, so the default timeout is used; use a value such as 5m", text)})
		return nil
	}
	return &metav1.Duration{Duration: d}
}

// setSourceRanges copies the client ranges that the Service allows. An invalid range disables all
// ports, because ignoring it could admit clients that the user meant to exclude.
func (r *Request) setSourceRanges(s *v1.Service) {
	ranges, err := helpers.GetLoadBalancerSourceRanges(s)
	if err != nil {
		r.reject("spec.loadBalancerSourceRanges", fmt.Sprintf("all connections are blocked until the invalid source ranges are fixed: %v", err))
		return
	}
	named := slices.Sorted(slices.Values(ranges.StringSlice()))
	if slices.Equal(named, []string{"0.0.0.0/0"}) || slices.Equal(named, []string{"0.0.0.0/0", "::/0"}) {
		return
	}
	r.Spec.SourceRanges = named
}

// setProxyProtocol sets the version of the PROXY protocol header, which tells the Pods the client's
// address. An unknown version disables all ports.
func (r *Request) setProxyProtocol(s *v1.Service) {
	switch text := strings.TrimSpace(s.Annotations[v1alpha1.AnnotationProxyProtocol]); strings.ToUpper(text) {
	case "":
	case "V1", "V2":
		if len(r.Spec.Ports) > 0 && !r.hasTCPPort() {
			r.AddWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1alpha1.AnnotationProxyProtocol+" is ignored because the Service has no TCP port; remove the annotation")
			return
		}
		r.Spec.ProxyProtocol = strings.ToUpper(text)
	default:
		r.reject("metadata.annotations["+v1alpha1.AnnotationProxyProtocol+"]", fmt.Sprintf("%q is not a PROXY protocol version; use V1 or V2, or remove the annotation", text))
	}
}

func (r *Request) hasTCPPort() bool {
	return slices.ContainsFunc(r.Spec.Ports, func(p clusterv1.Port) bool { return p.Protocol == clusterv1.ProtocolTCP })
}

// setProxyProtocolPorts limits the PROXY protocol, which tells targets the client's address, to the TCP ports
// in the Service's proxy-protocol-ports annotation. That annotation alone turns on version 2. If it matches no
// port, the protocol is turned off, because an empty list in the spec would mean all ports.
func (r *Request) setProxyProtocolPorts(s *v1.Service) {
	listed := commalist.Split(s.Annotations[v1alpha1.AnnotationProxyProtocolPorts])
	if len(listed) == 0 || len(r.Spec.Ports) == 0 {
		return
	}
	matched := map[string]bool{}
	for _, p := range r.Spec.Ports {
		if number := strconv.Itoa(int(p.Port)); p.Protocol == clusterv1.ProtocolTCP && (slices.Contains(listed, p.Name) || slices.Contains(listed, number)) {
			r.Spec.ProxyProtocolPorts = append(r.Spec.ProxyProtocolPorts, p.Port)
			matched[p.Name], matched[number] = true, true
		}
	}
	if len(matched) == 0 {
		r.Spec.ProxyProtocol = ""
	} else {
		r.Spec.ProxyProtocol = cmp.Or(r.Spec.ProxyProtocol, "V2")
	}
	if i := slices.IndexFunc(listed, func(port string) bool { return !matched[port] }); i >= 0 {
		r.Problems = append(r.Problems, Problem{Field: "metadata.annotations[" + v1alpha1.AnnotationProxyProtocolPorts + "]", Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("%q is not a TCP port of the Service and was ignored; use a name or number from spec.ports", listed[i])})
	}
}

// reject records a fatal problem and disables all ports.
func (r *Request) reject(field, message string) {
	r.Spec.Ports = nil
	r.Problems = append(r.Problems, Problem{Field: field, Reason: clusterv1.ReasonInvalid, Message: message, Fatal: true})
}

// BuildFronting returns a LoadBalancer that forwards to another load balancer, such as a cloud's,
// that already serves s. It ignores the Service's node ports, health checks and requested
// addresses, which configure the other load balancer. Only Fairlead's annotation can request an
// address.
func BuildFronting(s *v1.Service, class string, existing *clusterv1.LoadBalancer) Request {
	r := New(s, class, hubname.For(types.NamespacedName{Namespace: s.Namespace, Name: s.Name}))
	r.Fronts = true
	for _, p := range s.Spec.Ports {
		protocol := clusterv1.Protocol(cmp.Or(p.Protocol, v1.ProtocolTCP))
		r.Spec.Ports = append(r.Spec.Ports, clusterv1.Port{Name: p.Name, Protocol: protocol, Port: p.Port, TargetPort: p.Port})
	}
	r.SetAddresses(s, serviceclaim.InAnnotation, existing)
	r.setOptions(s)
	r.validateExpose(s, v1alpha1.AnnotationExposeLoadBalancer)
	return *r
}
