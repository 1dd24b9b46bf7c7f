package simulation

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"k8s.io/apimachinery/pkg/types"
)

// openTo counts a host's open connections to a target through loadBalancer, or through all
// LoadBalancers if the name is empty. It skips connections on addresses that are no longer
// allocated to the namespace, because proxies do not report them.
func (w *World) openTo(h *host, namespace, loadBalancer, uid string) (n int64) {
	for c, open := range h.plane.conns {
		if string(c.frontend.Tenant) != namespace || c.target.UID != uid || loadBalancer != "" && c.frontend.LoadBalancer != loadBalancer {
			continue
		}
		a, _ := w.server.objects[addresses][types.NamespacedName{Name: ipam.AddressName(c.frontend.Address)}].(*v1alpha1.Address)
		if a != nil && slices.ContainsFunc(a.Spec.Holders, func(h v1alpha1.Holder) bool { return h.Namespace == namespace }) {
			n += open
		}
	}
	return n
}

// checkDrained verifies that no proxy host uses a target that the TargetGroup's status has just
// marked as drained.
func (w *World) checkDrained(before, g *v1alpha1.TargetGroup) {
	for _, m := range g.Status.Targets {
		if m.State != drained || !specHasTarget(g, m.UID, v1alpha1.TargetDraining) || before != nil && before.UID == g.UID && statusHasTarget(before, m.UID, drained) {
			continue
		}
		w.result.Drained++
		for _, h := range w.hosts {
			if !h.on || h.fenced || h.duplicated || w.change != nil && (w.writer == nil || !w.proxyView.known[h.name]) {
				continue
			}
			if h.servesDeletedGroup(g) {
				continue
			}
			if n := w.openTo(h, g.Namespace, ownerOf(g), m.UID); n > 0 {
				w.failf("target %s of %s/%s is drained, but %s has %d connections to it", m.UID, g.Namespace, g.Name, h.name, n)
			}
			if h.plane.sends(g.Namespace, ownerOf(g), m.UID) {
				w.failf("target %s of %s/%s is drained, but %s sends it new connections", m.UID, g.Namespace, g.Name, h.name)
			}
		}
	}
}

// servesDeletedGroup reports whether h has restarted without reaching the hub, and serves an earlier
// TargetGroup of the same name as g from its checkpoint. The manager may not wait for such a proxy.
// See "A TargetGroup is deleted and recreated" in docs/concepts/reliability.md.
func (h *host) servesDeletedGroup(g *v1alpha1.TargetGroup) bool {
	if !h.up || h.proxy.Applied().FromHub {
		return false
	}
	saved := h.disk.checkpoint()
	if saved == nil {
		return false
	}
	for change := range saved.Objects.All {
		if old, ok := change.Object.(*v1alpha1.TargetGroup); ok && keyOf(old) == keyOf(g) {
			return old.UID != g.UID
		}
	}
	return false
}

func specHasTarget(g *v1alpha1.TargetGroup, uid string, state v1alpha1.TargetState) bool {
	return slices.ContainsFunc(g.Spec.Targets, func(t v1alpha1.Target) bool { return t.UID == uid && t.State == state })
}

func statusHasTarget(g *v1alpha1.TargetGroup, uid, state string) bool {
	return slices.ContainsFunc(g.Status.Targets, func(m v1alpha1.TargetStatus) bool { return m.UID == uid && m.State == state })
}
