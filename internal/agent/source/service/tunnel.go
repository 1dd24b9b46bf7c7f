package service

import (
	"cmp"
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

const obstacleTunnel = "the cluster is behind a tunnel; use the PROXY protocol, or an Ingress with X-Forwarded-For"

// setTunneledPorts records the Pod ports that a tunnel must carry. It does so even if tunneled is false, because the
// tunnel can come into use during the reconcile. It resolves the ports from the EndpointSlices again, because those
// in w.Spec may come from the hub. If tunneled is true, it also removes and reports the SCTP ports, which a tunnel
// cannot carry.
func (w *Desired) setTunneledPorts(s *v1.Service, from []discoveryv1.EndpointSlice, tunneled bool) {
	numbers := podtargets.Resolve(s, from).Ports
	for i, p := range s.Spec.Ports {
		protocol := cmp.Or(p.Protocol, v1.ProtocolTCP)
		same := func(port clusterv1.Port) bool {
			return port.Port == p.Port && port.Protocol == clusterv1.Protocol(protocol)
		}
		switch {
		case tunneled && protocol == v1.ProtocolSCTP:
			w.Spec.Ports = slices.DeleteFunc(w.Spec.Ports, same)
			w.Problems = append(w.Problems, servicespec.Problem{Port: p.Port, Protocol: protocol, Reason: clusterv1.ReasonNotSupported,
				Message: "the cluster's tunnel carries only TCP and UDP; remove the port, or join the cluster without a tunnel"})
		case slices.ContainsFunc(w.Spec.Ports, same):
			w.tunneledPorts = append(w.tunneledPorts, syncer.TargetPort{Protocol: protocol, Number: numbers[i]})
		}
	}
}

// reportTunnelProblem records a problem from podtargets.Groups, or nothing if it is nil. Without any targets
// in the hub, it is the Service's main problem.
func (w *Desired) reportTunnelProblem(problem *diagnostic.Problem, have map[int]*v1alpha1.TargetGroup) {
	if problem == nil {
		return
	}
	w.Problems = append(w.Problems, servicespec.Problem{
		Reason:   problem.Reason,
		Message:  "Endpoints of the Service get no traffic because " + problem.Message,
		Fatal:    !slices.ContainsFunc(slices.Collect(maps.Values(have)), (*v1alpha1.TargetGroup).HasServingTarget),
		External: true,
	})
}

// targetSet returns the Pod targets of s.
func (w *Desired) targetSet(s *v1.Service) syncer.TargetSet {
	set := syncer.TargetSet{
		Origin:    hubname.ServiceOrigin(Key(s)),
		Name:      targettype.PodSet(&w.Spec),
		Exclusive: true,
		Namespace: s.Namespace,
		Targets:   w.Pods,
		Ports:     w.tunneledPorts,
	}
	if w.Spec.DrainTimeout != nil {
		set.DrainTimeout = cmp.Or(w.Spec.DrainTimeout.Duration, servicespec.MaxTimeout)
	}
	return set
}
