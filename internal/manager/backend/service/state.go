package service

import (
	"fmt"
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/backend"
	corev1 "k8s.io/api/core/v1"
)

// maxAddresses is the maximum number of Service addresses that are copied to a LoadBalancer's
// status.
const maxAddresses = 8

// stateOf returns the addresses and port errors of the hub's Service that implements a LoadBalancer, for that
// LoadBalancer's status.
func stateOf(s *corev1.Service) backend.ResourceState {
	var out backend.ResourceState
	if s.Spec.Type == corev1.ServiceTypeClusterIP {
		for _, a := range s.Spec.ClusterIPs {
			addAddress(&out, a, "")
		}
		return out
	}
	for _, i := range s.Status.LoadBalancer.Ingress {
		addAddress(&out, i.IP, i.Hostname)
		for _, p := range i.Ports {
			number, protocol := p.Port, clusterv1.Protocol(p.Protocol)
			if _, known := out.Port(number, protocol); p.Error != nil && *p.Error != "" && !known {
				out.Ports = append(out.Ports, clusterv1.PortStatus{
					Port: number, Protocol: protocol, Error: *p.Error,
					Message: fmt.Sprintf("the hub's load balancer controller reports %s; ask the hub administrator to check the events of Service %s/%s in the hub", *p.Error, s.Namespace, s.Name),
				})
			}
		}
	}
	return out
}

// addAddress appends the IP address, or the host name if there is no valid IP. The ingress ipMode
// is not copied, because it only applies to the hub's own Nodes.
func addAddress(s *backend.ResourceState, ip, name string) {
	if len(s.Addresses) == maxAddresses {
		return
	}
	if _, err := netip.ParseAddr(ip); err == nil {
		s.Addresses = append(s.Addresses, backend.AddressOf(ip))
	} else if name != "" {
		s.Addresses = append(s.Addresses, clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeHostname, Value: name})
	}
}
