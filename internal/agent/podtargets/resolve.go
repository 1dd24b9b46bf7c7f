package podtargets

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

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

// Resolve converts the EndpointSlices of s to targets. Ready Pods serve and terminating Pods
// drain. Without ready Pods, terminating Pods that still serve are used, as in kube-proxy.
//
// A LoadBalancer port has only one target port. If the Pods disagree, the most common ports win.
func Resolve(s *v1.Service, from []discoveryv1.EndpointSlice) Pods {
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

// readEndpoints converts the EndpointSlices of a Service to candidates for Pod targets, each with one address.
// It returns the ready and the terminating endpoints, and skips slices that have none of the Service's IP
// families or ports.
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
			case !ptr.Deref(e.Conditions.Terminating, false):
				continue
			case ptr.Deref(e.Conditions.Serving, true):
				state = endpointTerminating
			}
			ip, err := netip.ParseAddr(e.Addresses[0]) // Kubernetes gives no meaning to addresses after the first.
			if err != nil {
				continue
			}
			t := v1alpha1.Target{Name: ip.String(), UID: ip.String(), Addresses: []string{ip.String()}}
			if ref := ptr.Deref(e.TargetRef, v1.ObjectReference{}); ref.Kind == "Pod" && len(ref.Name) <= maxTargetName && len(ref.UID) <= maxUID {
				t.Name, t.UID = cmp.Or(ref.Name, t.Name), cmp.Or(string(ref.UID), t.UID)
			}
			if zone := ptr.Deref(e.Zone, ""); len(zone) <= maxZone {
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
			if ptr.Deref(q.Name, "") == p.Name && ptr.Deref(q.Protocol, v1.ProtocolTCP) == cmp.Or(p.Protocol, v1.ProtocolTCP) {
				out[i] = ptr.Deref(q.Port, 0)
			}
		}
	}
	return out
}
