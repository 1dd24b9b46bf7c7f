package simulation

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// bootServer randomly decides whether the server at a new address is initially down.
func (w *World) bootServer(address string) {
	if w.Checks && w.n(3) == 0 {
		w.down[address] = true
	}
}

func (w *World) drawChecks(s *clusterv1.LoadBalancerSpec) {
	if !w.Checks {
		return
	}
	switch w.n(6) {
	case 0, 1, 2:
		s.HealthCheck = nil // Use the default check for API servers.
	case 3, 4:
		s.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	}
	if w.n(3) == 0 {
		no := false
		s.FailOpen = &no
	}
}

// addressOf returns a Machine's address, or "" if it has none yet.
func addressOf(m *unstructured.Unstructured) string {
	if all := machines.Read(m).Addresses; len(all) > 0 {
		return all[0].Value
	}
	return ""
}

// injectHealthFault injects one of three faults: it stops or starts a Machine's server, cuts or
// restores the route from a proxy host to the Machine, or has a MachineHealthCheck remediate the
// Machine.
func (w *World) injectHealthFault() {
	all := w.machines()
	if len(all) == 0 {
		return
	}
	m := all[w.n(len(all))]
	a := addressOf(m)
	if a == "" {
		return
	}
	switch x := w.n(8); {
	case x == 0:
		h, at := w.hosts[w.n(hosts)], netip.MustParseAddr(a)
		h.unreachable[at] = !h.unreachable[at]
		w.trace("route from %s to %s: up=%v", h.name, a, !h.unreachable[at])
	case w.down[a] && x == 1 && m.GetDeletionTimestamp() == nil:
		w.editAsOperator(m, func(o *unstructured.Unstructured) { w.setCondition(o, "HealthCheckSucceeded", "False") })
		w.must(nil, w.server.remove(machineKind, keyOf(m), nil))
		w.trace("Machine %s is remediated", m.GetName())
	default:
		w.down[a] = !w.down[a]
		w.trace("server of Machine %s at %s: up=%v", m.GetName(), a, !w.down[a])
	}
}

// endHealthFaults restores all routes to Machines and restarts about half of the stopped servers.
func (w *World) endHealthFaults() {
	if !w.Checks {
		return
	}
	for _, h := range w.hosts {
		clear(h.unreachable)
	}
	for _, a := range sortedNames(w.down) {
		if w.n(2) == 0 {
			delete(w.down, a)
		}
	}
}

// fails reports whether l has a health check that the Machine fails.
func (w *World) fails(m *unstructured.Unstructured, l *clusterv1.LoadBalancer) bool {
	return w.Checks && w.down[addressOf(m)] && (l.Spec.HealthCheck == nil || l.Spec.HealthCheck.Type != clusterv1.HealthCheckNone)
}

// flapMachines disables and re-enables Machines in quick succession. The manager must not treat a
// proxy's report about an earlier drain as proof that the current drain has finished.
func (w *World) flapMachines() {
	if !w.Stress.Flapping || w.interleaving {
		return
	}
	for _, m := range w.machines() {
		name := controlNames[w.n(len(controlNames))]
		is := disabled(m)
		switch {
		case is && targetstate.StateIn(m.GetAnnotations(), name) == targetstate.Disabled, !is && w.hasStaleReport(name, string(m.GetUID())), !is && w.n(100) == 0:
			w.editAsOperator(m, toggleAnnotation(clusterv1.DisabledAnnotation))
			w.trace("operator sets Machine %s disabled=%v", m.GetName(), !is)
			return
		}
	}
}

// hasStaleReport reports whether a proxy sends traffic to a Machine although the proxy's
// ProxyReport still lists the Machine as drained.
func (w *World) hasStaleReport(name, uid string) bool {
	return slices.ContainsFunc(w.hosts[:], func(h *host) bool {
		r, _ := w.server.objects[reports][types.NamespacedName{Namespace: operatorName, Name: h.name}].(*v1alpha1.ProxyReport)
		return h.on && r != nil && h.plane.sends(operatorName, name, uid) && slices.ContainsFunc(r.Targets, func(m v1alpha1.ReportedTarget) bool {
			return m.TargetUID == uid && m.State == v1alpha1.ReportedGone
		})
	})
}
