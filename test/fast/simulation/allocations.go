package simulation

import (
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/labels"
)

// allocations builds the allocation state from the Address objects in the API server.
func (w *World) allocations() *ipam.Allocations {
	allocations := ipam.New()
	allocations.SetPools(w.pools())
	for _, o := range w.server.list(addresses) {
		a := o.(*v1alpha1.Address)
		e := ipam.Entry{Name: a.Name, Address: netip.MustParseAddr(a.Spec.Address), Pool: a.Spec.Pool, ProxyPool: a.Spec.ProxyPool, Phase: ipam.Phase(a.Spec.Phase), Created: a.CreationTimestamp.Time}
		for _, h := range a.Spec.Holders {
			holder := ipam.Holder{Ref: ipam.Ref{Namespace: h.Namespace, Name: h.Name}}
			for _, s := range h.Ports {
				if p, err := ipam.ParsePort(s); err == nil {
					holder.Ports = append(holder.Ports, p)
				}
			}
			e.Holders = append(e.Holders, holder)
		}
		allocations.Set(e)
	}
	return allocations
}

func (w *World) pools() []ipam.Pool {
	return []ipam.Pool{{
		Name: poolName, Ranges: []ipam.Range{{First: addressAt(0), Last: addressAt(poolSize - 1)}}, Namespaces: labels.Everything(),
		SharingPolicy: ipam.SharingAny, MaxPerTenant: ipam.Unlimited, Requestable: true, Restoring: w.restoring,
	}}
}

func allocationRequest(l *clusterv1.LoadBalancer) ipam.Request {
	n := ipam.Request{
		Ref: ipam.Ref{Namespace: l.Namespace, Name: l.Name}, Created: l.CreationTimestamp.Time,
		Owner: ipam.Owner{Namespace: l.Namespace, Quota: ipam.NoQuota}, Ports: allocator.PortsOf(l.Spec.Ports),
		Pools: []string{poolName}, ProxyPool: proxyPool,
	}
	for _, s := range l.Spec.Addresses {
		n.Addresses = append(n.Addresses, netip.MustParseAddr(s))
	}
	return n
}

func addressAt(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
