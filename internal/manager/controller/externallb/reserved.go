package externallb

import (
	"context"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// discardPort replaces a reserved port that was a Service's last one, because a Service needs a port.
const discardPort = 9

// isHostPort reports whether Nodes commonly use a port number. If an external load balancer uses a Node's own
// address, reservePorts refuses these ports, so that a tenant cannot capture traffic such as SSH.
func isHostPort(number int32) bool {
	switch number {
	case 22, 2379, 2380, 6443, 7980, 7981, 9345: // SSH, etcd, the API server, the proxies and RKE2
		return true
	case 179, 4789, 6081, 8472, 51820, 51821: // BGP and the tunnels of network plugins
		return true
	}
	isComponent := number >= 10248 && number <= 10259
	isNodePort := number >= 30000 && number <= 32767
	return isComponent || isNodePort
}

// hasNodeAddress reports whether a public address of the Service, which may be nil, is a Node's. Some load
// balancer implementations, such as the ServiceLB of k3s, listen on the hub's Nodes. The Service must then
// not get the ports that the Nodes need.
func (c *clientChecker) hasNodeAddress(ctx context.Context, service *corev1.Service) (bool, error) {
	for _, public := range publicAddresses(service) {
		ip, err := netip.ParseAddr(public.IP)
		if err != nil {
			continue
		}
		networks, err := c.untrustedNetworks(ctx)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(networks, func(n untrustedNetwork) bool { return n.hosts == nodeHosts && n.prefix.Contains(ip) }) {
			return true, nil
		}
	}
	return false, nil
}

// reservePorts moves the ports that the hub's Nodes need from d.wanted to d.reserved: the Service's health
// check port and, if the load balancer uses a Node's address, ports such as SSH. They must stay out of the
// Service, which may be nil. It is not enough that proxies refuse them, because kube-proxy and the ServiceLB
// of k3s also capture a Service's ports.
func (d *demand) reservePorts(service *corev1.Service, hasNodeAddress bool) {
	d.onNodes = hasNodeAddress || recordOf(service).OnNodes
	d.reserved = sets.New[ipam.Port]()
	for port := range d.held {
		isHealthCheck := service != nil && port.Protocol == "TCP" && port.Number == service.Spec.HealthCheckNodePort
		if isHealthCheck || d.onNodes && isHostPort(port.Number) {
			d.reserved.Insert(port)
			delete(d.wanted, port)
		}
	}
}

// withoutReserved removes the ports that the hub's Nodes need, such as SSH, from the record of an external
// load balancer's Service. The Service can have got them before it turned out to use a Node's address. If no
// port remains, discardPort takes their place, because a Service needs one.
func (d *demand) withoutReserved(record serviceRecord) serviceRecord {
	if !d.reserved.HasAny(record.ports()...) {
		return record
	}
	record.Accepted = slices.DeleteFunc(slices.Clone(record.Accepted), d.reserved.Has)
	record.Trial = nil
	if len(record.Accepted) == 0 {
		record.Accepted = []ipam.Port{{Protocol: "TCP", Number: discardPort}}
	}
	return record
}
