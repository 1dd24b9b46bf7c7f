package podtargets

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// TargetType returns whether traffic for s goes to node ports or to Pods. tenant is the Tenant's
// default, or empty if it is not known yet. An existing LoadBalancer keeps its target type if the
// default is needed but unknown, or if the Service's annotation is invalid.
func TargetType(s *v1.Service, tenant v1alpha1.TargetType, existing *clusterv1.LoadBalancer) (v1alpha1.TargetType, []diagnostic.Problem) {
	inUse := cmp.Or(tenant, v1alpha1.TargetTypeNodePort)
	if existing != nil {
		inUse = v1alpha1.TargetTypeNodePort
		if SetOf(&existing.Spec) != "" {
			inUse = v1alpha1.TargetTypePod
		}
	}
	var problems []diagnostic.Problem
	chosen := v1alpha1.TargetType(strings.TrimSpace(s.Annotations[v1alpha1.AnnotationTargetType]))
	if tenant == syncer.TargetTypeTunnel {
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
