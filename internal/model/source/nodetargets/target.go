package nodetargets

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	v1 "k8s.io/api/core/v1"
)

const (
	maxZone           = 63
	controlPlaneLabel = "node-role.kubernetes.io/control-plane"
)

// Target converts a Node to a target. If the Node is not eligible, it returns the reason instead.
func Target(n *v1.Node) (t v1alpha1.Target, why string) {
	switch {
	case n.DeletionTimestamp != nil:
		return t, "the Node is being deleted"
	case targetstate.Excluded(n.Labels) && !hasLeftoverExclusion(n):
		return t, "the Node has the label " + v1.LabelNodeExcludeBalancers
	}
	addresses := Addresses(n, v1.NodeInternalIP)
	if len(addresses) == 0 {
		return t, "the Node has no IP address yet"
	}
	ready := ready(n)
	t = v1alpha1.Target{Name: n.Name, UID: string(n.UID), Addresses: addresses, Ready: &ready, State: v1alpha1.TargetServing}
	if zone := n.Labels[v1.LabelTopologyZone]; len(zone) <= maxZone {
		t.Zone = zone
	}
	if draining(n) {
		t.State = v1alpha1.TargetDraining
	}
	return t, ""
}

// hasLeftoverExclusion reports whether n is a control plane Node that runs workloads, but still has
// the empty exclusion label that kubeadm and Talos set. Other taints do not count, so that cordoning
// the Node has no effect.
func hasLeftoverExclusion(n *v1.Node) bool {
	_, isControlPlane := n.Labels[controlPlaneLabel]
	isDedicated := slices.ContainsFunc(n.Spec.Taints, func(t v1.Taint) bool {
		return t.Key == controlPlaneLabel && t.Effect != v1.TaintEffectPreferNoSchedule
	})
	return isControlPlane && !isDedicated && n.Labels[v1.LabelNodeExcludeBalancers] == ""
}

// UsesControlPlane reports whether a Tenant's control plane Nodes are targets despite the exclusion
// label, which kubeadm sets on them. In the hub's own cluster with Pod targets, their Pods get traffic
// anyway, and must still get it when a Service is forwarded directly. t may be nil.
func UsesControlPlane(t *v1alpha1.Tenant) bool {
	return t != nil && t.Spec.AllowHubNodes && t.Spec.TargetType == v1alpha1.TargetTypePod
}

// IncludeControlPlane returns a control plane Node without its exclusion label, and any other Node
// unchanged. The result must not be modified.
func IncludeControlPlane(n *v1.Node) *v1.Node {
	if _, ok := n.Labels[controlPlaneLabel]; !ok {
		return n
	}
	included := *n
	included.Labels = maps.Clone(n.Labels)
	delete(included.Labels, v1.LabelNodeExcludeBalancers)
	return &included
}

func draining(n *v1.Node) bool {
	if _, disabled := n.Annotations[clusterv1.DisabledAnnotation]; disabled {
		return true
	}
	return slices.ContainsFunc(n.Spec.Taints, func(t v1.Taint) bool { return t.Key == targetstate.ScaleDownTaint })
}

func ready(n *v1.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c v1.NodeCondition) bool {
		return c.Type == v1.NodeReady && c.Status == v1.ConditionTrue
	})
}

// Addresses returns the Node's first address of each IP family, preferring the given type. Proxies send the
// Node's traffic to these addresses.
func Addresses(n *v1.Node, preferred v1.NodeAddressType) []string {
	var out []string
	var has4, has6 bool
	for _, kind := range []v1.NodeAddressType{preferred, v1.NodeInternalIP, v1.NodeExternalIP} {
		for _, x := range n.Status.Addresses {
			a, err := netip.ParseAddr(x.Address)
			if x.Type != kind || err != nil {
				continue
			}
			has := &has6
			a = a.Unmap()
			if a.Is4() {
				has = &has4
			}
			if !*has {
				*has = true
				out = append(out, a.String())
			}
		}
	}
	return out
}
