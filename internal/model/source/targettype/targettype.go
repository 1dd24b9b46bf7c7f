// Package targettype decides whether the proxies reach a Service through node ports or its Pods.
// Start reading at [Of].
package targettype

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// Tunnel is the default of a Tenant whose targets are aliases in a tunnel. It is not part of the API.
const Tunnel v1alpha1.TargetType = "Tunnel"

// Of returns whether traffic for s goes to node ports or to Pods. tenant is the Tenant's
// default, or empty if it is not known yet. An existing LoadBalancer keeps its target type if the
// default is needed but unknown, or if the Service's annotation is invalid.
func Of(s *v1.Service, tenant v1alpha1.TargetType, existing *clusterv1.LoadBalancer) (v1alpha1.TargetType, []diagnostic.Problem) {
	inUse := cmp.Or(tenant, v1alpha1.TargetTypeNodePort)
	if existing != nil {
		inUse = v1alpha1.TargetTypeNodePort
		if PodSet(&existing.Spec) != "" {
			inUse = v1alpha1.TargetTypePod
		}
	}
	var problems []diagnostic.Problem
	chosen := v1alpha1.TargetType(strings.TrimSpace(s.Annotations[v1alpha1.AnnotationTargetType]))
	if tenant == Tunnel {
		if chosen != "" && chosen != v1alpha1.TargetTypePod {
			problems = append(problems, *diagnostic.Problemf(feedback.ReasonSettingIgnored,
				"ignoring target type %q because the cluster's tunnel leads only to Pods; remove the annotation", chosen))
		}
		return v1alpha1.TargetTypePod, problems
	}
	switch chosen {
	case v1alpha1.TargetTypeNodePort, v1alpha1.TargetTypePod:
	case "":
		chosen = cmp.Or(tenant, inUse)
	default:
		problems = append(problems, *diagnostic.Problemf(clusterv1.ReasonInvalid, "ignoring unknown target type %q; use Pod or NodePort", chosen))
		chosen = inUse
	}
	if LacksNodePorts(s) {
		chosen = v1alpha1.TargetTypePod
	}
	return chosen, problems
}

// LacksNodePorts reports whether s has opted out of node ports.
func LacksNodePorts(s *v1.Service) bool {
	hasNodePort := slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool { return p.NodePort != 0 })
	return !hasNodePort && !ptr.Deref(s.Spec.AllocateLoadBalancerNodePorts, true)
}

// PodSet returns the label value by which spec selects TargetGroups of Pods, or "" if its targets
// are not Pods.
func PodSet(spec *clusterv1.LoadBalancerSpec) string {
	if spec.Selector == nil {
		return ""
	}
	return spec.Selector.MatchLabels[v1alpha1.LabelPods]
}

// RefuseNodePort enforces the Tenant's spec.nodePortBypass for a backend behind an access restriction, which
// clients could avoid by connecting to a node port. It returns problems if that is forbidden and the port of s
// has or needs a node port, and otherwise nil. targetType applies unless s has an annotation. Call it before
// routing.Resolver.Resolve, which would open a node port.
func RefuseNodePort(tenant *v1alpha1.Tenant, s *v1.Service, port v1.ServicePort, targetType v1alpha1.TargetType) []diagnostic.Problem {
	if tenant.Spec.NodePortBypass != v1alpha1.NodePortBypassRefuse || s.Spec.Type == v1.ServiceTypeExternalName {
		return nil
	}
	targetType, ignored := Of(s, targetType, nil)
	if targetType == v1alpha1.TargetTypePod && port.NodePort == 0 {
		return nil
	}

	refusal := diagnostic.Problemf(feedback.ReasonNodePortBypass, "Service %s gets no traffic because a node port would bypass authentication "+
		"and source ranges, which this cluster forbids; use a ClusterIP Service with %s=Pod or with join --tunnel", s.Name, v1alpha1.AnnotationTargetType)
	problems := []diagnostic.Problem{*refusal}
	for _, p := range ignored { // Resolve does not run to report them, and a misspelled target type may be the cause.
		problems = append(problems, *diagnostic.Problemf(p.Reason, "Service %s: %s", s.Name, p.Message))
	}
	return problems
}
