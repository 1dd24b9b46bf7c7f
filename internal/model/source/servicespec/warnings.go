package servicespec

import (
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	utilnet "k8s.io/utils/net"
)

// maxListedAnnotations limits a list of annotations, so that several warnings fit in one event.
const maxListedAnnotations = 5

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
	MetalLBPoolAnnotation, "metallb.universe.tf/ip-allocated-from-pool", "kube-vip.io/vipHost",
	"cloud.google.com/neg", "cloud.google.com/neg-status", // GKE adds these by default.
})

// AddWarning reports a problem that does not stop traffic. The Service's condition stays True. Whenever
// it changes, an event lists all warnings.
func (r *Request) AddWarning(field, reason, message string) {
	r.Problems = append(r.Problems, Problem{Field: field, Reason: reason, Message: message})
}

// WarnIgnored warns about the settings of s that have no effect. If another load balancer also
// serves s, settings that may be meant for it are not reported.
func (r *Request) WarnIgnored(s *v1.Service) {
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
		r.AddWarning("", feedback.ReasonSettingIgnored, feedback.UnknownAnnotations(unknown))
	}
	if s.Annotations[v1alpha1.AnnotationForwarding] != "" && !SelectsNAT(s) {
		r.AddWarning("", feedback.ReasonSettingIgnored,
			"The annotation "+v1alpha1.AnnotationForwarding+" has an unknown value; set it to NAT, or remove it")
	}
	r.warnSurplusAddresses(s)
	if r.Fronts {
		return
	}
	if len(foreign) > 0 {
		r.AddWarning("", feedback.ReasonSettingIgnored, "Annotations of other load balancers are ignored, so their behavior is lost; remove "+diagnostic.List(foreign, maxListedAnnotations))
	}
	inUse := slices.Concat(r.Spec.Addresses, allPublishedIPs(s))
	checkRequest := func(field, value string) {
		if slices.ContainsFunc(commalist.Split(value), lbaddress.NotAmong(inUse)) {
			r.AddWarning(field, feedback.ReasonSettingIgnored, "ignored because the Service has or requests another address; to change the address, use the annotation "+v1alpha1.AnnotationAddresses)
		}
	}
	checkRequest("spec.loadBalancerIP", s.Spec.LoadBalancerIP)
	for _, key := range lbaddress.ForeignAnnotations() {
		checkRequest("metadata.annotations["+key+"]", s.Annotations[key])
	}
	if len(s.Spec.ExternalIPs) > 0 {
		r.AddWarning("spec.externalIPs", feedback.ReasonSettingIgnored, "the load balancer ignores this field; to request an address, use the annotation "+v1alpha1.AnnotationAddresses)
	}
	annotated := serviceclaim.ClassAnnotation(s)
	if c := s.Spec.LoadBalancerClass; c != nil && annotated != "" && !strings.HasSuffix(*c, "/"+annotated) {
		r.AddWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1alpha1.AnnotationClass+" is ignored because spec.loadBalancerClass is set; remove the annotation")
	}
	if len(s.Spec.LoadBalancerSourceRanges) > 0 && s.Annotations[v1.AnnotationLoadBalancerSourceRangesKey] != "" {
		r.AddWarning("", feedback.ReasonSettingIgnored, "The annotation "+v1.AnnotationLoadBalancerSourceRangesKey+" is ignored because spec.loadBalancerSourceRanges is set; move its ranges to that field")
	}
}

// warnSurplusAddresses warns if s requests several addresses of one IP family.
func (r *Request) warnSurplusAddresses(s *v1.Service) {
	// A Service on the proxy hosts' own addresses can have all that it requests.
	published := sets.New(allPublishedIPs(s)...)

	for _, family := range []utilnet.IPFamily{utilnet.IPv4, utilnet.IPv6} {
		requested := sets.New[string]()
		for _, address := range r.Spec.Addresses {
			if utilnet.IPFamilyOfString(address) == family {
				requested.Insert(address)
			}
		}
		if requested.Len() > 1 && !published.IsSuperset(requested) {
			r.AddWarning("", feedback.ReasonSettingIgnored, "Only one of the requested addresses "+diagnostic.List(sets.List(requested), 3)+
				" is used because a Service has one address per IP family; remove the others, or create a Service for each")
		}
	}
}

func allPublishedIPs(s *v1.Service) []string {
	return slices.Concat(serviceclaim.PublishedIPs(s, serviceclaim.InStatus), serviceclaim.PublishedIPs(s, serviceclaim.InAnnotation))
}

// SelectsNAT reports whether the owner of s has turned direct forwarding off.
func SelectsNAT(s *v1.Service) bool {
	return strings.EqualFold(strings.TrimSpace(s.Annotations[v1alpha1.AnnotationForwarding]), string(clusterv1.ForwardingNAT))
}

// MetalLBPoolAnnotation is where MetalLB records the pool of a Service's addresses.
const MetalLBPoolAnnotation = "metallb.io/ip-allocated-from-pool"
