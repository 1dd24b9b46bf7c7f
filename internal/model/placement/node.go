package placement

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Label holds a Node's State. The DaemonSet's affinity must exclude the value Standby.
const Label = "fairlead.dev/proxy"

// State says whether an eligible Node runs a proxy.
type State string

const (
	Active   State = ""         // the Node has no label, and runs a proxy
	Draining State = "draining" // the proxy drains itself
	Standby  State = "standby"  // the Node runs no proxy
)

// StateOf returns the state in a Node's label. It ignores unknown values, as the DaemonSet does.
func StateOf(node *corev1.Node) State {
	state := State(node.Labels[Label])
	if state == Draining || state == Standby {
		return state
	}
	return Active
}

// UsesLabel reports whether a DaemonSet's affinity names Label. The proxies of other DaemonSets ignore it.
// The manager sets that label on Nodes to limit how many run a proxy, and a proxy checks this before it
// drains because of the label.
func UsesLabel(set *appsv1.DaemonSet) bool {
	affinity := set.Spec.Template.Spec.Affinity
	if affinity == nil || affinity.NodeAffinity == nil {
		return false
	}
	required := affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	if required == nil {
		return false
	}

	for _, term := range required.NodeSelectorTerms {
		for _, expression := range term.MatchExpressions {
			if expression.Key == Label {
				return true
			}
		}
	}
	return false
}

// IsEligible reports whether the DaemonSet would run a Pod on the Node if it had no Label.
func IsEligible(set *appsv1.DaemonSet, node *corev1.Node) bool {
	unlabeled := *node
	unlabeled.Labels = maps.Clone(node.Labels)
	delete(unlabeled.Labels, Label)
	return FitOf(set, &unlabeled) == PodReplaced
}

// IsExcluded reports whether external load balancers skip a Node. MetalLB ignores the label's value.
func IsExcluded(node *corev1.Node) bool {
	return metav1.HasLabel(node.ObjectMeta, corev1.LabelNodeExcludeBalancers)
}

// Node describes an eligible Node.
type Node struct {
	Name      string
	Zone      string
	Addresses []netip.Addr
	State     State
	Ready     bool
	Cordoned  bool
	Excluded  bool
	Proxy     Proxy
}

// NewNode extracts from a hub Node what Plan needs to choose the Nodes that run proxies. proxy is the zero
// value if the Node has none.
func NewNode(node *corev1.Node, proxy Proxy) Node {
	n := Node{
		Name:     node.Name,
		Zone:     node.Labels[corev1.LabelTopologyZone],
		State:    StateOf(node),
		Cordoned: node.Spec.Unschedulable,
		Excluded: IsExcluded(node),
		Proxy:    proxy,
	}
	for _, condition := range node.Status.Conditions {
		if condition.Type == corev1.NodeReady {
			n.Ready = condition.Status == corev1.ConditionTrue
		}
	}
	for _, reported := range node.Status.Addresses {
		if address, err := netip.ParseAddr(reported.Address); err == nil {
			n.Addresses = append(n.Addresses, address)
		}
	}
	return n
}

// isUsable ignores whether the proxy works. Otherwise, a bad image would be tried on every Node.
func (n Node) isUsable() bool { return n.Ready && !n.Cordoned && !n.Proxy.Fenced }

func (n Node) isIn(subnet netip.Prefix) bool {
	return slices.ContainsFunc(n.Addresses, subnet.Contains) || slices.Contains(n.Proxy.Subnets, subnet)
}

// likelySubnet assumes the usual prefix length, because Nodes do not report theirs.
func (n Node) likelySubnet() netip.Prefix {
	if len(n.Addresses) == 0 {
		return netip.Prefix{}
	}
	if n.Addresses[0].Is4() {
		return netip.PrefixFrom(n.Addresses[0], 24).Masked()
	}
	return netip.PrefixFrom(n.Addresses[0], 64).Masked()
}

// Phase summarizes the status of a Proxy.
type Phase int

const (
	Absent      Phase = iota // not registered, or decommissioned
	Unreachable              // its Lease has expired
	NotServing               // starting, failing, or handing over its addresses
	Serving                  // ready and not draining
	HandedOver               // draining, and waiting only for open connections
	Drained                  // no connection needs it
)

// Proxy describes the proxy of a Node. The zero value means that there is none.
type Proxy struct {
	Phase  Phase
	Fenced bool
	// HubChanged is true while the proxy has state that a restored or replaced hub may lack.
	HubChanged bool
	// Subnets lists the subnets on which the proxy takes part in layer 2 announcement.
	Subnets []netip.Prefix
	// Routers lists the proxy's BGP peers in order. It is empty unless all its sessions are established.
	Routers []string
}

// NewProxy extracts from a Proxy object what Plan needs to choose the Nodes that run proxies, including the
// subnets and BGP routers to which the proxy announces addresses.
func NewProxy(proxy *v1alpha1.Proxy) Proxy {
	p := Proxy{
		Phase:      phaseOf(proxy),
		Fenced:     proxy.Spec.Fenced != nil,
		HubChanged: meta.IsStatusConditionTrue(proxy.Status.Conditions, v1alpha1.ConditionHubChanged),
	}
	if p.Phase == Absent || proxy.Status.Announcement == nil {
		return p
	}

	for _, subnet := range proxy.Status.Announcement.Subnets {
		prefix, err := netip.ParsePrefix(subnet.Address)
		if err == nil && len(subnet.Announcers) > 0 {
			p.Subnets = append(p.Subnets, prefix.Masked())
		}
	}
	p.Routers = routersOf(proxy.Status.Announcement.BGPSessions)
	return p
}

// routersOf returns the sorted peers of a proxy's BGP sessions, or nil if any session is not established.
func routersOf(sessions []v1alpha1.BGPSession) (routers []string) {
	for _, session := range sessions {
		if !session.Established {
			return nil
		}
		routers = append(routers, session.Peer)
	}
	slices.Sort(routers)
	return routers
}

// phaseOf reduces a Proxy's spec and status to the Phase from which Plan decides whether the proxy serves or can be
// removed.
func phaseOf(proxy *v1alpha1.Proxy) Phase {
	status := &proxy.Status
	switch {
	case status.Phase == v1alpha1.ProxyDecommissioned:
		return Absent
	case meta.IsStatusConditionPresentAndEqual(status.Conditions, v1alpha1.ConditionReady, metav1.ConditionUnknown):
		return Unreachable
	case proxy.Spec.Draining:
		return drainPhaseOf(status.Announcement)
	case meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionReady):
		return Serving
	default:
		return NotServing
	}
}

// drainPhaseOf returns the progress of a draining proxy. It is NotServing until the proxy reports that incoming
// traffic has stopped, HandedOver while connections remain open, and then Drained.
func drainPhaseOf(announcement *v1alpha1.ProxyAnnouncement) Phase {
	switch {
	case announcement == nil || announcement.OpenConnections == nil || announcement.IncomingTraffic != v1alpha1.TrafficStopped:
		return NotServing
	case *announcement.OpenConnections > 0:
		return HandedOver
	default:
		return Drained
	}
}
