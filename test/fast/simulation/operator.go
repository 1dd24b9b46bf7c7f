package simulation

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// fence simulates an operator who declares a host permanently gone.
func (w *World) fence(h *host) {
	o := w.server.objects[proxies][types.NamespacedName{Name: h.name}]
	if o == nil {
		h.fenced = true // There is no Proxy object to update.
		return
	}
	px := o.(*v1alpha1.Proxy).DeepCopy()
	px.Spec.Fenced = &v1alpha1.Fence{By: "operator", Reason: "the machine is gone"}
	w.must(w.server.update(px))
	h.fenced = true
	w.trace("%s is fenced", h.name)
}

// runOperator simulates an administrator after a hub restore. It clears the AddressPool's
// spec.restoring, marks dead proxies as out of service (spec.fenced), removes that mark from
// running proxies that serve nothing, and releases the addresses of deleted Services.
func (w *World) runOperator() {
	if w.restoring && w.pendingResync() == "" {
		w.restoring = false
		w.notifyPoolChange()
	}
	w.resolveClaimConflict()
	for _, h := range w.hosts {
		if px := w.proxyOf(h); h.fenced && px != nil && px.Spec.Fenced == nil && (w.faultsOff || w.n(3) == 0) {
			w.fence(h)
		}
		if px := w.proxyOf(h); px != nil && px.Spec.Fenced != nil && !h.fenced && !w.frozen() && h.up && h.plane.idle() && (w.faultsOff || w.n(3) == 0) {
			px = px.DeepCopy()
			px.Spec.Fenced = nil
			w.must(w.server.update(px))
			h.start()
			w.trace("%s is no longer fenced, and starts as %s", h.name, h.instanceID)
		}
	}
	if !w.faultsOff || w.restoring {
		return
	}
	for _, o := range w.server.list(addresses) {
		a := o.(*v1alpha1.Address)
		if until, held := a.Annotations[v1alpha1.AnnotationRetainUntil]; held && !w.holdersWanted(a) {
			at, err := time.Parse(time.RFC3339, until)
			if err == nil && at.After(time.Now()) {
				a = a.DeepCopy()
				a.Annotations[v1alpha1.AnnotationRetainUntil] = time.Now().UTC().Add(-time.Second).Format(time.RFC3339)
				w.must(w.server.update(a))
				w.trace("operator ends the retention of %s", a.Name)
			}
		}
	}
}

// frozen reports whether any proxy still serves its configuration from before a hub restore or
// replacement.
func (w *World) frozen() bool {
	return slices.ContainsFunc(w.hosts[:], func(h *host) bool {
		px := w.proxyOf(h)
		return h.up && !h.fenced && (px == nil || px.Spec.Fenced == nil) && h.proxy.Inbox.Frozen() != nil
	})
}

// resolveClaimConflict acts when proxies disagree about who owns an address after a hub restore. It
// stops the proxies that use the restored hub's configuration, so that the owner from before the
// restore keeps the address.
func (w *World) resolveClaimConflict() {
	if !w.faultsOff || !slices.ContainsFunc(w.mgrs[:], func(m *manager) bool { return m.leads && m.allocator.HasConflicts() }) {
		return
	}
	for _, h := range w.hosts {
		if px := w.proxyOf(h); px != nil && h.up && px.Spec.Fenced == nil && h.syncedHub == w.incarnation {
			px = px.DeepCopy()
			px.Spec.Fenced = &v1alpha1.Fence{By: "operator", Reason: "conflicts with frozen proxies"}
			w.must(w.server.update(px))
			w.trace("%s is fenced because it conflicts with frozen proxies", h.name)
		}
	}
}

// holdersWanted reports whether a is allocated to a missing LoadBalancer whose Service still
// exists.
func (w *World) holdersWanted(a *v1alpha1.Address) bool {
	return slices.ContainsFunc(a.Spec.Holders, func(h v1alpha1.Holder) bool {
		return slices.ContainsFunc(w.agents, func(g *agent) bool {
			_, wanted := g.services[h.Name]
			return wanted && w.server.objects[loadBalancers][types.NamespacedName{Namespace: h.Namespace, Name: h.Name}] == nil && g.namespace == h.Namespace
		})
	})
}

// pendingResync describes a proxy that is still recovering from a hub restore or replacement, or
// returns "".
func (w *World) pendingResync() string {
	for _, h := range w.hosts {
		if h.fenced || !h.started {
			continue
		}
		px := w.proxyOf(h)
		switch {
		case !h.up:
			return h.name + " is down"
		case h.syncedHub != w.incarnation:
			return h.name + " has not resynced with the hub"
		case px == nil || px.Status.InstanceID != h.instanceID || px.Status.Phase != v1alpha1.ProxyServing || hubChanged(px):
			return h.name + " has not reported its resync"
		}
	}
	return ""
}

// createInitialObjects creates the objects that an operator sets up in a new hub.
func (w *World) createInitialObjects() {
	w.must(w.server.create(&v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: className},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: proxyPool}, AddressPools: []string{poolName}},
	}))
	for _, ns := range namespaces {
		w.must(w.server.create(newNamespace(ns)))
	}
	w.must(w.server.create(&v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: tenantName}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}},
	}))
	w.ensureCluster()
}

// maybeDeleteNamespace deletes a namespace and its Services with probability 1/3.
func (w *World) maybeDeleteNamespace(namespace string) {
	if !w.server.namespaceActive(namespace) || w.n(3) > 0 {
		return
	}
	for _, a := range w.agents {
		if a.namespace == namespace {
			w.unprotect(namespace, "")
			clear(a.services)
			clear(a.lastAddress)
		}
	}
	w.trace("namespace %s is deleted", namespace)
	_ = w.server.remove(namespaceKind, types.NamespacedName{Name: namespace}, nil)
}
