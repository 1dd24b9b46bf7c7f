package service

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
)

// targetTypeOf is like podtargets.TargetType, and names the annotation in the problems.
func targetTypeOf(s *v1.Service, tenant v1alpha1.TargetType, existing *clusterv1.LoadBalancer) (v1alpha1.TargetType, []servicespec.Problem) {
	const field = "metadata.annotations[" + v1alpha1.AnnotationTargetType + "]"
	targetType, invalid := targettype.Of(s, tenant, existing)

	var problems []servicespec.Problem
	for _, p := range invalid {
		problems = append(problems, servicespec.Problem{Field: field, Reason: p.Reason, Message: p.Message})
	}
	return targetType, problems
}

// Programmed reports whether every live proxy has applied the current generation of l.
func Programmed(l *clusterv1.LoadBalancer) bool {
	return conditions.IsTrue(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
}

// BuildForPods returns the desired LoadBalancer and targets for a Service whose traffic goes straight to its
// Pods, instead of to node ports as with Build. from holds the Service's EndpointSlices, and existing is the
// current LoadBalancer, or nil.
func BuildForPods(
	cluster clusterid.ID, s *v1.Service, class string, existing *clusterv1.LoadBalancer, from []discoveryv1.EndpointSlice,
) Desired {
	before := deref(existing).Spec
	pods := podtargets.Resolve(s, followRenamedPorts(s, before.Ports, from))
	w := Desired{Request: *servicespec.New(s, class, "")}
	w.Pods = pods.Targets
	set := targettype.PodSet(&before)
	if !strings.Contains(set, string(cluster)) {
		set = "" // It holds the Pods of a previous cluster.
	}
	for i, p := range s.Spec.Ports {
		protocol := cmp.Or(p.Protocol, v1.ProtocolTCP)
		if pods.Ports[i] == 0 && len(pods.Targets) > 0 {
			w.Problems = append(w.Problems, servicespec.Problem{Port: p.Port, Protocol: protocol, Reason: feedback.ReasonTargetPortMismatch,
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
		set = hubname.For(types.NamespacedName{Namespace: fmt.Sprint(Key(s), pods.Ports), Name: hubname.PodSetPrefix(cluster, s.Name)})
	}
	w.Spec.Selector.MatchLabels = map[string]string{v1alpha1.LabelPods: set}
	w.Complete(s, existing)
	if pods.Mismatched {
		w.Problems = append(w.Problems, servicespec.Problem{Field: "spec.ports", Reason: feedback.ReasonTargetPortMismatch,
			Message: fmt.Sprintf("Pods use different target ports, and only Pods with ports %v get new connections; finish the rollout, or use NodePort targets", pods.Ports)})
	}
	return w
}

// KeepTargets copies the selector, health check and target ports of the existing LoadBalancer l into w,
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
	w.Spec.Selector, w.Spec.Ports = l.Spec.Selector, kept
	w.Spec.HealthCheck, w.Spec.FailOpen = l.Spec.HealthCheck, l.Spec.FailOpen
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
