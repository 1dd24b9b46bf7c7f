package simulation

import (
	"context"
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/controller/targetgroup"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// opened is called when a watch resumes. The manager must then check for a hub restore before its
// next write.
func (m *manager) opened(kind) { m.guard.RecordListOrWatch() }

func (m *manager) lost(kind) {}

// onList replaces the cached objects of a resource and queues the resulting events.
func (m *manager) onList(k kind, all []client.Object, version string) {
	m.opened(k)
	if k == reports {
		list := make([]any, 0, len(all))
		for _, o := range all {
			list = append(list, o)
		}
		m.queueHandler(k, func() { _ = m.tracker.Reports().Replace(list, version) })
		return
	}
	first := !m.started && len(m.cache[k]) == 0
	gone := map[types.NamespacedName]client.Object{}
	for key, o := range m.cache[k] {
		gone[key] = o
	}
	for _, o := range all {
		old := gone[keyOf(o)]
		delete(gone, keyOf(o))
		if old != nil && old.GetUID() != o.GetUID() {
			m.forget(k, old)
			old = nil
		}
		m.set(k, o, first)
	}
	for _, o := range all {
		delete(gone, keyOf(o))
	}
	for _, key := range sortedKeys(gone) {
		m.forget(k, gone[key])
	}
}

func (m *manager) onEvent(k kind, e event) {
	switch {
	case k == reports && e.gone:
		m.queueHandler(k, func() { _ = m.tracker.Reports().Delete(e.object) })
	case k == reports:
		m.queueHandler(k, func() { _ = m.tracker.Reports().Update(e.object) })
	case e.gone:
		m.forget(k, e.object)
	default:
		m.set(k, e.object, false)
	}
}

func (m *manager) onBookmark(k kind, version string) {
	if k == reports {
		m.queueHandler(k, func() { _ = m.tracker.Reports().Bookmark(version) })
	}
}

// queueHandler queues an event handler call. Calls for one resource run in order.
func (m *manager) queueHandler(k kind, f func()) { m.handlers[k] = append(m.handlers[k], f) }

// handle runs up to n queued handler calls for a resource, and reports whether there were any.
func (m *manager) handle(k kind, n int) bool {
	if len(m.handlers[k]) == 0 {
		return false
	}
	for ; n > 0 && len(m.handlers[k]) > 0; n-- {
		f := m.handlers[k][0]
		m.handlers[k] = m.handlers[k][1:]
		f()
	}
	return true
}

func (m *manager) set(k kind, o client.Object, first bool) {
	key := keyOf(o)
	before := m.cache[k][key]
	m.cache[k][key] = o
	m.queueHandler(k, func() {
		if before != nil && before.GetUID() == o.GetUID() && k != leases && k != proxies && !m.w.hasBug(OldCaches) {
			m.guard.ObserveUpdate(before, o)
		}
		m.enqueueTargetSync(k, before, o)
		switch o := o.(type) {
		case *clusterv1.LoadBalancer:
			m.versions.Of(o)
			m.lbQueue.Add(reconcile.Request{NamespacedName: key})
		case *v1alpha1.TargetGroup, *v1alpha1.LoadBalancerClass:
			m.versions.Of(o)
			if k == targetGroups {
				m.tgQueue.AddAfter(reconcile.Request{NamespacedName: key}, targetgroup.StatusDelay)
			}
			if first {
				return
			}
			for _, l := range sortedKeys(m.cache[loadBalancers]) {
				if l.Namespace == key.Namespace || key.Namespace == "" {
					m.lbQueue.Add(reconcile.Request{NamespacedName: l})
				}
			}
		case *v1alpha1.Tenant:
			m.epochQueue.Add(reconcile.Request{NamespacedName: key})
			if o.Status.HubEpoch > 0 {
				for _, name := range m.epochs.OutdatedTenants(context.Background()) {
					m.epochQueue.Add(reconcile.Request{NamespacedName: types.NamespacedName{Name: name}})
				}
			}
		case *v1alpha1.Address:
			m.allocator.Observe(o)
			m.adoption.Enqueue()
			m.addressQueue.Add(reconcile.Request{NamespacedName: key})
		case *v1alpha1.Proxy:
			m.tracker.SetProxy(m.withBugs(o))
			m.proxyView.known[o.Name] = true
			m.proxyView.frozen[o.Name] = o.Spec.Fenced == nil && hubChanged(o) && o.Status.AppliedResourceVersions[proxystate.Addresses] == ""
			m.proxyView.serving[o.Name] = o.Status.Phase == v1alpha1.ProxyServing
		case *coordinationv1.Lease:
			switch {
			case o.Name == electionLease:
				return
			case o.Namespace != v1alpha1.SystemNamespace: // This is an agent's Lease.
				m.epochQueue.Add(reconcile.Request{NamespacedName: types.NamespacedName{Name: o.Namespace}})
				return
			}
			m.proxyView.leases[o.Name] = versionOf(o)
			if first {
				m.tracker.AddInitialLease(o)
			} else {
				m.tracker.SetLease(o)
			}
		}
	})
}

// withBugs returns p as altered by the injected bug, if any.
func (m *manager) withBugs(p *v1alpha1.Proxy) *v1alpha1.Proxy {
	if m.w.hasBug(ReportsNotAwaited) {
		p = p.DeepCopy()
		p.Status.ReportResourceVersion = ""
	}
	if m.w.hasBug(FrozenIgnored) {
		p = p.DeepCopy()
		p.Status.Conditions = nil
	}
	return p
}

func (m *manager) forget(k kind, o client.Object) {
	if m.cache[k][keyOf(o)] != nil {
		delete(m.cache[k], keyOf(o))
	}
	key := keyOf(o)
	m.queueHandler(k, func() {
		m.enqueueTargetSync(k, nil, o)
		switch o := o.(type) {
		case *clusterv1.LoadBalancer:
			m.versions.Forget(o)
			m.lbQueue.Add(reconcile.Request{NamespacedName: key})
		case *v1alpha1.TargetGroup:
			m.groups.Forget(o)
		case *v1alpha1.LoadBalancerClass:
			m.versions.Forget(o)
		case *v1alpha1.Address:
			m.allocator.Forget(o)
			m.adoption.Enqueue()
			m.addrs.Forget(o)
			m.addressQueue.Add(reconcile.Request{NamespacedName: key})
		case *v1alpha1.Proxy:
			m.tracker.DeleteProxy(o)
			delete(m.proxyView.frozen, o.Name)
		case *coordinationv1.Lease:
			m.tracker.DeleteLease(o.Name)
		}
	})
}
