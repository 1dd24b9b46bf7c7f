package simulation

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
)

// unfinished returns the reason why the system has not converged, or "" if it has.
func (w *World) unfinished() string {
	if w.restoring {
		return "the hub is still being restored: " + w.pendingResync()
	}
	live := 0
	for _, h := range w.hosts {
		if h.up && !h.fenced {
			live++
			px, _ := w.server.objects[proxies][types.NamespacedName{Name: h.name}].(*v1alpha1.Proxy)
			if px == nil || px.Status.InstanceID != h.instanceID || px.Status.Phase != v1alpha1.ProxyServing {
				return h.name + " does not report phase Serving"
			}
			if c := meta.FindStatusCondition(px.Status.Conditions, v1alpha1.ConditionReady); c.Reason == report.ReasonDuplicateName {
				return h.name + " still reports a duplicate name"
			}
			if h.syncedHub != w.incarnation || hubChanged(px) {
				return h.name + " is still frozen"
			}
		}
	}
	allocations := w.allocations()
	for _, e := range allocations.All() {
		if e.Phase != ipam.Allocated {
			return e.Name + " is stuck in phase " + string(e.Phase)
		}
		for _, h := range e.Holders {
			if w.server.objects[loadBalancers][types.NamespacedName{Namespace: h.Namespace, Name: h.Name}] == nil {
				return fmt.Sprintf("%s is held by %s, which is gone", e.Name, h.Ref)
			}
		}
	}
	for _, a := range w.agents {
		if !w.server.namespaceActive(a.namespace) {
			return "namespace " + a.namespace + " is still terminating"
		}
		for _, name := range sortedNames(a.nodes) {
			if n := a.nodes[name]; n.removing && live > 0 {
				return fmt.Sprintf("node %s of %s is not drained", n.uid, a.namespace)
			}
		}
		for _, o := range w.server.list(loadBalancers) {
			if _, wanted := a.services[o.GetName()]; o.GetNamespace() == a.namespace && !wanted {
				return keyOf(o).String() + " still exists after its Service was deleted"
			}
		}
		for _, name := range sortedNames(a.services) {
			key := types.NamespacedName{Namespace: a.namespace, Name: name}
			l, _ := w.server.objects[loadBalancers][key].(*clusterv1.LoadBalancer)
			if l == nil || l.DeletionTimestamp != nil {
				return key.String() + " is missing although its Service exists"
			}
			held := allocations.HeldBy(ipam.Ref{Namespace: l.Namespace, Name: l.Name})
			d := allocations.Decide(allocationRequest(l), nil)
			switch {
			case len(held) == 0 && !d.IsPending():
				return fmt.Sprintf("%s has no address, but %s is available", key, d.Steps[0].Entry.Name)
			case len(held) > 0 && !d.IsUnchanged():
				return fmt.Sprintf("%s holds %s, but has pending allocation steps %v", key, held[0].Name, d.Steps)
			case len(held) > 0 && live > 0 && !programmed(l) && !w.allPortsRejected(l):
				return fmt.Sprintf("%s holds %s, but is not Programmed", key, held[0].Name)
			}
		}
	}
	return w.unfinishedMachines(live)
}

// allPortsRejected reports whether every port of l is already in use on a running proxy host or has
// an error in l's status.
func (w *World) allPortsRejected(l *clusterv1.LoadBalancer) bool {
	for _, p := range l.Spec.Ports {
		if !slices.ContainsFunc(w.hosts[:], func(h *host) bool { return h.up && !h.fenced && h.busyPorts[uint16(p.Port)] }) {
			// Another LoadBalancer on the same address may have the port.
			if !slices.ContainsFunc(l.Status.Ports, func(s clusterv1.PortStatus) bool { return s.Port == p.Port && s.Error != "" }) {
				return false
			}
		}
	}
	return true
}
