package service

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/hubname"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

const obstacleTunnel = "the cluster is behind a tunnel; use the PROXY protocol, or an Ingress with X-Forwarded-For"

// useTunnel removes the ports that a tunnel cannot carry, and records the target ports of the others. It
// resolves them again, because the hub's LoadBalancer has influenced those in w.Spec.
func (w *Desired) useTunnel(s *v1.Service, from []discoveryv1.EndpointSlice) {
	numbers := podtargets.Resolve(s, from).Ports
	for i, p := range s.Spec.Ports {
		protocol := cmp.Or(p.Protocol, v1.ProtocolTCP)
		same := func(port clusterv1.Port) bool {
			return port.Port == p.Port && port.Protocol == clusterv1.Protocol(protocol)
		}
		switch {
		case protocol == v1.ProtocolSCTP:
			w.Spec.Ports = slices.DeleteFunc(w.Spec.Ports, same)
			w.Problems = append(w.Problems, Problem{Port: p.Port, Protocol: protocol, Reason: clusterv1.ReasonNotSupported,
				Message: "the cluster's tunnel carries only TCP and UDP; remove the port, or join the cluster without a tunnel"})
		case slices.ContainsFunc(w.Spec.Ports, same):
			w.tunneledPorts = append(w.tunneledPorts, syncer.TargetPort{Protocol: protocol, Number: numbers[i]})
		}
	}
}

// targetSet returns the Pod targets of s.
func (w *Desired) targetSet(s *v1.Service) syncer.TargetSet {
	set := syncer.TargetSet{
		Origin:    hubname.ServiceOrigin(Key(s)),
		Name:      podtargets.SetOf(&w.Spec),
		Exclusive: true,
		Namespace: s.Namespace,
		Targets:   w.Pods,
		Ports:     w.tunneledPorts,
	}
	if w.Spec.DrainTimeout != nil {
		set.DrainTimeout = cmp.Or(w.Spec.DrainTimeout.Duration, maxTimeout)
	}
	return set
}
