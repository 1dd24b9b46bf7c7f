package service

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	utilnet "k8s.io/utils/net"
)

// maxListedAnnotations limits a list of annotations, so that several warnings fit in one event.
const maxListedAnnotations = 5

// maxCause limits the cause in a warning, so that the remedies after it fit in an event.
const maxCause = 400

// knownAnnotations are the Service annotations that Fairlead reads or writes, and those in which
// other load balancers only record their state.
var knownAnnotations = slices.Concat(lbaddress.Annotations(), []string{
	v1alpha1.AnnotationAdoptedAddresses,
	v1alpha1.AnnotationClass,
	v1alpha1.AnnotationDirectAddresses,
	v1alpha1.AnnotationDrainTimeout,
	v1alpha1.AnnotationExposeLoadBalancer,
	v1alpha1.AnnotationExposeNodePort,
	v1alpha1.AnnotationForwarding,
	v1alpha1.AnnotationIdleTimeout,
	v1alpha1.AnnotationLoadBalancer,
	v1alpha1.AnnotationMultiCluster,
	v1alpha1.AnnotationProbeDirect,
	v1alpha1.AnnotationProbes,
	v1alpha1.AnnotationProxyProtocol,
	v1alpha1.AnnotationProxyProtocolPorts,
	v1alpha1.AnnotationPublishedAddresses,
	v1alpha1.AnnotationTargetType,
	v1.AnnotationLoadBalancerSourceRangesKey,
	metalLBPoolAnnotation, "metallb.universe.tf/ip-allocated-from-pool", "kube-vip.io/vipHost",
	"cloud.google.com/neg", "cloud.google.com/neg-status", // GKE adds these by default.
})

// addWarning reports a problem that does not stop traffic. The Service's condition stays True. Whenever
// it changes, an event lists all warnings.
func (w *Desired) addWarning(field, reason, message string) {
	w.Problems = append(w.Problems, Problem{Field: field, Reason: reason, Message: message})
}

// warnIgnored warns about the settings of s that have no effect. If another load balancer also
// serves s, settings that may be meant for it are not reported.
func (w *Desired) warnIgnored(s *v1.Service) {
	var unknown, foreign []string
	for _, key := range slices.Sorted(maps.Keys(s.Annotations)) {
		switch {
		case lbclass.IsScopeAnnotation(key), slices.Contains(knownAnnotations, key):
		case strings.HasPrefix(strings.ToLower(key), v1alpha1.GroupVersion.Group+"/"):
			unknown = append(unknown, key)
		case lbaddress.IsForeign(key):
			foreign = append(foreign, key)
		}
	}
	if len(unknown) > 0 {
		w.addWarning("", feedback.ReasonSettingIgnored, feedback.UnknownAnnotations(unknown))
	}
	if s.Annotations[v1alpha1.AnnotationForwarding] != "" && !selectsNAT(s) {
		w.addWarning("", feedback.ReasonSettingIgnored,
			"The annotation "+v1alpha1.AnnotationForwarding+" has an unknown value; set it to NAT, or remove it")
	}
	w.warnSurplusAddresses(s)
	if w.Fronts {
		return
	}
	if len(foreign) > 0 {
		w.addWarning("", feedback.ReasonSettingIgnored, "Annotations of other load balancers are ignored, so their behavior is lost; remove "+diagnostic.List(foreign, maxListedAnnotations))
	}
	inUse := slices.Concat(w.Spec.Addresses, allPublishedIPs(s))
	checkRequest := func(field, value string) {
		if slices.ContainsFunc(commalist.Split(value), lbaddress.NotAmong(inUse)) {
			w.addWarning(field, feedback.ReasonSettingIgnored, "ignored because the Service has or requests another address; to change the address, use the annotation "+v1alpha1.AnnotationAddresses)
		}
	}
	checkRequest("spec.loadBalancerIP", s.Spec.LoadBalancerIP)
	for _, key := range lbaddress.ForeignAnnotations() {
		checkRequest("metadata.annotations["+key+"]", s.Annotations[key])
	}
	if len(s.Spec.ExternalIPs) > 0 {
		w.addWarning("spec.externalIPs", feedback.ReasonSettingIgnored, "the load balancer ignores this field; to request an address, use the annotation "+v1alpha1.AnnotationAddresses)
	}
	annotated := serviceclaim.ClassAnnotation(s)
	if c := s.Spec.LoadBalancerClass; c != nil && annotated != "" && !strings.HasSuffix(*c, "/"+annotated) {
		w.addWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1alpha1.AnnotationClass+" is ignored because spec.loadBalancerClass is set; remove the annotation")
	}
	if len(s.Spec.LoadBalancerSourceRanges) > 0 && s.Annotations[v1.AnnotationLoadBalancerSourceRangesKey] != "" {
		w.addWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1.AnnotationLoadBalancerSourceRangesKey+" is ignored because spec.loadBalancerSourceRanges is set; move its ranges to that field")
	}
}

// warnSurplusAddresses warns if s requests several addresses of one IP family.
func (w *Desired) warnSurplusAddresses(s *v1.Service) {
	// A Service on the proxy hosts' own addresses can have all that it requests.
	published := sets.New(allPublishedIPs(s)...)

	for _, family := range []utilnet.IPFamily{utilnet.IPv4, utilnet.IPv6} {
		requested := sets.New[string]()
		for _, address := range w.Spec.Addresses {
			if utilnet.IPFamilyOfString(address) == family {
				requested.Insert(address)
			}
		}
		if requested.Len() > 1 && !published.IsSuperset(requested) {
			w.addWarning("", feedback.ReasonSettingIgnored, "Only one of the requested addresses "+diagnostic.List(sets.List(requested), 3)+
				" is used because a Service has one address per IP family; remove the others, or create a Service for each")
		}
	}
}

// sourceNATWarnings returns warnings for the settings of s that NAT defeats, because Pods see a proxy's address
// instead of the client's: ClientIP affinity through node ports, and externalTrafficPolicy Local. Call it only if the
// class masquerades. obstacle is the setting that rules out direct forwarding, or "".
func (w *Desired) sourceNATWarnings(s *v1.Service, obstacle string) (warnings []Problem) {
	state := w.forwarding.state
	if w.Fronts || state == stateProbing || state == stateSwitching {
		return nil
	}

	if state != stateDirect && s.Spec.SessionAffinity == v1.ServiceAffinityClientIP && targettype.PodSet(&w.Spec) == "" {
		warnings = append(warnings, Problem{Field: "spec.sessionAffinity", Reason: feedback.ReasonSourceNAT,
			Message: "Nodes see the load balancer's IP instead of the client's, so a few Pods get all clients and a client can change Pods; " +
				"set the annotation " + v1alpha1.AnnotationTargetType + " to Pod, or ask the hub administrator for a class that preserves client IPs"})
	}
	if state == stateDirect {
		obstacle = sctpObstacle
	}
	if message := w.hiddenClientsMessage(obstacle); podtargets.IsLocal(s) && message != "" {
		warnings = append(warnings, Problem{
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

func allPublishedIPs(s *v1.Service) []string {
	return slices.Concat(serviceclaim.PublishedIPs(s, serviceclaim.InStatus), serviceclaim.PublishedIPs(s, serviceclaim.InAnnotation))
}
