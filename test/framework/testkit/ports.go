package testkit

import "fairlead.dev/fairlead/test/framework/loopback"

// DefaultKubeProxyPort is the standard port of kube-proxy's health endpoint.
const DefaultKubeProxyPort = 10256

// ports holds the ports of a control plane and its simulated nodes.
type ports struct {
	apiServer, etcd, etcdPeer   uint16
	kubeProxy                   uint16
	firstNodePort, lastNodePort uint16
}

// choosePorts returns Kubernetes' standard ports, except for those that other programs occupy.
func choosePorts(o Options) ports {
	p := ports{
		apiServer:     loopback.Port(6443),
		etcd:          loopback.Port(2379),
		etcdPeer:      loopback.Port(2380),
		kubeProxy:     DefaultKubeProxyPort,
		firstNodePort: 30000,
		lastNodePort:  32767,
	}
	if o.NodesHost == nil {
		p.kubeProxy = loopback.Port(p.kubeProxy)
		p.firstNodePort, p.lastNodePort = loopback.PortRange(p.firstNodePort, p.lastNodePort)
	}
	return p
}

// KubeProxyPort returns the port of the simulated nodes' health endpoint.
func (c *ControlPlane) KubeProxyPort() uint16 { return c.ports.kubeProxy }
