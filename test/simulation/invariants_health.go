package simulation

import (
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/lb"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// checkOpened verifies that a new connection goes to an unhealthy target only if all targets are
// unhealthy and the LoadBalancer fails open.
func (w *World) judgeOpened(h *host, c conn) {
	pool, g := poolOf(h.plane.program, c.frontend)
	if !w.Checks || pool == nil || g == nil || h.plane.verdicts.Of(pool.Check, c.member.Address) != lb.Unhealthy {
		return
	}
	for _, m := range g.Members {
		if !m.Draining && h.plane.verdicts.Of(pool.Check, m.Address) != lb.Unhealthy {
			w.broken("%s opened a connection of %s to unhealthy target %s although %s is available", h.name, c.frontend.LoadBalancer, c.member.Address, m.Address)
			return
		}
	}
	key := types.NamespacedName{Namespace: string(c.frontend.Tenant), Name: c.frontend.LoadBalancer}
	l, _ := w.server.objects[loadBalancers][key].(*clusterv1.LoadBalancer)
	if l != nil && h.plane.served[key] == (generation{l.UID, l.Generation}) && l.Spec.FailOpen != nil && !*l.Spec.FailOpen {
		w.broken("%s opened a connection of %s to unhealthy target %s although failOpen is false", h.name, c.frontend.LoadBalancer, c.member.Address)
	}
}

// healthView is a manager's view of the health of a LoadBalancer's targets, by UID.
type standing struct {
	// A target is unhealthy if all live proxies report it so. It is healthy if at least one reports
	// it healthy and none unhealthy.
	sick, well map[string]bool
	// lastActive holds deleted Machines that must keep serving because their replacement is not ready
	// and no other Machine serves.
	lone map[string]bool
}

// healthView returns m's view of the named LoadBalancer, of which l is m's cached copy. If before
// is not nil, it is used in place of the TargetGroup that is being written.
func (w *World) standing(m *manager, name string, l *clusterv1.LoadBalancer, before *v1alpha1.TargetGroup) standing {
	s := standing{map[string]bool{}, map[string]bool{}, map[string]bool{}}
	if !w.Checks {
		return s
	}
	proxies := m.fleet.Pool(proxyPool)
	serves := map[string]bool{}
	for _, o := range w.server.objects[targetGroups] {
		g := o.(*v1alpha1.TargetGroup)
		if before != nil && g.UID == before.UID {
			g = before
		}
		if madeFor(g) != name {
			continue
		}
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			if g.Drains(i) {
				continue
			}
			serves[t.UID] = true
			// Require proxies to have applied the latest version of the TargetGroup. This is stricter
			// than the manager, so a target that is healthy here is healthy there too.
			sight := lifecycle.Look(lifecycle.Asked{Removal: ack.Removal{
				Namespace: g.Namespace, GroupUID: string(g.UID), TargetUID: t.UID, Address: t.ServedAddress(), Version: ack.Version(max(0, versionOf(g))),
			}}, proxies)
			s.well[t.UID] = sight.Healthy > 0 && sight.Unhealthy == 0
			s.sick[t.UID] = sight.Live > 0 && sight.Unhealthy == sight.Live
		}
	}
	if c := w.server.objects[clusterKind][clusterKey]; l == nil || l.DeletionTimestamp != nil || c == nil || c.GetDeletionTimestamp() != nil {
		return s // All Machines are being removed.
	}
	comes, other := false, false
	for _, o := range w.machines() {
		if uid := string(o.GetUID()); !w.meant(o) && conditionOf(o, "Updating") != "True" {
			comes = comes || !serves[uid] || s.sick[uid]
			other = other || serves[uid] && !s.sick[uid]
		}
	}
	for _, o := range w.machines() {
		uid := string(o.GetUID())
		since, known := w.leaves[o.GetUID()]
		if s.well[uid] && comes && !other && o.GetDeletionTimestamp() != nil && !disabled(o) && o.GetLabels()[poolLabel] != "" && known && time.Since(since.leaves) < machines.Held(lifecycle.Machines, l).MaxWait/2 {
			s.lone[uid] = true
		}
	}
	return s
}

// mayServe reports whether a target accepts new connections and is not known to be unhealthy.
func (d *deciding) mayServe(t v1alpha1.Target) bool {
	return t.State != v1alpha1.TargetDraining && !(d.sick[t.UID] && d.m.w.standing(d.m, d.name, d.lb, nil).sick[t.UID])
}

// checkState verifies that a Machine's new state agrees with the health that proxies report. It
// returns true on a violation.
func (w *World) judgeState(m *unstructured.Unstructured, name string, was, state lifecycle.State) bool {
	uid := string(m.GetUID())
	if was == state || !slices.Contains([]lifecycle.State{lifecycle.Active, lifecycle.Unhealthy}, state) {
		return false
	}
	now := w.standing(w.by.m, name, w.by.lb, nil)
	switch {
	case state == lifecycle.Active && w.by.sick[uid] && now.sick[uid]:
		w.broken("Machine %s is marked active for %s, but all live proxies report it unhealthy", m.GetName(), name)
	case state == lifecycle.Unhealthy && w.by.well[uid] && now.well[uid]:
		w.broken("Machine %s is marked unhealthy for %s, but proxies report it healthy", m.GetName(), name)
	}
	return w.result.Broken != ""
}
