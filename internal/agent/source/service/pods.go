package service

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// TargetType returns whether traffic for s goes to node ports or to Pods. tenant is the Tenant's
// default, or empty if it is not known yet. An existing LoadBalancer keeps its target type if the
// default is needed but unknown, or if the Service's annotation is invalid.
func TargetType(s *v1.Service, tenant v1alpha1.TargetType, existing *clusterv1.LoadBalancer) (v1alpha1.TargetType, []Problem) {
	inUse := cmp.Or(tenant, v1alpha1.TargetTypeNodePort)
	if existing != nil {
		inUse = v1alpha1.TargetTypeNodePort
		if PodSet(&existing.Spec) != "" {
			inUse = v1alpha1.TargetTypePod
		}
	}
	var problems []Problem
	chosen := v1alpha1.TargetType(strings.TrimSpace(s.Annotations[v1alpha1.AnnotationTargetType]))
	switch chosen {
	case v1alpha1.TargetTypeNodePort, v1alpha1.TargetTypePod:
	case "":
		chosen = cmp.Or(tenant, inUse)
	default:
		problems = []Problem{{Field: "metadata.annotations[" + v1alpha1.AnnotationTargetType + "]", Reason: clusterv1.ReasonInvalid,
			Message: fmt.Sprintf("ignoring unknown target type %q; use Pod or NodePort", chosen)}}
		chosen = inUse
	}
	if lacksNodePorts(s) {
		chosen = v1alpha1.TargetTypePod
	}
	return chosen, problems
}

// lacksNodePorts reports whether s has opted out of node ports.
func lacksNodePorts(s *v1.Service) bool {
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

// PodGroupOwner returns the Service that owns g, if g is a TargetGroup of Pods.
func PodGroupOwner(g metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(g)
	return origin.Key(), origin.Kind == v1alpha1.OriginService && g.GetLabels()[v1alpha1.LabelPods] != ""
}

// Programmed reports whether every live proxy has applied the current generation of l.
func Programmed(l *clusterv1.LoadBalancer) bool {
	return conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
}

// BuildForPods is like Build, but the targets are the endpoints in the Service's EndpointSlices.
func BuildForPods(s *v1.Service, class string, existing *clusterv1.LoadBalancer, from []discoveryv1.EndpointSlice) Desired {
	before := deref(existing).Spec
	pods := ResolvePods(s, followRenamedPorts(s, before.Ports, from))
	w := newDesired(s, class, "")
	w.Pods = pods.Targets
	set := PodSet(&before)
	for i, p := range s.Spec.Ports {
		protocol := cmp.Or(p.Protocol, v1.ProtocolTCP)
		if pods.Ports[i] == 0 && len(pods.Targets) > 0 {
			w.Problems = append(w.Problems, Problem{Port: p.Port, Protocol: protocol, Reason: ReasonTargetPortMismatch,
				Message: fmt.Sprintf("not all Pods expose target port %s; add it to every Pod, or move this Service port to a separate Service", p.TargetPort.String())})
			continue
		}
		port := clusterv1.Port{Name: p.Name, Protocol: clusterv1.Protocol(protocol), Port: p.Port, TargetPort: pods.Ports[i]}
		for _, old := range before.Ports {
			if set != "" && old.Port == port.Port && old.Protocol == port.Protocol {
				port.TargetPort = cmp.Or(port.TargetPort, old.TargetPort) // a named target port cannot be resolved without Pods, so keep the previous number
				if port.TargetPort != old.TargetPort {
					set = ""
				}
			}
		}
		w.Spec.Ports = append(w.Spec.Ports, port)
	}
	// When a target port changes, select new TargetGroups, so that one LoadBalancer update switches
	// both the port and the Pods. Otherwise keep the selector, because changing it drains open
	// connections.
	if set == "" {
		prefix := fmt.Sprintf("%.40s-pods", s.Name) // leaves room for the hash and a group index
		set = Name(types.NamespacedName{Namespace: fmt.Sprint(Key(s), pods.Ports), Name: prefix})
	}
	w.Spec.Selector.MatchLabels = map[string]string{v1alpha1.LabelPods: set}
	w.complete(s, existing)
	if pods.Mismatched {
		w.Problems = append(w.Problems, Problem{Field: "spec.ports", Reason: ReasonTargetPortMismatch,
			Message: fmt.Sprintf("Pods use different target ports, and only Pods with ports %v get new connections; finish the rollout, or use NodePort targets", pods.Ports)})
	}
	return *w
}

// KeepTargets copies the target selector and target ports of the existing LoadBalancer l into w,
// for use until new TargetGroups are ready. Only ports that both have are kept. If they share no
// port, w is unchanged.
func (w *Desired) KeepTargets(l *clusterv1.LoadBalancer) {
	kept := slices.DeleteFunc(slices.Clone(l.Spec.Ports), func(old clusterv1.Port) bool {
		return !slices.ContainsFunc(w.Spec.Ports, func(p clusterv1.Port) bool { return p.Port == old.Port && p.Protocol == old.Protocol })
	})
	if len(kept) == 0 {
		return
	}
	if usesDiscardPorts(l) { // These targets do not work with NAT.
		if l.Spec.Forwarding != clusterv1.ForwardingDirect {
			return
		}
		w.Spec.Forwarding = l.Spec.Forwarding
	}
	w.Spec.Selector, w.Spec.HealthCheck, w.Spec.Ports = l.Spec.Selector, l.Spec.HealthCheck, kept
}

// followRenamedPorts returns a copy of the EndpointSlices with the current port names of s.
// EndpointSlices briefly keep the old name after a Service port is renamed. served lists the ports
// of the existing LoadBalancer.
func followRenamedPorts(s *v1.Service, served []clusterv1.Port, from []discoveryv1.EndpointSlice) []discoveryv1.EndpointSlice {
	from = slices.Clone(from)
	for i := range from {
		ports := slices.Clone(from[i].Ports)
		from[i].Ports = ports
		for j, q := range ports {
			if slices.ContainsFunc(s.Spec.Ports, func(p v1.ServicePort) bool { return p.Name == deref(q.Name) }) {
				continue
			}
			for _, p := range s.Spec.Ports {
				same := func(old clusterv1.Port) bool { return old.Port == p.Port && old.TargetPort == deref(q.Port) }
				if cmp.Or(p.Protocol, v1.ProtocolTCP) == ptr.Deref(q.Protocol, v1.ProtocolTCP) && slices.ContainsFunc(served, same) {
					ports[j].Name = &p.Name
				}
			}
		}
	}
	return from
}

// Pods holds the Pod targets of a Service.
type Pods struct {
	// Ports has the target port for each port of the Service, or 0 if it is unresolved.
	Ports []int32
	// Targets are the Pods that listen on every nonzero port in Ports, sorted by name.
	Targets []v1alpha1.Target
	// Mismatched is true if an otherwise usable Pod is missing from Targets because its ports differ
	// from Ports.
	Mismatched bool
}

// ResolvePods converts the EndpointSlices of s to targets. Ready Pods serve and terminating Pods
// drain. Without ready Pods, terminating Pods that still serve are used, as in kube-proxy.
//
// A LoadBalancer port has only one target port. If the Pods disagree, the most common ports win.
func ResolvePods(s *v1.Service, from []discoveryv1.EndpointSlice) Pods {
	all := mergeEndpoints(readEndpoints(s, from))
	best := endpointStopping
	for _, e := range all {
		best = min(best, e.state)
	}
	out := Pods{Ports: targetPorts(s, nil)}
	votes, most := map[string]int{}, 0
	for _, e := range all {
		if e.state != best {
			continue
		}
		key := fmt.Sprint(e.ports)
		votes[key]++
		if n := votes[key]; n > most || n == most && slices.Compare(e.ports, out.Ports) > 0 {
			out.Ports, most = e.ports, n
		}
	}
	for _, e := range all {
		usable := e.state == best && best != endpointStopping
		if !slices.EqualFunc(out.Ports, e.ports, func(want, have int32) bool { return want == 0 || want == have }) {
			out.Mismatched = out.Mismatched || usable
			continue
		}
		e.target.State = v1alpha1.TargetDraining
		if usable {
			e.target.State = v1alpha1.TargetServing
		}
		out.Targets = append(out.Targets, e.target)
	}
	return out
}

// endpointState ranks endpoints, most preferred first.
type endpointState int

const (
	endpointReady       endpointState = iota
	endpointTerminating               // terminating but still serving
	endpointStopping                  // terminating and no longer serving
)

type endpoint struct {
	target v1alpha1.Target
	state  endpointState
	ports  []int32
}

// readEndpoints returns the ready and terminating endpoints, each with one address.
func readEndpoints(s *v1.Service, from []discoveryv1.EndpointSlice) []endpoint {
	// These are the maximum field lengths of v1alpha1.Target. A manually written EndpointSlice can
	// exceed them.
	const maxTargetName, maxUID, maxZone = 253, 64, 63
	var out []endpoint
	for _, slice := range from {
		ports := targetPorts(s, slice.Ports)
		if !slices.Contains(s.Spec.IPFamilies, v1.IPFamily(slice.AddressType)) || !slices.ContainsFunc(ports, func(p int32) bool { return p != 0 }) {
			continue
		}
		for _, e := range slice.Endpoints {
			state := endpointStopping
			switch {
			case len(e.Addresses) == 0:
				continue
			case ptr.Deref(e.Conditions.Ready, true):
				state = endpointReady
			case !deref(e.Conditions.Terminating):
				continue
			case ptr.Deref(e.Conditions.Serving, true):
				state = endpointTerminating
			}
			ip, err := netip.ParseAddr(e.Addresses[0]) // Kubernetes gives no meaning to addresses after the first.
			if err != nil {
				continue
			}
			t := v1alpha1.Target{Name: ip.String(), UID: ip.String(), Addresses: []string{ip.String()}}
			if ref := deref(e.TargetRef); ref.Kind == "Pod" && len(ref.Name) <= maxTargetName && len(ref.UID) <= maxUID {
				t.Name, t.UID = cmp.Or(ref.Name, t.Name), cmp.Or(string(ref.UID), t.UID)
			}
			if zone := deref(e.Zone); len(zone) <= maxZone {
				t.Zone = zone
			}
			out = append(out, endpoint{target: t, state: state, ports: slices.Clone(ports)})
		}
	}
	return out
}

// mergeEndpoints returns one endpoint per Pod, sorted by name. If two Pods share a name or an
// address, it prefers a ready Pod, and then one that is terminating but still serving. The result
// does not depend on the input order.
func mergeEndpoints(all []endpoint) []*endpoint {
	slices.SortFunc(all, func(a, b endpoint) int {
		return cmp.Or(cmp.Compare(a.state, b.state), cmp.Compare(a.target.UID, b.target.UID), cmp.Compare(a.target.Name, b.target.Name),
			slices.Compare(a.target.Addresses, b.target.Addresses), slices.Compare(a.ports, b.ports), cmp.Compare(a.target.Zone, b.target.Zone))
	})
	byName, taken := map[string]*endpoint{}, map[string]bool{}
	for _, e := range all {
		address := e.target.Addresses[0]
		switch pod := byName[e.target.Name]; {
		case pod == nil && !taken[address]:
			byName[e.target.Name], taken[address] = &e, true
		case pod != nil && pod.target.UID == e.target.UID:
			sameFamily := func(a string) bool { return strings.Contains(a, ":") == strings.Contains(address, ":") }
			if !slices.ContainsFunc(pod.target.Addresses, sameFamily) {
				pod.target.Addresses, taken[address] = append(pod.target.Addresses, address), true
				slices.Sort(pod.target.Addresses)
			}
			for i, port := range e.ports {
				pod.ports[i] = cmp.Or(pod.ports[i], port)
			}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *endpoint) int { return cmp.Compare(a.target.Name, b.target.Name) })
}

// targetPorts returns the target port number for each port of s, given the ports of an
// EndpointSlice.
func targetPorts(s *v1.Service, ports []discoveryv1.EndpointPort) []int32 {
	out := make([]int32, len(s.Spec.Ports))
	for i, p := range s.Spec.Ports {
		if len(s.Spec.Selector) > 0 {
			out[i] = p.TargetPort.IntVal // Default to the Service's value, because EndpointSlices may not have the port yet.
		}
		for _, q := range ports {
			if deref(q.Name) == p.Name && ptr.Deref(q.Protocol, v1.ProtocolTCP) == cmp.Or(p.Protocol, v1.ProtocolTCP) {
				out[i] = deref(q.Port)
			}
		}
	}
	return out
}
