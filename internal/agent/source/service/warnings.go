package service

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
)

// maxCause limits the cause in a warning, so that the remedies after it fit in an event.
const maxCause = 400

// sourceNATWarnings returns warnings for the settings of s that NAT defeats, because Pods see a proxy's address
// instead of the client's: ClientIP affinity through node ports, and externalTrafficPolicy Local. Call it only if the
// class masquerades. obstacle is the setting that rules out direct forwarding, or "".
func (w *Desired) sourceNATWarnings(s *v1.Service, obstacle string) (warnings []servicespec.Problem) {
	state := w.forwarding.state
	if w.Fronts || state == stateProbing || state == stateSwitching {
		return nil
	}

	if state != stateDirect && s.Spec.SessionAffinity == v1.ServiceAffinityClientIP && targettype.PodSet(&w.Spec) == "" {
		warnings = append(warnings, servicespec.Problem{Field: "spec.sessionAffinity", Reason: feedback.ReasonSourceNAT,
			Message: "Nodes see the load balancer's IP instead of the client's, so a few Pods get all clients and a client can change Pods; " +
				"set the annotation " + v1alpha1.AnnotationTargetType + " to Pod, or ask the hub administrator for a class that preserves client IPs"})
	}
	if state == stateDirect {
		obstacle = sctpObstacle
	}
	if message := w.hiddenClientsMessage(obstacle); podtargets.IsLocal(s) && message != "" {
		warnings = append(warnings, servicespec.Problem{
			Field:   "spec.externalTrafficPolicy",
			Reason:  feedback.ReasonSourceNAT,
			Message: message,
			Summary: w.hiddenClientsSummary(obstacle),
		})
	}
	return warnings
}

// hiddenClientsSummary is the short form of hiddenClientsMessage.
func (w *Desired) hiddenClientsSummary(obstacle string) string {
	cause := cmp.Or(w.forwarding.fallback, obstacle, "use the PROXY protocol instead")
	if cause == causeAlreadyServed {
		cause += "; to switch, set the annotation " + v1alpha1.AnnotationProbeDirect + " to a new value"
	}
	return "Client IPs are hidden without direct forwarding: " + cause
}

// hiddenClientsMessage explains on which ports Pods cannot learn the client's address, and how to fix
// that. It returns "" if there is no such port.
func (w *Desired) hiddenClientsMessage(obstacle string) string {
	var hidden []string
	hidesTCP := false
	for _, p := range w.Spec.Ports {
		isTCP := p.Protocol == clusterv1.ProtocolTCP
		hasHeader := isTCP && w.Spec.ProxyProtocol != "" && (len(w.Spec.ProxyProtocolPorts) == 0 || slices.Contains(w.Spec.ProxyProtocolPorts, p.Port))
		isDirect := w.forwarding.state == stateDirect && p.Protocol != clusterv1.ProtocolSCTP
		if !hasHeader && !isDirect {
			hidden = append(hidden, fmt.Sprintf("%d/%s", p.Port, p.Protocol))
			hidesTCP = hidesTCP || isTCP
		}
	}
	if len(hidden) == 0 {
		return ""
	}

	message := "even with Local, Pods, ipBlock policies and allow lists see the load balancer's IP instead of the client's"
	if len(hidden) < len(w.Spec.Ports) {
		message += " on " + diagnostic.List(hidden, 3)
	}
	message += "; restrict clients with spec.loadBalancerSourceRanges"

	if cause := cmp.Or(w.forwarding.fallback, obstacle); cause != "" {
		message += ". Direct forwarding is not used: " + diagnostic.Truncate(cause, maxCause)
	}
	if w.forwarding.fallback != "" && w.forwarding.request != requestImpossible {
		message += ". To try it, set the annotation " + v1alpha1.AnnotationProbeDirect + " to a new value"
	}
	if hidesTCP && w.Spec.ProxyProtocol == "" {
		message += ". Alternatively, enable the PROXY protocol in the Pods and set the annotation " + v1alpha1.AnnotationProxyProtocol
	}
	return message
}
