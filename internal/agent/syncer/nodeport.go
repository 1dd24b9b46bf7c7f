package syncer

import (
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// PodState says whether a Service has Pods to forward to.
type PodState int

const (
	// PodsUnknown means that Kubernetes has not written the Service's first EndpointSlice yet.
	PodsUnknown PodState = iota
	PodsMissing
	PodsReady
)

// NodePort is a node port that proxies are about to use.
type NodePort struct {
	Service *v1.Service
	Port    v1.ServicePort
	Pods    PodState
	// Nodes names the Nodes that open the port. It is nil if all do.
	Nodes sets.Set[string]
	// MustOpen is true if the wait for the port has no timeout.
	MustOpen bool
}

// NodePorts finds out when kube-proxy has opened node ports. It is safe for concurrent use.
type NodePorts interface {
	// Wait returns when to ask again, or 0 if the port is open or has been awaited long enough. It
	// does not block. A call can start a probe, so do not ask about ports that are already in use.
	Wait(NodePort) time.Duration
}

// NodePortWait returns how long to wait before checking again whether kube-proxy has opened a node port. It
// returns 0 if there is no need to wait, or if e.NodePorts or port is nil.
func (e *Env) NodePortWait(port *NodePort) time.Duration {
	if e.NodePorts == nil || port == nil {
		return 0
	}
	return e.NodePorts.Wait(*port)
}

// KubeProxyWait is like NodePortWait, but returns 0 if the Service has no Pods to forward to. Ingresses and
// Gateways use it, so that such a backend does not delay their other changes.
func (e *Env) KubeProxyWait(port *NodePort) time.Duration {
	wait := e.NodePortWait(port) // Without Pods, this discards the result of an earlier probe.
	if port != nil && port.Pods == PodsMissing {
		return 0
	}
	return wait
}
