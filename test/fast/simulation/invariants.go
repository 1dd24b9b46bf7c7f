package simulation

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// observe checks invariants synchronously on every write to the API server.
func (w *World) observe(k kind, old, now client.Object) {
	w.traceWrite(k, old, now)
	w.unprotectTerminating(old, now)
	switch k {
	case leases:
		if l, ok := now.(*coordinationv1.Lease); ok {
			if last, ok := w.renewed[l.Name]; !ok || time.Since(last) >= proxystate.LeaseTimeout {
				w.returned[l.Name] = versionOf(l)
			}
			w.renewed[l.Name] = time.Now()
			w.checkRenewal(l)
		}
	case loadBalancers:
		if now == nil {
			return
		}
		l := now.(*clusterv1.LoadBalancer)
		before, _ := old.(*clusterv1.LoadBalancer)
		if programmed(l) && (before == nil || before.UID != l.UID || !programmed(before)) {
			w.result.Programmed++
			if w.server.namespaceActive(l.Namespace) { // Proxies cannot create ProxyReports in a terminating namespace.
				w.checkProgrammed(l)
			}
		}
	case proxies:
		px, ok := now.(*v1alpha1.Proxy)
		if before, had := old.(*v1alpha1.Proxy); ok && (!had || !equality.Semantic.DeepEqual(before.Status, px.Status)) {
			w.checkStatus(px) // Check only when the status changed, because other updates are not made by the proxy.
		}
	case targetGroups:
		if g, ok := now.(*v1alpha1.TargetGroup); ok {
			before, _ := old.(*v1alpha1.TargetGroup)
			w.checkDrained(before, g)
			w.checkTargetChanges(before, g)
		}
	case machineKind:
		w.checkMachine(old, now)
	case namespaceKind:
		if now == nil {
			w.exemptNamespace(old.GetName())
		}
	case clusterKind:
		if now == nil || now.GetDeletionTimestamp() != nil {
			w.clusterDeletedAt = w.server.writes
		}
	case addresses:
		if now == nil {
			w.result.Freed++
			return // checkServed detects proxies that still serve the address.
		}
		w.checkHolders(now.(*v1alpha1.Address))
	}
}

func programmed(l *clusterv1.LoadBalancer) bool {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionProgrammed)
	return c != nil && c.Status == metav1.ConditionTrue && c.ObservedGeneration == l.Generation && l.DeletionTimestamp == nil
}

// checkProgrammed verifies that every live proxy serves a LoadBalancer that has just become
// Programmed.
func (w *World) checkProgrammed(l *clusterv1.LoadBalancer) {
	if len(l.Status.Addresses) == 0 {
		w.failf("%s is Programmed without an address", keyOf(l))
	}
	for _, h := range w.hosts {
		if !w.mustAcknowledge(h) {
			continue
		}
		if g := h.plane.served[keyOf(l)]; g.uid == l.UID && g.n > l.Generation {
			continue // The proxy already serves a newer generation.
		} else if g.uid != l.UID || g.n < l.Generation {
			w.failf("%s (%s, generation %d) is Programmed, but %s serves %v", keyOf(l), l.UID, l.Generation, h.name, g)
			continue
		}
		for _, a := range l.Status.Addresses {
			for _, p := range l.Spec.Ports {
				f := lb.FrontendID{Tenant: lb.TenantID(l.Namespace), LoadBalancer: l.Name, Address: netip.MustParseAddr(a.Value), Protocol: lb.TCP, Port: uint16(p.Port)}
				named := slices.ContainsFunc(l.Status.Ports, func(s clusterv1.PortStatus) bool { return s.Port == p.Port && s.Error != "" })
				if !named && !h.plane.has(f) {
					w.failf("%s (%s, generation %d) is Programmed, but %s does not serve %s port %d", keyOf(l), l.UID, l.Generation, h.name, a.Value, p.Port)
				}
			}
		}
	}
}

// mustAcknowledge reports whether the manager must wait for the proxy on h before it marks a
// LoadBalancer as Programmed. This is the case if the proxy is live and has completed its initial
// sync. After a proxy joins, restarts or reconnects, the result is false until the manager has
// observed that event.
func (w *World) mustAcknowledge(h *host) bool {
	o := w.server.objects[proxies][types.NamespacedName{Name: h.name}]
	if !h.up || h.fenced || h.duplicated || o == nil || !w.follows(h) || o.(*v1alpha1.Proxy).Spec.Fenced != nil || time.Since(w.renewed[h.name]) >= proxystate.LeaseTimeout {
		return false
	}
	px := o.(*v1alpha1.Proxy)
	if px.Status.InstanceID != h.instanceID || px.Status.Phase != v1alpha1.ProxyServing {
		return false
	}
	return w.writer != nil && w.proxyView.serving[h.name] && w.proxyView.leases[h.name] >= w.returned[h.name]
}

// follows reports whether the proxy on h takes its configuration from the current hub. This
// includes a proxy that, after a hub restore, keeps the old configuration of some namespaces until
// their agents have resynchronized.
func (w *World) follows(h *host) bool {
	f := h.proxy.Applied().Frozen
	return h.syncedHub == w.incarnation || h.verifiedHub == w.incarnation && f != nil && f.Phase == recovery.ResyncingNamespaces && h.link.syncedWith(w.incarnation)
}

// checkHolders verifies that no port of an Address is allocated to two LoadBalancers.
func (w *World) checkHolders(a *v1alpha1.Address) {
	seen := map[string]string{}
	for _, h := range a.Spec.Holders {
		for _, p := range h.Ports {
			if other, ok := seen[p]; ok {
				w.failf("%s of %s is held by %s and %s", p, a.Name, other, h.Namespace+"/"+h.Name)
			}
			seen[p] = h.Namespace + "/" + h.Name
		}
	}
}

// checkServed verifies that the frontends and connections on each proxy host match the allocations
// that the Address objects record.
func (w *World) checkServed() {
	w.checkMachineTraffic()
	for _, h := range w.hosts {
		if px := w.proxyOf(h); !h.on || h.fenced || h.duplicated || px != nil && px.Spec.Fenced != nil {
			continue
		}
		w.checkProtected(h)
		w.exemptInterruptedRecovery(h)
		for _, l := range h.plane.config.Listeners {
			for _, f := range l.Frontends {
				if h.plane.rejects(f) {
					continue
				}
				a, _ := w.server.objects[addresses][types.NamespacedName{Name: ipam.AddressName(f.Address)}].(*v1alpha1.Address)
				if a == nil {
					if w.mayConflict(h, "", nil, "") {
						continue
					}
					w.failf("%s is not allocated, but %s serves it for %s/%s", f.Address, h.name, f.Tenant, f.LoadBalancer)
					continue
				}
				for _, holder := range a.Spec.Holders {
					if holder.Namespace != string(f.Tenant) && slices.Contains(holder.Ports, fmt.Sprintf("%s/%d", f.Protocol, f.Port)) {
						if w.mayConflict(h, a.Name, &holder, fmt.Sprintf("%s/%d", f.Protocol, f.Port)) || w.portReleasedUnseen(h, a, f) {
							continue
						}
						w.failf("%s of %s is allocated to %s/%s, but %s serves it for %s/%s", f.Socket(), a.Name, holder.Namespace, holder.Name, h.name, f.Tenant, f.LoadBalancer)
					}
				}
			}
		}
		for _, c := range h.plane.closing() {
			f := c.frontend
			if !w.server.namespaceActive(string(f.Tenant)) {
				h.plane.exempt[c] = true // The proxy cannot report connections in a deleted namespace, so do not check them.
			}
			if h.plane.exempt[c] || w.mayConflict(h, "", nil, "") {
				continue
			}
			if w.server.objects[addresses][types.NamespacedName{Name: ipam.AddressName(f.Address)}] == nil {
				w.failf("%s is not allocated, but %s has open connections on it for %s/%s", f.Address, h.name, f.Tenant, f.LoadBalancer)
			}
		}
	}
}

// portReleasedUnseen reports whether a port conflict results from a known limitation: after the hub
// is restored or replaced, the manager does not know which ports the proxy on host h serves until
// that proxy registers again. A port that is released in the meantime can be reallocated while the
// proxy still serves it.
func (w *World) portReleasedUnseen(h *host, a *v1alpha1.Address, f lb.FrontendID) bool {
	if w.change == nil || h.syncedHub == w.incarnation || !w.change.untracked[h] {
		return false
	}
	heldPort := func(holder v1alpha1.Holder) bool {
		return holder.Namespace == string(f.Tenant) && holder.Name == f.LoadBalancer && slices.Contains(holder.Ports, fmt.Sprintf("%s/%d", f.Protocol, f.Port))
	}
	lastHeld := int64(0)
	for _, e := range w.server.log[addresses] {
		if e.object.GetUID() == a.UID && slices.ContainsFunc(e.object.(*v1alpha1.Address).Spec.Holders, heldPort) {
			lastHeld = e.version
		}
	}
	return lastHeld > 0 && !slices.ContainsFunc(w.server.log[proxies], func(e event) bool { return e.object.GetName() == h.name && e.version < lastHeld })
}
