package externallb

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// demand is what the Addresses of one internal IP address need from its Service.
type demand struct {
	address netip.Addr
	pool    *v1alpha1.AddressPool
	// owner identifies the allocation. Only Pool, AddressUID and Holders are set.
	owner serviceRecord
	// allocated lists the Addresses in the phase Allocated.
	allocated []*v1alpha1.Address
	// wanted maps the ports to forward to their holders' namespaces. held has all ports of the Addresses,
	// including those that are being released or cannot be served.
	wanted map[ipam.Port]string
	held   sets.Set[ipam.Port]
	// reserved has the held ports that would capture a Node's own traffic.
	reserved sets.Set[ipam.Port]
	onNodes  bool
	// layer4 has the ports that cannot be served because the load balancer sends the PROXY protocol, which
	// only HTTP and HTTPS ports accept.
	layer4        sets.Set[ipam.Port]
	proxyProtocol *v1alpha1.ExternalProxyProtocol
	published     map[ipam.Port]v1alpha1.ExternalPort
	// mayRemovePorts is true if no proxy still uses the node port of a port that is not held. The API
	// server can give a removed node port to another tenant at once.
	mayRemovePorts bool
}

// demandOf returns which ports the external load balancer in front of one internal IP address must forward,
// and whether unused ports can safely be removed from its Service. It combines all Addresses of that IP
// address. A pool that allocates single ports has one Address for each port, and other pools have one for the
// whole IP address.
func (r *Reconciler) demandOf(address netip.Addr, pool *v1alpha1.AddressPool, addresses []allocator.Address) *demand {
	d := &demand{
		address:        address,
		pool:           pool,
		owner:          serviceRecord{Pool: pool.Name},
		wanted:         map[ipam.Port]string{},
		held:           sets.New[ipam.Port](),
		published:      map[ipam.Port]v1alpha1.ExternalPort{},
		mayRemovePorts: r.isVerified(pool),
	}
	for _, a := range addresses {
		d.add(a.Object)
		// The Address of a single port exists until the proxies have confirmed its release.
		if pool.Spec.Granularity != v1alpha1.GranularityPort {
			d.mayRemovePorts = d.mayRemovePorts && r.Allocator.Applied(a.Object.Spec.ProxyPool, a.Version)
			d.owner.AddressUID = a.Object.UID
			for _, h := range a.Object.Spec.Holders {
				d.owner.Holders = append(d.owner.Holders, h.Namespace+"/"+h.Name)
			}
		}
	}
	for port := range d.published {
		d.mayRemovePorts = d.mayRemovePorts && d.held.Has(port)
	}
	return d
}

// add adds the ports of an Address to d, with the state that an earlier reconcile published for them.
func (d *demand) add(a *v1alpha1.Address) {
	isAllocated := a.Spec.Phase == v1alpha1.AddressAllocated
	if isAllocated {
		d.allocated = append(d.allocated, a)
	}
	for port, namespace := range heldPorts(a) {
		d.held.Insert(port)
		if isAllocated {
			d.wanted[port] = namespace
		}
	}
	if a.Spec.External != nil {
		for _, p := range a.Spec.External.Ports {
			d.published[ipam.Port{Protocol: string(p.Protocol), Number: p.Port}] = p
		}
	}
}

// heldPorts maps the ports of an Address to their holders' namespaces.
func heldPorts(a *v1alpha1.Address) map[ipam.Port]string {
	ports := map[ipam.Port]string{}
	for _, h := range a.Spec.Holders {
		for _, text := range h.Ports {
			if port, err := ipam.ParsePort(text); err == nil {
				ports[port] = h.Namespace
			}
		}
	}
	return ports
}

// currentRecord returns which of a Service's ports the external load balancer has accepted, and which are on
// trial: added, but not yet accepted or refused. It reads the record in the Service's annotation, and
// corrects it for edits by others. If the annotation is lost, the ports that the Addresses list with a node
// port count as accepted. Accepted ports that the Service no longer has are dropped, and so is a trial with
// such a port. service may be nil.
func (d *demand) currentRecord(service *corev1.Service) serviceRecord {
	record := recordOf(service)
	if record.Pool == "" {
		for port, state := range d.published {
			if state.NodePort != 0 {
				record.Accepted = append(record.Accepted, port)
			}
		}
	}
	record.Pool, record.AddressUID, record.Holders = d.owner.Pool, d.owner.AddressUID, d.owner.Holders
	record.OnNodes = d.onNodes

	existing := servicePorts(service)
	isMissing := func(port ipam.Port) bool { return existing[port].NodePort == 0 }
	record.Accepted = slices.DeleteFunc(ipam.SortPorts(record.Accepted), isMissing)
	if record.Trial != nil && slices.ContainsFunc(record.Trial.Ports, isMissing) {
		record.Trial = nil
	}
	return record
}

// chooseProxyProtocol decides whether the Service uses the PROXY protocol, and sets d.proxyProtocol and
// d.layer4. A new Service, for which service is nil, uses it if the pool asks for it, the address is not
// allocated by port, and all ports are HTTP or HTTPS. An existing Service keeps its setting. If it uses the
// protocol, ports of other modes are removed from d.wanted.
func (r *Reconciler) chooseProxyProtocol(ctx context.Context, d *demand, service *corev1.Service) error {
	header := d.pool.Spec.ExternalLoadBalancer.ProxyProtocol
	if service != nil {
		header = keptProxyProtocol(d.pool.Spec.ExternalLoadBalancer, service)
	}
	if header == nil || d.pool.Spec.Granularity == v1alpha1.GranularityPort {
		return nil
	}

	layer4 := sets.New[ipam.Port]()
	isHTTP := func(p clusterv1.Port) bool { return p.Mode == clusterv1.ModeHTTP || p.Mode == clusterv1.ModeHTTPS }
	for _, h := range d.allocated[0].Spec.Holders {
		l := &clusterv1.LoadBalancer{}
		err := r.Client.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: h.Name}, l)
		if client.IgnoreNotFound(err) != nil || err != nil && service == nil {
			return fmt.Errorf("reading LoadBalancer %s/%s: %w", h.Namespace, h.Name, err)
		}
		layer4.Insert(allocator.PortsOf(slices.DeleteFunc(translate.Ports(l), isHTTP))...)
	}
	if service == nil && len(layer4) > 0 {
		return nil
	}

	d.proxyProtocol = header
	d.layer4 = layer4
	for port := range layer4 {
		delete(d.wanted, port)
	}
	return nil
}
