package externallb

import (
	"context"
	"net/netip"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const serviceWorkers = 4

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	r.watchProxies()
	return m.AddController("externallb", r, serviceWorkers,
		m.Kind(&corev1.Service{}, requestsForService),
		m.Kind(&v1alpha1.AddressPool{}, r.requestsForPool, setup.ContentChanged),
		m.Kind(&clusterv1.LoadBalancer{}, r.requestsForHolder, setup.ContentChanged, setup.AfterInitialList),
		m.Barrier(r.queue, func(context.Context) error {
			r.enqueueAll()
			return nil
		}),
	)
}

func (r *Reconciler) enqueueAll() {
	for _, name := range r.Allocator.Names() {
		if a, ok := r.Allocator.Get(name); ok {
			r.AddressChanged(a.Object)
		}
	}
}

// watchProxies reconciles all Services when a proxy pool gains its first usable proxy or loses its last.
func (r *Reconciler) watchProxies() {
	causes := map[string][2]string{}
	r.Tracker.Subscribe(func(change proxytracker.Change) {
		for pool := range change.Pools {
			proxies := r.Tracker.Pool(pool)
			byFamily := [2]string{proxystate.WhyNoEndpoint(proxies, false), proxystate.WhyNoEndpoint(proxies, true)}
			if previous, known := causes[pool]; !known || previous != byFamily {
				causes[pool] = byFamily
				r.enqueueAll()
			}
		}
	})
}

// AddressChanged must be called after the allocator has observed a change or the deletion of an Address.
func (r *Reconciler) AddressChanged(a *v1alpha1.Address) {
	if address, err := netip.ParseAddr(a.Spec.Address); err == nil && a.Spec.External != nil {
		r.queue.Add("", ipam.AddressName(address))
	}
}

func requestsForService(_ context.Context, service client.Object) []reconcile.Request {
	if name := service.GetLabels()[v1alpha1.LabelExternalLoadBalancer]; name != "" {
		return []reconcile.Request{setup.Request("", name)}
	}
	return nil
}

// requestsForPool maps a changed AddressPool to a request for each of its addresses that has an external load
// balancer, so that their Services follow the pool's settings.
func (r *Reconciler) requestsForPool(_ context.Context, pool client.Object) (requests []reconcile.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for address, s := range r.summaries {
		if s.pool == pool.GetName() {
			requests = append(requests, setup.Request("", ipam.AddressName(address)))
		}
	}
	return requests
}

// requestsForHolder maps a LoadBalancer to the Services of its whole addresses. The mode of a port decides
// whether it works with the PROXY protocol, and a change of the mode does not change the Address.
func (r *Reconciler) requestsForHolder(_ context.Context, l client.Object) (requests []reconcile.Request) {
	for _, e := range r.Allocator.HeldBy(ipam.Ref{Namespace: l.GetNamespace(), Name: l.GetName()}) {
		if e.External != nil && !e.ByPort() {
			requests = append(requests, setup.Request("", ipam.AddressName(e.Address)))
		}
	}
	return requests
}
