package simulation

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// missingFromCheckpoint reports whether a frontend exists only in the kernel, because the proxy
// exited before saving it to the checkpoint.
func (h *host) missingFromCheckpoint(f lb.FrontendID) bool {
	return (!h.up || !h.proxy.Applied().FromHub) && !h.disk.serves(f)
}

// protectFrontends records the frontends that h must keep serving through a hub restore or
// replacement: those that are desired, allocated and Programmed.
func (w *World) protectFrontends(h *host) {
	if !h.on || h.fenced || !h.hadCheckpoint && h.syncedHub != w.incarnation {
		return
	}
	for _, f := range h.plane.frontends() {
		l, _ := w.server.objects[loadBalancers][types.NamespacedName{Namespace: string(f.Tenant), Name: f.LoadBalancer}].(*clusterv1.LoadBalancer)
		if l != nil && programmed(l) && !h.missingFromCheckpoint(f) && w.wants(f) && w.server.isAllocated(f) && w.server.namespaceActive(l.Namespace) && !h.busyPorts[f.Port] {
			h.protected[conn{frontend: f}] = true
			w.result.Kept++
		}
	}
}

// wants reports whether a Service requests the frontend.
func (w *World) wants(f lb.FrontendID) bool {
	for _, a := range w.agents {
		spec, exists := a.services[f.LoadBalancer]
		if a.namespace == string(f.Tenant) && exists {
			return slices.ContainsFunc(spec.Ports, func(p clusterv1.Port) bool { return p.Port == int32(f.Port) }) &&
				(len(spec.Addresses) == 0 || slices.Contains(spec.Addresses, f.Address.String()))
		}
	}
	return false
}

// isAllocated reports whether the frontend's address and port are allocated to its LoadBalancer.
func (s *server) isAllocated(f lb.FrontendID) bool {
	a, _ := s.objects[addresses][types.NamespacedName{Name: ipam.AddressName(f.Address)}].(*v1alpha1.Address)
	return a != nil && a.Spec.Phase == v1alpha1.AddressAllocated && slices.ContainsFunc(a.Spec.Holders, func(h v1alpha1.Holder) bool {
		return h.Namespace == string(f.Tenant) && h.Name == f.LoadBalancer && slices.Contains(h.Ports, fmt.Sprintf("TCP/%d", f.Port))
	})
}

// unprotect allows hosts to drop the frontends of a Service that was changed or deleted. An empty
// name matches all Services in the namespace.
func (w *World) unprotect(namespace, name string) {
	for _, h := range w.hosts {
		for c := range h.protected {
			if string(c.frontend.Tenant) == namespace && (c.frontend.LoadBalancer == name || name == "") {
				delete(h.protected, c)
			}
		}
	}
}

// checkProtected verifies that a hub restore or replacement has not made h drop a working frontend.
func (w *World) checkProtected(h *host) {
	for c := range h.protected {
		if !h.plane.has(c.frontend) {
			f := c.frontend
			w.failf("%s stopped serving %s/%s port %d of %s after a hub change", h.name, f.Tenant, f.LoadBalancer, f.Port, f.Address)
		}
	}
}

// unprotectRemoved allows h to drop frontends that were deleted before the hub was restored or
// replaced, because h may process those deletions late.
func (h *host) unprotectRemoved(before, next *report.State) {
	known := h.verifiedHub
	if before.Generation != next.Generation {
		known = h.previousHub
	}
	if known == h.w.incarnation {
		return
	}
	for c := range h.protected {
		if !h.plane.has(c.frontend) && h.w.past[known].isRemoved(c.frontend) {
			delete(h.protected, c)
		}
	}
}

// isRemoved reports whether the frontend is absent from this hub or is being removed.
func (s *server) isRemoved(f lb.FrontendID) bool {
	l, _ := s.objects[loadBalancers][types.NamespacedName{Namespace: string(f.Tenant), Name: f.LoadBalancer}].(*clusterv1.LoadBalancer)
	return l == nil || l.DeletionTimestamp != nil || !s.isAllocated(f) ||
		!slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return p.Port == int32(f.Port) })
}

// unprotectTerminating allows hosts to drop frontends in a terminating namespace, including one
// that was already terminating in a restored backup.
func (w *World) unprotectTerminating(old, now client.Object) {
	switch o := old.(type) {
	case *clusterv1.LoadBalancer:
		if !w.server.namespaceActive(o.Namespace) && (now == nil || now.GetDeletionTimestamp() != nil) {
			w.unprotect(o.Namespace, o.Name)
		}
	case *v1alpha1.Address:
		next, _ := now.(*v1alpha1.Address)
		for _, h := range o.Spec.Holders {
			released := next == nil || next.Spec.Phase != v1alpha1.AddressAllocated || !slices.ContainsFunc(next.Spec.Holders, func(n v1alpha1.Holder) bool { return n.Namespace == h.Namespace && n.Name == h.Name })
			if released && !w.server.namespaceActive(h.Namespace) {
				w.unprotect(h.Namespace, h.Name)
			}
		}
	}
}

// exemptNamespace excludes the open connections of a deleted namespace from the invariant checks.
// Proxies do not report these connections, even if the namespace is recreated while they are open.
func (w *World) exemptNamespace(namespace string) {
	for _, h := range w.hosts {
		for c := range h.plane.conns {
			if string(c.frontend.Tenant) == namespace {
				h.plane.exempt[c] = true
			}
		}
	}
}

// exemptInterruptedRecovery excludes connections from the invariant checks if their Address is
// missing because the hub was restored while h was recovering from a replacement. See "A replaced
// hub is itself restored" in docs/concepts/reliability.md.
func (w *World) exemptInterruptedRecovery(h *host) {
	if w.change == nil || !w.change.interrupted[h] || h.syncedHub == w.incarnation {
		return
	}
	for c := range h.plane.conns {
		if w.server.objects[addresses][types.NamespacedName{Name: ipam.AddressName(c.frontend.Address)}] == nil {
			h.plane.exempt[c] = true
		}
	}
}

// mayConflict reports whether proxy host h is allowed to serve a port of Address a for the wrong
// LoadBalancer, because h is still recovering from a hub restore. holder is the LoadBalancer that
// the port is now allocated to, or nil.
func (w *World) mayConflict(h *host, a string, holder *v1alpha1.Holder, port string) bool {
	if w.change == nil || h.syncedHub == w.incarnation {
		return false
	}
	if holder == nil || w.change.exempt[h] {
		return true
	}
	// The conflict is tolerated only if the backup had already allocated the port to holder.
	return slices.ContainsFunc(w.change.backupHolders[a], func(c v1alpha1.Holder) bool {
		return c.Namespace == holder.Namespace && c.Name == holder.Name && slices.Contains(c.Ports, port)
	})
}
