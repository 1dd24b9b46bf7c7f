package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// switchDelay is how long kube-proxy gets to accept an address before its clients are sent directly.
	switchDelay = 5 * time.Second
	// readyDelay is how long kube-proxy gets before a new Service is reported as programmed.
	readyDelay = 2 * time.Second

	// requestImpossible is the recorded request of a Service whose settings or class rule out direct forwarding.
	requestImpossible = "impossible"
	// causeAlreadyServed is the fallback of a Service that was never probed, for example before an upgrade.
	causeAlreadyServed = "the Service was already served with NAT, and a switch resets its connections"
	sctpObstacle       = "it does not support SCTP; ask the hub administrator for a class with sourceIP: Preserve"
)

// forwardingState is a step on the way to direct forwarding. Nodes accept a Service's address only
// once it is published with ipMode VIP, so a Service that has clients passes through stateSwitching.
// On the way back, the address stays a VIP until the proxies use NAT.
//
//	stateNAT ─▶ stateProbing ─▶ stateSwitching ─▶ stateDirect
type forwardingState string

const (
	stateNAT forwardingState = "NAT"
	// stateProbing uses NAT while the proxies test the network. It publishes no new address.
	stateProbing forwardingState = "Probing"
	// stateSwitching uses NAT while kube-proxy learns the address.
	stateSwitching forwardingState = "Switching"
	stateDirect    forwardingState = "Direct"
)

// spec returns the value of the LoadBalancer's spec.forwarding.
func (s forwardingState) spec() clusterv1.Forwarding {
	switch s {
	case stateProbing, stateSwitching:
		return clusterv1.ForwardingProbeDirect
	case stateDirect:
		return clusterv1.ForwardingDirect
	}
	return ""
}

// publication says how the agent has published the addresses of a Service.
type publication int

const (
	// unpublished includes a Service that shows another load balancer's addresses.
	unpublished publication = iota
	publishedForNAT
	publishedForDirect
)

// publicationOf reports whether the agent has published the addresses of s for NAT, for direct forwarding, or not at
// all. That tells chooseForwarding whether s may have clients, even if its LoadBalancer was lost.
func publicationOf(s *v1.Service, at serviceclaim.PublishMode) publication {
	shown := serviceclaim.PublishedIngress(s, at)
	switch {
	case len(shown) == 0:
		return unpublished
	case s.Annotations[v1alpha1.AnnotationDirectAddresses] != "":
		return publishedForDirect
	case serviceclaim.HasCondition(s) && !slices.ContainsFunc(shown, serviceclaim.IsVIP):
		return publishedForNAT
	}
	return unpublished
}

// forwarding is the agent's decision for a Service.
type forwarding struct {
	state forwardingState
	// request identifies the settings that the decision is for. It is empty for a Service that has no use
	// for direct forwarding.
	request string
	// fallback is why the state is stateNAT although the settings allow direct forwarding.
	fallback string
}

// recordedForwarding returns the agent's previous choice between NAT and direct forwarding, which it stores in
// the spec and annotations of l. A Service thus keeps its mode, and a failed test is not repeated, after the
// agent restarts. l may be nil.
func recordedForwarding(l *clusterv1.LoadBalancer) forwarding {
	f := forwarding{state: stateNAT}
	if l == nil {
		return f
	}

	f.request = l.Annotations[v1alpha1.AnnotationForwardingRequest]
	switch l.Spec.Forwarding {
	case clusterv1.ForwardingProbeDirect:
		f.state = stateProbing
	case clusterv1.ForwardingDirect:
		f.state = stateDirect
	default:
		f.fallback = l.Annotations[v1alpha1.AnnotationForwardingFallback]
	}
	return f
}

// setForwarding stores a decision in the LoadBalancer.
func (w *Desired) setForwarding(f forwarding) {
	w.forwarding = f
	w.Spec.Forwarding = f.state.spec()
	if f.request != "" {
		w.Annotations[v1alpha1.AnnotationForwardingRequest] = f.request
	}
	if f.fallback != "" {
		w.Annotations[v1alpha1.AnnotationForwardingFallback] = f.fallback
	}
}

// forwardingInput holds everything that chooseForwarding depends on.
type forwardingInput struct {
	// request is the result of directRequest.
	request string
	// forced is true if the class has sourceIP: Direct.
	forced bool
	// edited is true if the user has just changed externalTrafficPolicy to Local.
	edited bool

	recorded  forwarding
	published publication
	// takenOver is true if another controller publishes the address, so that Nodes always accept it.
	takenOver bool
	// probeResult is the LoadBalancer's current DirectForwarding condition, or the zero value.
	probeResult metav1.Condition
	// publishedFor is how long the address has been published for direct forwarding.
	publishedFor time.Duration
}

// chooseForwarding returns the next step between NAT and direct forwarding for a Service. The proxies first
// test the network (stateProbing), and their result is in.probeResult. in.request is a fingerprint of the relevant
// settings. A switch resets connections, so a Service that has clients keeps its mode until those settings
// change, or until a proxy cannot serve it in that mode.
func chooseForwarding(in forwardingInput) forwarding {
	enter := func(state forwardingState) forwarding { return forwarding{state: state, request: in.request} }
	fallBack := func(cause string) forwarding {
		return forwarding{state: stateNAT, request: in.request, fallback: strings.TrimSuffix(cause, ".")}
	}
	if in.request == "" || in.request == requestImpossible {
		return enter(stateNAT)
	}
	sameRequest := in.recorded.request == in.request
	hasNATClients := in.published == publishedForNAT && !in.takenOver

	switch in.recorded.state {
	case stateProbing:
		switch {
		case !sameRequest:
			return enter(stateProbing)
		case in.probeResult.Status == metav1.ConditionFalse:
			return fallBack(in.probeResult.Message)
		case in.probeResult.Status != metav1.ConditionTrue: // Only a result ends a probe. checkProgress reports a long wait.
			return enter(stateProbing)
		case hasNATClients, in.published == publishedForDirect && in.publishedFor < switchDelay:
			return enter(stateSwitching)
		}
		return enter(stateDirect)

	case stateDirect:
		switch {
		case in.probeResult.Reason == clusterv1.ReasonNotSupported: // An edit selected an unsuitable address.
			return fallBack(in.probeResult.Message)
		case in.probeResult.Reason == clusterv1.ReasonDirectForwardingBlocked:
			return fallBack(in.probeResult.Message)
		case hasNATClients: // The hub was restored from a backup.
			return fallBack(causeAlreadyServed)
		case !sameRequest && in.recorded.request != "" && !in.forced:
			return enter(stateProbing)
		}
		return enter(stateDirect)
	}

	switch {
	case in.edited:
		return enter(stateProbing)
	case sameRequest:
		return fallBack(in.recorded.fallback)
	case in.recorded.request != "":
		return enter(stateProbing)
	case in.published == publishedForDirect: // The LoadBalancer was lost, or restored from a backup.
		return enter(stateDirect)
	case in.published == publishedForNAT && !in.forced:
		return fallBack(causeAlreadyServed)
	}
	return enter(stateProbing)
}

const obstacleNoNodePorts = "it needs node ports; set spec.allocateLoadBalancerNodePorts to true"

// keepEBPFCause returns f with the recorded cause if that is eBPF. After its fallback to NAT, a
// Service needs node ports for another probe, but allocating them would not help.
func keepEBPFCause(f, recorded forwarding, obstacle string) forwarding {
	if obstacle == obstacleNoNodePorts && strings.Contains(recorded.fallback, translate.EBPFNode) {
		f.fallback = recorded.fallback
	}
	return f
}

// directRequest returns a fingerprint of the settings for direct forwarding. The agent stores it in the LoadBalancer,
// and tests the network again when it changes. It is "" if s has no use for direct forwarding. If it is
// requestImpossible, obstacle is the cause and its remedy. needsNodePorts is the result of the function of that name.
func directRequest(f serviceclaim.Filter, s *v1.Service, class *v1alpha1.LoadBalancerClass, needsNodePorts bool) (request, obstacle string) {
	if f.Fronts(s) || !podtargets.IsLocal(s) && !forcesDirect(class) {
		return "", ""
	}
	if obstacle := directObstacle(f, s, class); obstacle != "" {
		return requestImpossible, obstacle
	}
	if needsNodePorts && targettype.LacksNodePorts(s) {
		return requestImpossible, obstacleNoNodePorts
	}
	again := diagnostic.Truncate(s.Annotations[v1alpha1.AnnotationProbeDirect], 63)
	return fmt.Sprintf("class=%s,sourceIP=%s,probe=%s", class.Name, class.Spec.Proxy.SourceIP, again), ""
}

func forcesDirect(class *v1alpha1.LoadBalancerClass) bool {
	return class != nil && class.Spec.Proxy != nil && class.Spec.Proxy.SourceIP == v1alpha1.SourceIPDirect
}

// directObstacle returns the setting that rules out direct forwarding for s and how to change it, or "". It
// applies to Services that would otherwise be forwarded directly: those with externalTrafficPolicy Local, and
// those whose class forces it.
func directObstacle(f serviceclaim.Filter, s *v1.Service, class *v1alpha1.LoadBalancerClass) string {
	annotation := func(key string) string { return strings.TrimSpace(s.Annotations[key]) }
	hasPort := func(protocol v1.Protocol) bool {
		return slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool { return cmp.Or(p.Protocol, v1.ProtocolTCP) == protocol })
	}
	isProxied := func(i v1.LoadBalancerIngress) bool { return deref(i.IPMode) == v1.LoadBalancerIPModeProxy }
	targetType := v1alpha1.TargetType(annotation(v1alpha1.AnnotationTargetType))

	switch {
	case class.Spec.Proxy == nil, class.Spec.Proxy.SourceIP != "" && !forcesDirect(class):
		return "the load balancer class does not allow it; ask the hub administrator for a class that does"
	case servicespec.SelectsNAT(s):
		return "the Service selects NAT; to change that, remove the annotation " + v1alpha1.AnnotationForwarding
	case s.Spec.Type != v1.ServiceTypeLoadBalancer:
		return "it needs a Service of type LoadBalancer; change spec.type"
	case kubeProxyOptOut(s) != "":
		return "kube-proxy ignores the Service; remove the label " + kubeProxyOptOut(s)
	case f.TakesOver(s) && slices.ContainsFunc(s.Status.LoadBalancer.Ingress, isProxied):
		return "the other load balancer publishes the address with ipMode Proxy; let Fairlead manage the Service"
	case hasPort(v1.ProtocolTCP) && annotation(v1alpha1.AnnotationProxyProtocol)+annotation(v1alpha1.AnnotationProxyProtocolPorts) != "":
		return "the Service uses the PROXY protocol; move the other ports to a separate Service"
	case !hasPort(v1.ProtocolTCP) && !hasPort(v1.ProtocolUDP):
		return sctpObstacle
	case targetType != "" && targetType != v1alpha1.TargetTypeNodePort:
		return "it needs Nodes as targets; remove the annotation " + v1alpha1.AnnotationTargetType
	}
	return ""
}

// kubeProxyOptOut returns the label that makes kube-proxy ignore s, or "".
func kubeProxyOptOut(s *v1.Service) string {
	for _, label := range []string{"service.kubernetes.io/service-proxy-name", v1.IsHeadlessService} {
		if metav1.HasLabel(s.ObjectMeta, label) {
			return label
		}
	}
	return ""
}

// needsNodePorts reports whether some clients of s would use NAT, and therefore node ports, on the way to
// direct forwarding or besides it. Outside the hub's own cluster, that includes the hub's Pods. tenant may be nil.
func needsNodePorts(s *v1.Service, tenant *v1alpha1.Tenant, in forwardingInput) bool {
	hasSCTP := slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool { return p.Protocol == v1.ProtocolSCTP })
	switch {
	case tenant == nil || !tenant.Spec.AllowHubNodes, hasSCTP, s.Annotations[v1alpha1.AnnotationMultiCluster] != "":
		return true
	case in.recorded.state == stateDirect:
		return false
	}
	return in.published == publishedForNAT || in.forced // Without a probe, a proxy may turn out to use NAT.
}

// withDiscardPorts returns a copy of s whose node ports are a port that Nodes refuse. Direct forwarding
// does not use them, but a LoadBalancer's target ports would default to the Nodes' own ports.
func withDiscardPorts(s *v1.Service) *v1.Service {
	s = s.DeepCopy()
	for i := range s.Spec.Ports {
		s.Spec.Ports[i].NodePort = lb.DiscardPort
	}
	return s
}

// usesDiscardPorts reports whether l was built from the result of withDiscardPorts.
func usesDiscardPorts(l *clusterv1.LoadBalancer) bool {
	isDiscard := func(p clusterv1.Port) bool { return p.TargetPort == lb.DiscardPort }
	return translate.RequestsDirect(l) && slices.ContainsFunc(l.Spec.Ports, isDiscard)
}

// probeResultOf returns the current DirectForwarding condition of l, or the zero value. l may be nil.
func probeResultOf(l *clusterv1.LoadBalancer) metav1.Condition {
	if l == nil {
		return metav1.Condition{}
	}
	return deref(conditions.Current(l.Status.Conditions, clusterv1.ConditionDirectForwarding, l.Generation))
}

// publishForwarding marks the addresses in ingress with ipMode VIP if the Service uses direct forwarding or is
// switching to it. Only then does kube-proxy accept packets that are still addressed to the load balancer. It
// also returns the value of the annotation that records those addresses. ingress is the result of Ingress, and
// l may be nil.
func publishForwarding(
	s *v1.Service, at serviceclaim.PublishMode, ingress []v1.LoadBalancerIngress, l *clusterv1.LoadBalancer, state forwardingState,
) (_ []v1.LoadBalancerIngress, directAddresses string) {
	direct := publicationOf(s, at) == publishedForDirect
	switch {
	case state == stateSwitching:
		direct = true
	case l != nil && isPublishable(l):
		direct = l.Spec.Forwarding == clusterv1.ForwardingDirect
	}
	if !direct {
		return ingress, ""
	}

	ingress = slices.Clone(ingress)
	for i := range ingress {
		if at == serviceclaim.InStatus && ingress[i].IP != "" {
			mode := v1.LoadBalancerIPModeVIP
			ingress[i].IPMode = &mode
		}
	}
	return ingress, FormatAddresses(ingress)
}
