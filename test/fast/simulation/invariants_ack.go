package simulation

import (
	"encoding/json"
	"slices"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"
)

// hostOf returns the host that runs the proxy with the given name and instance ID. It returns nil
// if that process has exited or another proxy was started with the same name.
func (w *World) hostOf(name, instanceID string) *host {
	i := slices.IndexFunc(w.hosts[:], func(h *host) bool {
		return h != nil && h.name == name && h.up && h.instanceID == instanceID && !h.duplicated
	})
	if i < 0 {
		return nil
	}
	return w.hosts[i]
}

func (w *World) checkStatus(px *v1alpha1.Proxy) {
	if h := w.hostOf(px.Name, px.Status.InstanceID); h != nil {
		h.reportedHub = w.incarnation
		w.checkAcknowledged(h, px.Status.AppliedResourceVersions)
	}
}

// checkRenewal verifies the resource versions that a proxy reports as applied in its Lease. It also
// verifies that, after a hub restore, the proxy updates its Proxy status before it renews the
// Lease.
func (w *World) checkRenewal(l *coordinationv1.Lease) {
	h := w.hostOf(l.Name, l.Annotations[v1alpha1.AnnotationInstanceID])
	if h == nil || l.Namespace != v1alpha1.SystemNamespace {
		return
	}
	if px := w.proxyOf(h); px != nil && px.Status.InstanceID == h.instanceID && h.reportedHub != w.incarnation && h.link.up != [kinds]bool{} {
		w.failf("%s renewed its Lease before updating its stale status in the restored hub", h.name)
	}
	var t v1alpha1.ResourceVersions
	if err := json.Unmarshal([]byte(l.Annotations[v1alpha1.AnnotationAppliedResourceVersions]), &t); err != nil {
		w.failf("Lease %s has invalid applied resource versions: %v", h.name, err)
		return
	}
	w.checkAcknowledged(h, t)
}

// checkAcknowledged verifies that h acknowledges only resource versions that it has received from
// the current hub and applied.
func (w *World) checkAcknowledged(h *host, t v1alpha1.ResourceVersions) {
	if w.change != nil && w.change.mixed[h.instanceID] {
		return
	}
	for _, k := range h.link.kinds {
		text := t[k.String()]
		v, err := strconv.ParseInt(text, 10, 64)
		switch {
		case text == "":
		case err != nil:
			w.failf("%s acknowledges invalid version %q of %s", h.name, text, k)
		case v > h.link.at[k] || v > w.server.version || h.link.hub[k] != w.incarnation && !w.change.known[h.instanceID]:
			w.failf("%s acknowledges version %s of %s, which it has not received from this hub (its watch is at %d)", h.name, text, k, h.link.at[k])
		case v > h.applied[k]:
			w.failf("%s acknowledges version %s of %s, but has only applied %d", h.name, text, k, h.applied[k])
		}
	}
}

// checkWriter verifies that m does not start a write while another manager is the leader. A write
// that started earlier may still complete.
func (w *World) checkWriter(m *manager) {
	l, _ := w.server.objects[leases][electionKey].(*coordinationv1.Lease)
	if w.change != nil || l == nil || l.Spec.HolderIdentity == nil {
		return // After a hub restore, the leader election Lease may name a former leader.
	}
	if by := *l.Spec.HolderIdentity; by != "" && by != m.lock.Identity() {
		w.failf("%s started a write while %s is the leader", m.name, by)
	}
}

// hasLatestStatus reports whether the hub has the last status that h's current process wrote.
func (w *World) hasLatestStatus(h *host) bool {
	px, _ := w.server.objects[proxies][types.NamespacedName{Name: h.name}].(*v1alpha1.Proxy)
	return px != nil && h.lastStatus != nil && px.UID == h.lastStatus.UID && px.Status.InstanceID == h.instanceID && px.Status.Sequence >= h.lastStatus.Status.Sequence
}

// checkPersisted verifies that an address that a proxy reports as released cannot be served again
// after a power failure.
func (w *World) checkPersisted(h *host, r *v1alpha1.ProxyReport) {
	for _, a := range r.Addresses {
		uses := func(f lb.FrontendID) bool { return ipam.AddressName(f.Address) == a.Name }
		if a.State == v1alpha1.ReportedGone && slices.ContainsFunc(h.disk.durable().frontends(), uses) {
			w.failf("%s reports %s as gone, but its synced checkpoint still serves it", h.name, a.Name)
		}
	}
}
