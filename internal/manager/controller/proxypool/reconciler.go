// Package proxypool summarizes the Proxies of a pool in the status of its ProxyPool. The API server
// validates the spec, and only the proxies can tell whether it fits their hosts and routers.
//
// Proxies read only the spec of a ProxyPool, and do not acknowledge it, so a status write has no
// effect on them.
//
// Start at setStatus.
package proxypool

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Reconciler writes the status of ProxyPools.
type Reconciler struct {
	client  client.Client
	tracker *proxytracker.Tracker
	queue   kube.Queue
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(c client.Client, tracker *proxytracker.Tracker) *Reconciler {
	r := &Reconciler{client: c, tracker: tracker}
	tracker.Subscribe(func(change proxytracker.Change) {
		for pool := range change.Pools {
			r.queue.Add("", pool)
		}
	})
	return r
}

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	// The watch includes the status, because a reconcile can compare with a cache that lacks the last write.
	return m.AddController("proxypool", r, 1, m.Kind(&v1alpha1.ProxyPool{}, nil), m.Barrier(&r.queue, nil))
}

// Reconcile writes one ProxyPool's status.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	pool := &v1alpha1.ProxyPool{}
	if err := r.client.Get(ctx, req.NamespacedName, pool); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	members, err := r.members(ctx, pool.Name)
	if err != nil {
		return reconcile.Result{}, err
	}

	next := pool.DeepCopy()
	setStatus(next, members)
	if _, err := kube.PatchStatusWithLock(ctx, r.client, pool, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("ProxyPool %s: %w", pool.Name, err)
	}
	return reconcile.Result{}, nil
}

// members returns the proxies of a pool that are in service, sorted by name.
func (r *Reconciler) members(ctx context.Context, pool string) ([]member, error) {
	var members []member
	for _, view := range r.tracker.Pool(pool) {
		if view.OutOfService {
			continue
		}
		// A deleted Proxy has an empty status until the tracker reports the deletion.
		proxy := &v1alpha1.Proxy{}
		err := r.client.Get(ctx, client.ObjectKey{Name: view.Name}, proxy, client.UnsafeDisableDeepCopy)
		if client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("reading Proxy %s: %w", view.Name, err)
		}
		members = append(members, member{name: view.Name, live: view.Live, status: &proxy.Status})
	}
	return members, nil
}
