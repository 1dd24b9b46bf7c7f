package service

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/cloud-provider/service/helpers"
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

// Desired is the desired hub state for a Service.
type Desired struct {
	Annotations map[string]string
	Spec        clusterv1.LoadBalancerSpec
	Problems    []Problem
	// Fronts is true if Fairlead forwards to another load balancer that already serves the Service;
	// see BackendTargets.
	Fronts bool
	// Pods are the targets if Spec selects Pods; see BuildForPods.
	Pods []v1alpha1.Target

	forwarding    forwarding
	tunneledPorts []syncer.TargetPort
}

// maxTimeout is the longest drain or idle timeout that the hub accepts.
const maxTimeout = 720 * time.Hour

// Build returns the desired LoadBalancer for a Service with node port targets. existing is the
// current LoadBalancer, or nil.
func Build(s *v1.Service, class string, existing *clusterv1.LoadBalancer) Desired {
	w := newDesired(s, class, v1alpha1.TargetsNodes)
	w.setPorts(s)
	w.setHealthCheck(s)
	w.complete(s, existing)
	return *w
}

// complete adds the settings that node port and Pod targets share. Call it after setting ports.
func (w *Desired) complete(s *v1.Service, existing *clusterv1.LoadBalancer) {
	at := serviceclaim.InStatus
	if s.Spec.Type == v1.ServiceTypeNodePort {
		at = serviceclaim.InAnnotation
	}
	w.setTrafficDistribution(s)
	w.setAddresses(s, at, existing)
	w.setOptions(s)
	if at == serviceclaim.InAnnotation {
		w.validateExpose(s, v1alpha1.AnnotationExposeNodePort)
	}
}

// newDesired returns the settings common to all target types. The LoadBalancer selects the
// TargetGroups whose LabelTargets label equals targets.
func newDesired(s *v1.Service, class, targets string) *Desired {
	w := &Desired{
		Annotations: map[string]string{
			v1alpha1.AnnotationOrigin:    hubname.ServiceOrigin(Key(s)),
			v1alpha1.AnnotationOriginUID: string(s.UID),
		},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: class,
			Selector:  &metav1.LabelSelector{MatchLabels: map[string]string{v1alpha1.LabelTargets: targets}},
		},
	}
	if class != "" {
		w.Annotations[v1alpha1.AnnotationClass] = class
	}
	hubname.CopyConsent(w.Annotations, s)
	w.setIPFamilies(s)
	return w
}

// setOptions sets how the LoadBalancer treats connections, from the Service's spec and annotations.
// It also removes what exceeds the API's limits, because the hub would reject the whole object.
func (w *Desired) setOptions(s *v1.Service) {
	w.setAffinity(s)
	w.setProbes(s)
	w.Spec.DrainTimeout = w.timeout(s, v1alpha1.AnnotationDrainTimeout)
	w.Spec.IdleTimeout = w.timeout(s, v1alpha1.AnnotationIdleTimeout)
	w.setSourceRanges(s)
	w.setProxyProtocol(s)
	w.enforceLimits(s)
	w.setProxyProtocolPorts(s)
}

// setProbes copies the annotation that turns probes off to the LoadBalancer, where the proxies read
// it. A probe is a TCP handshake with which a proxy tests whether it can reach the Service's own
// port. Health checks of other ports, such as kube-proxy's, continue without probes.
func (w *Desired) setProbes(s *v1.Service) {
	switch value := s.Annotations[v1alpha1.AnnotationProbes]; value {
	case "", "true":
	case "false":
		w.Annotations[v1alpha1.AnnotationProbes] = value
	default:
		w.addWarning("metadata.annotations["+v1alpha1.AnnotationProbes+"]", clusterv1.ReasonInvalid,
			fmt.Sprintf("ignoring the value %.20q; use true or false", value))
	}
}

// setIPFamilies copies the Service's IP families to the LoadBalancer, because the Service's node
// ports work only for those families. With one family, the LoadBalancer is SingleStack even if the
// Service prefers dual-stack.
func (w *Desired) setIPFamilies(s *v1.Service) {
	for _, f := range s.Spec.IPFamilies {
		w.Spec.IPFamilies = append(w.Spec.IPFamilies, clusterv1.IPFamily(f))
	}
	w.Spec.IPFamilyPolicy = clusterv1.IPFamilyPolicy(deref(s.Spec.IPFamilyPolicy))
	if len(w.Spec.IPFamilies) == 1 && w.Spec.IPFamilyPolicy != "" {
		w.Spec.IPFamilyPolicy = clusterv1.SingleStack
	}
}

// setTrafficDistribution maps every locality preference to PreferSameZone, because proxies do not
// run on the tenant's Nodes.
func (w *Desired) setTrafficDistribution(s *v1.Service) {
	switch deref(s.Spec.TrafficDistribution) {
	case v1.ServiceTrafficDistributionPreferClose, v1.ServiceTrafficDistributionPreferSameZone, v1.ServiceTrafficDistributionPreferSameNode:
		w.Spec.TrafficDistribution = clusterv1.PreferSameZone
	}
}

// setPorts forwards each port of the Service to its node port. A port without a node port is left
// out and reported, so that the others still work.
func (w *Desired) setPorts(s *v1.Service) {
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
			w.Problems = append(w.Problems, x)
			continue
		}
		w.Spec.Ports = append(w.Spec.Ports, clusterv1.Port{Name: p.Name, Protocol: clusterv1.Protocol(protocol), Port: p.Port, TargetPort: p.NodePort})
	}
}

// setHealthCheck configures the health check for externalTrafficPolicy Local, which passes only on
// Nodes that run a Pod of the Service. Nodes that fail the check would drop traffic, so they get
// none even if every Node fails.
func (w *Desired) setHealthCheck(s *v1.Service) {
	closed := false
	if path, port := helpers.GetServiceHealthCheckPathPort(s); port != 0 {
		w.Spec.HealthCheck, w.Spec.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: path, Port: port}, &closed
		return
	}
	if s.Spec.Type != v1.ServiceTypeNodePort || s.Spec.ExternalTrafficPolicy != v1.ServiceExternalTrafficPolicyLocal {
		return
	}
	// A NodePort Service has no healthCheckNodePort. Check a TCP node port instead, which fails on
	// Nodes without a local endpoint.
	for _, p := range w.Spec.Ports {
		if p.Protocol == clusterv1.ProtocolTCP {
			w.Spec.HealthCheck, w.Spec.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: p.TargetPort}, &closed
			return
		}
	}
	w.reject("spec.externalTrafficPolicy", "a NodePort Service with policy Local needs a TCP port, which health checks use to find the Nodes that run its Pods; set the policy to Cluster, or set spec.type to LoadBalancer")
}

// validateExpose rejects the Service if annotation is neither a boolean nor a class. annotation is
// expose-nodeport or expose-loadbalancer, with which a Service asks Fairlead for a load balancer.
func (w *Desired) validateExpose(s *v1.Service, annotation string) {
	text := s.Annotations[annotation]
	if yes, class := serviceclaim.ParseExpose(text); yes == nil && class == "" {
		w.reject("metadata.annotations["+annotation+"]", fmt.Sprintf("invalid value %q; use true or a class such as fairlead.dev/edge, or remove the annotation", text))
	}
}

func (w *Desired) setAffinity(s *v1.Service) {
	if s.Spec.SessionAffinity != v1.ServiceAffinityClientIP {
		return
	}
	w.Spec.SessionAffinity = clusterv1.SessionAffinityClientIP
	if c := s.Spec.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
		w.Spec.SessionAffinityTimeout = &metav1.Duration{Duration: time.Duration(*c.ClientIP.TimeoutSeconds) * time.Second}
	}
}

// timeout parses a duration annotation. It returns nil if the annotation is unset or invalid.
func (w *Desired) timeout(s *v1.Service, annotation string) *metav1.Duration {
	text := strings.TrimSpace(s.Annotations[annotation])
	if text == "" {
		return nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxTimeout {
		w.Problems = append(w.Problems, Problem{Field: "metadata.annotations[" + annotation + "]", Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("%q is not a duration between 0s and 720h, so the default timeout is used; use a value such as 5m", text)})
		return nil
	}
	return &metav1.Duration{Duration: d}
}

// setSourceRanges copies the client ranges that the Service allows. An invalid range disables all
// ports, because ignoring it could admit clients that the user meant to exclude.
func (w *Desired) setSourceRanges(s *v1.Service) {
	ranges, err := helpers.GetLoadBalancerSourceRanges(s)
	if err != nil {
		w.reject("spec.loadBalancerSourceRanges", fmt.Sprintf("all connections are blocked until the invalid source ranges are fixed: %v", err))
		return
	}
	named := slices.Sorted(slices.Values(ranges.StringSlice()))
	if slices.Equal(named, []string{"0.0.0.0/0"}) || slices.Equal(named, []string{"0.0.0.0/0", "::/0"}) {
		return
	}
	w.Spec.SourceRanges = named
}

// setProxyProtocol sets the version of the PROXY protocol header, which tells the Pods the client's
// address. An unknown version disables all ports.
func (w *Desired) setProxyProtocol(s *v1.Service) {
	switch text := strings.TrimSpace(s.Annotations[v1alpha1.AnnotationProxyProtocol]); strings.ToUpper(text) {
	case "":
	case "V1", "V2":
		if len(w.Spec.Ports) > 0 && !w.hasTCPPort() {
			w.addWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1alpha1.AnnotationProxyProtocol+" is ignored because the Service has no TCP port; remove the annotation")
			return
		}
		w.Spec.ProxyProtocol = strings.ToUpper(text)
	default:
		w.reject("metadata.annotations["+v1alpha1.AnnotationProxyProtocol+"]", fmt.Sprintf("%q is not a PROXY protocol version; use V1 or V2, or remove the annotation", text))
	}
}

func (w *Desired) hasTCPPort() bool {
	return slices.ContainsFunc(w.Spec.Ports, func(p clusterv1.Port) bool { return p.Protocol == clusterv1.ProtocolTCP })
}

// setProxyProtocolPorts limits the PROXY protocol, which tells targets the client's address, to the TCP ports
// in the Service's proxy-protocol-ports annotation. That annotation alone turns on version 2. If it matches no
// port, the protocol is turned off, because an empty list in the spec would mean all ports.
func (w *Desired) setProxyProtocolPorts(s *v1.Service) {
	listed := commalist.Split(s.Annotations[v1alpha1.AnnotationProxyProtocolPorts])
	if len(listed) == 0 || len(w.Spec.Ports) == 0 {
		return
	}
	matched := map[string]bool{}
	for _, p := range w.Spec.Ports {
		if number := strconv.Itoa(int(p.Port)); p.Protocol == clusterv1.ProtocolTCP && (slices.Contains(listed, p.Name) || slices.Contains(listed, number)) {
			w.Spec.ProxyProtocolPorts = append(w.Spec.ProxyProtocolPorts, p.Port)
			matched[p.Name], matched[number] = true, true
		}
	}
	if len(matched) == 0 {
		w.Spec.ProxyProtocol = ""
	} else {
		w.Spec.ProxyProtocol = cmp.Or(w.Spec.ProxyProtocol, "V2")
	}
	if i := slices.IndexFunc(listed, func(port string) bool { return !matched[port] }); i >= 0 {
		w.Problems = append(w.Problems, Problem{Field: "metadata.annotations[" + v1alpha1.AnnotationProxyProtocolPorts + "]", Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("%q is not a TCP port of the Service and was ignored; use a name or number from spec.ports", listed[i])})
	}
}

// reject records a fatal problem and disables all ports.
func (w *Desired) reject(field, message string) {
	w.Spec.Ports = nil
	w.Problems = append(w.Problems, Problem{Field: field, Reason: clusterv1.ReasonInvalid, Message: message, Fatal: true})
}

// LoadBalancer returns the desired hub object. If the Service names no class, an existing
// LoadBalancer keeps its class and a new one gets defaultClass.
func (w Desired) LoadBalancer(name string, existing *clusterv1.LoadBalancer, defaultClass string) *clusterv1.LoadBalancer {
	w.Spec.ClassName = cmp.Or(w.Spec.ClassName, deref(existing).Spec.ClassName, defaultClass)
	return syncer.LoadBalancer(name, w.Annotations, w.Spec)
}

func deref[T any](p *T) T {
	if p == nil {
		var zero T
		return zero
	}
	return *p
}
