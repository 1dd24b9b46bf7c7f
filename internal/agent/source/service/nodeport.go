package service

import (
	"context"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// PodStateOf returns the state of the Pods in the EndpointSlices of a Service.
func PodStateOf(from []discoveryv1.EndpointSlice) syncer.PodState {
	switch {
	case slices.ContainsFunc(from, hasServingEndpoint):
		return syncer.PodsReady
	case len(from) > 0:
		return syncer.PodsMissing
	}
	return syncer.PodsUnknown
}

// NewNodePort describes a node port of s that forwards to the given endpoints.
func NewNodePort(s *v1.Service, port v1.ServicePort, from []discoveryv1.EndpointSlice) *syncer.NodePort {
	p := &syncer.NodePort{Service: s, Port: port, Pods: PodStateOf(from)}
	if !isLocal(s) {
		return p
	}

	p.Nodes = sets.New[string]()
	for _, slice := range from {
		for _, e := range slice.Endpoints {
			if ptr.Deref(e.Conditions.Ready, true) {
				p.Nodes.Insert(deref(e.NodeName))
			}
		}
	}
	return p
}

// probedPort returns the port that stands for all ports of s, which kube-proxy opens together.
func probedPort(s *v1.Service) (v1.ServicePort, bool) {
	for _, protocol := range []v1.Protocol{v1.ProtocolTCP, v1.ProtocolUDP} {
		for _, port := range s.Spec.Ports {
			if port.Protocol == protocol && port.NodePort != 0 {
				return port, true
			}
		}
	}
	return v1.ServicePort{}, false
}

// checkNodePort keeps the condition of s from becoming true before its node ports are open. It also
// returns when to check again.
func (r *adapter) checkNodePort(
	ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, v Outcome,
) (Outcome, time.Duration, error) {
	port, found := probedPort(s)
	usesNodePorts := l != nil && (found || usesDiscardPorts(l)) && PodSet(&l.Spec) == "" && !r.filter.Fronts(s)
	if r.NodePorts == nil || !usesNodePorts || shownCondition(s).Status == metav1.ConditionTrue {
		return v, 0, nil
	}
	from, err := r.endpointSlices(ctx, s)
	if err != nil {
		return v, 0, err
	}

	// The probe starts while the hub is still working, which often saves a status write.
	nodePort := NewNodePort(s, port, from)
	var wait time.Duration
	if found {
		wait = r.NodePortWait(nodePort)
	}
	switch {
	case v.Status != metav1.ConditionTrue:
		return v, 0, nil
	case nodePort.Pods == syncer.PodsMissing:
		return Outcome{}, 0, nil // checkPods reports this if it lasts.
	case wait > 0:
		return Outcome{}, wait, nil
	}
	return v, 0, nil
}
