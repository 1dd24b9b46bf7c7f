package service

import (
	"context"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// probedPort returns the port whose node port the agent tests before it reports s as programmed. One is enough,
// because kube-proxy opens all ports of a Service together. It prefers TCP.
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

// checkNodePort keeps the Programmed condition of s from becoming true before kube-proxy has opened its node
// ports, because clients could otherwise connect too early. It returns the outcome to report instead of v,
// where the zero value leaves the condition unchanged, and when to check again.
func (r *adapter) checkNodePort(
	ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, v Outcome,
) (Outcome, time.Duration, error) {
	port, found := probedPort(s)
	usesNodePorts := l != nil && (found || usesDiscardPorts(l)) && targettype.PodSet(&l.Spec) == "" && !r.filter.Fronts(s)
	if r.NodePorts == nil || !usesNodePorts || serviceclaim.ShownCondition(s).Status == metav1.ConditionTrue {
		return v, 0, nil
	}
	from, err := podtargets.SlicesOf(ctx, r.Tenant, s)
	if err != nil {
		return v, 0, err
	}

	// The probe starts while the hub is still working, which often saves a status write.
	nodePort := podtargets.NewNodePort(s, port, from)
	var wait time.Duration
	if found {
		wait = r.NodePortWait(nodePort)
	}
	switch {
	case v.Status != metav1.ConditionTrue:
		return v, 0, nil
	case r.lacksPods(s, from):
		return Outcome{}, 0, nil // checkPods reports this if it lasts.
	case wait > 0:
		return Outcome{}, wait, nil
	}
	return v, 0, nil
}
