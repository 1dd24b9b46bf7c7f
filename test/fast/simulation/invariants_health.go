package simulation

import (
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// checkOpened verifies that a new connection goes to an unhealthy target only if all targets are
// unhealthy and the LoadBalancer is configured to keep forwarding in that case.
func (w *World) checkOpened(h *host, c conn) {
	pool, g := poolOf(h.plane.config, c.frontend)
	if !w.Checks || pool == nil || g == nil || h.plane.health.Status(pool.Check, c.target.Address) != lb.Unhealthy {
		return
	}
	for _, m := range g.Targets {
		if !m.Draining && h.plane.health.Status(pool.Check, m.Address) != lb.Unhealthy {
			w.failf("%s opened a connection of %s to unhealthy target %s although %s is available", h.name, c.frontend.LoadBalancer, c.target.Address, m.Address)
			return
		}
	}
	key := types.NamespacedName{Namespace: string(c.frontend.Tenant), Name: c.frontend.LoadBalancer}
	l, _ := w.server.objects[loadBalancers][key].(*clusterv1.LoadBalancer)
	if l != nil && h.plane.served[key] == (generation{l.UID, l.Generation}) && l.Spec.FailOpen != nil && !*l.Spec.FailOpen {
		w.failf("%s opened a connection of %s to unhealthy target %s although failOpen is false", h.name, c.frontend.LoadBalancer, c.target.Address)
	}
}

// healthView is a manager's view of the health of a LoadBalancer's targets, by UID.
type healthView struct {
	// A target is unhealthy if all live proxies report it so. It is healthy if at least one reports
	// it healthy and none unhealthy.
	unhealthy, healthy map[string]bool
	// lastActive holds deleted Machines that must keep serving because their replacement is not ready
	// and no other Machine serves.
	lastActive map[string]bool
}

// healthView returns the health of a LoadBalancer's targets as manager m sees it. l is m's cached
// copy of the LoadBalancer. The optional argument before is an earlier version of one TargetGroup,
// to use instead of the stored version.
func (w *World) healthView(m *manager, name string, l *clusterv1.LoadBalancer, before *v1alpha1.TargetGroup) healthView {
	s := healthView{map[string]bool{}, map[string]bool{}, map[string]bool{}}
	if !w.Checks {
		return s
	}
	proxies := m.tracker.Pool(proxyPool)
	serves := map[string]bool{}
	for _, o := range w.server.objects[targetGroups] {
		g := o.(*v1alpha1.TargetGroup)
		if before != nil && g.UID == before.UID {
			g = before
		}
		if ownerOf(g) != name {
			continue
		}
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			if g.IsDraining(i) {
				continue
			}
			serves[t.UID] = true
			// Count only proxies that have applied the latest TargetGroup. The manager is less strict, so
			// a target that is healthy here is also healthy for the manager.
			observation := targetstate.Observe(targetstate.TargetQuery{Removal: proxystate.Removal{
				Namespace: g.Namespace, GroupUID: string(g.UID), TargetUID: t.UID, Address: t.PrimaryAddress(), Version: proxystate.Version(max(0, versionOf(g))),
			}}, proxies)
			s.healthy[t.UID] = observation.Healthy > 0 && observation.Unhealthy == 0
			s.unhealthy[t.UID] = observation.Live > 0 && observation.Unhealthy == observation.Live
		}
	}
	if c := w.server.objects[clusterKind][clusterKey]; l == nil || l.DeletionTimestamp != nil || c == nil || c.GetDeletionTimestamp() != nil {
		return s // All Machines are being removed.
	}
	replacementPending, other := false, false
	for _, o := range w.machines() {
		if uid := string(o.GetUID()); !w.removalRequested(o) && conditionOf(o, "Updating") != "True" {
			replacementPending = replacementPending || !serves[uid] || s.unhealthy[uid]
			other = other || serves[uid] && !s.unhealthy[uid]
		}
	}
	for _, o := range w.machines() {
		uid := string(o.GetUID())
		since, known := w.removals[o.GetUID()]
		if s.healthy[uid] && replacementPending && !other && o.GetDeletionTimestamp() != nil && !disabled(o) && o.GetLabels()[poolLabel] != "" && known && time.Since(since.requested) < machines.HookPolicy(targetstate.Machines, l).MaxWait/2 {
			s.lastActive[uid] = true
		}
	}
	return s
}

// mayServe reports whether a target accepts new connections and is not known to be unhealthy.
func (d *reconcileSnapshot) mayServe(t v1alpha1.Target) bool {
	return t.State != v1alpha1.TargetDraining && !(d.unhealthy[t.UID] && d.m.w.healthView(d.m, d.name, d.lb, nil).unhealthy[t.UID])
}

// checkState verifies that a Machine's new state agrees with the health that proxies report. It
// returns true on a violation.
func (w *World) checkState(m *unstructured.Unstructured, name string, was, state targetstate.State) bool {
	uid := string(m.GetUID())
	if was == state || !slices.Contains([]targetstate.State{targetstate.Active, targetstate.Unhealthy}, state) {
		return false
	}
	now := w.healthView(w.origin.m, name, w.origin.lb, nil)
	switch {
	case state == targetstate.Active && w.origin.unhealthy[uid] && now.unhealthy[uid]:
		w.failf("Machine %s is marked active for %s, but all live proxies report it unhealthy", m.GetName(), name)
	case state == targetstate.Unhealthy && w.origin.healthy[uid] && now.healthy[uid]:
		w.failf("Machine %s is marked unhealthy for %s, but proxies report it healthy", m.GetName(), name)
	}
	return w.result.Violation != ""
}
