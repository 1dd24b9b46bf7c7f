package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// change records the state at the moment when the hub was last restored or replaced.
type change struct {
	// backupHolders lists the LoadBalancers that use each Address in the restored backup.
	backupHolders map[string][]v1alpha1.Holder
	// exempt holds the proxy hosts whose addresses the manager may reallocate without failing the
	// test. These hosts were unreachable when the hub was restored or replaced, and the operator did
	// not pause allocation with spec.restoring.
	exempt map[*host]bool
	// known holds the instance IDs of proxies whose latest status is in the backup from which the hub
	// was restored. The test does not require these proxies to detect the restore.
	known map[string]bool
	// mixed holds the instance IDs of proxies that had not written their status when the hub was
	// restored or replaced. They cannot detect that event, and may combine objects from the old and
	// the new hub.
	mixed map[string]bool
	// untracked holds the proxy hosts that were unreachable when the hub was restored or replaced, or
	// that have no Proxy object afterwards. The manager cannot know which targets they use.
	untracked map[*host]bool
	// interrupted holds the proxy hosts that had not recovered from a hub replacement when the new hub
	// was restored.
	interrupted map[*host]bool
}

func (s *server) clone() *server {
	c := *s
	for k := range s.objects {
		c.objects[k] = maps.Clone(s.objects[k])
		c.log[k] = slices.Clone(s.log[k])
	}
	c.rejectReports = map[string]bool{}
	return &c
}

type backup struct {
	*server
	created time.Time
}

const maxBackups = 3

// backUp takes a backup of the hub, and drops the oldest one if there are too many.
func (w *World) backUp() {
	if len(w.backups) == maxBackups {
		w.backups = slices.Delete(w.backups, 0, 1)
	}
	w.backups = append(w.backups, backup{w.server.clone(), time.Now()})
	w.trace("the hub is backed up")
}

// undetectableBy reports whether the proxy on h could fail to notice a restore of this backup. That
// is possible if it has received events since the backup but has not written its status: once
// resource versions catch up, the restored hub looks unchanged. This is rare because proxies write
// their status within seconds of an event.
func (c backup) undetectableBy(h *host) bool {
	px, _ := c.objects[proxies][types.NamespacedName{Name: h.name}].(*v1alpha1.Proxy)
	if !h.started || px == nil {
		return false
	}
	received, seq := int64(0), int64(0)
	if h.up {
		if h.lastStatus != nil {
			seq = h.lastStatus.Status.Sequence // Count only the status updates that the proxy knows to have succeeded.
		}
		for _, k := range h.link.kinds {
			received = max(received, h.link.at[k])
		}
	} else if saved := h.disk.checkpoint(); saved != nil {
		seq = saved.Hub.Sequence
		for _, v := range saved.Versions {
			if n, err := strconv.ParseInt(v, 10, 64); err == nil {
				received = max(received, n)
			}
		}
	}
	return received > c.version && px.Status.Sequence >= seq
}

// restore restores the hub from a backup. It does nothing if any proxy would be unable to detect
// the restore.
func (w *World) restore(c backup) {
	if slices.ContainsFunc(w.hosts[:], c.undetectableBy) {
		return
	}
	bump := w.n(2) == 0
	next := c.clone()
	next.writes = w.server.writes
	if bump {
		next.version += 100_000
	}
	for k := range next.floor {
		next.floor[k] = next.version // A restarted API server has no watch history.
	}
	w.trace("the hub is restored to v%d, versions bumped: %v", next.version, bump)
	w.switchHub(next)
	w.stressNamespaces()
}

// replace replaces the hub with a new one, in which the operator recreates the initial objects.
func (w *World) replace() {
	next := newServer()
	next.uid = fmt.Sprintf("hub-%d", w.incarnation+1)
	next.version = int64(w.n(int(2 * w.server.version)))
	for k := range next.floor {
		next.floor[k] = next.version
	}
	next.writes = w.server.writes
	w.trace("the hub is replaced, at v%d", next.version)
	w.switchHub(next)
	w.createInitialObjects()
	w.planMachineRestore()
}

// switchHub replaces the hub's API server with next, and records the state that later invariant
// checks need.
func (w *World) switchHub(next *server) {
	for _, h := range w.hosts {
		w.protectFrontends(h)
		for _, c := range h.plane.sorted() {
			if h.missingFromCheckpoint(c.frontend) || !h.plane.has(c.frontend) {
				h.plane.exempt[c] = true // Do not check this connection: its frontend is gone, so the new hub never learns of it.
			}
		}
	}
	was := w.server.uid
	replacedLast := w.incarnation > 0 && w.past[w.incarnation-1].uid != was
	interrupted := map[*host]bool{}
	for _, h := range w.hosts {
		interrupted[h] = replacedLast && h.syncedHub != w.incarnation
	}
	w.resetMachineState(next)
	w.past = append(w.past, w.server)
	w.incarnation++
	w.result.Changed++
	next.observe = w.observe
	w.server, w.delayed = next, nil
	w.renewed, w.returned = map[string]time.Time{}, map[string]int64{}
	for _, o := range next.list(loadBalancers) {
		w.unprotectTerminating(o, o)
	}
	setRestoring := w.n(2) == 0
	w.change = &change{backupHolders: map[string][]v1alpha1.Holder{}, exempt: map[*host]bool{}, known: map[string]bool{}, mixed: map[string]bool{}, untracked: map[*host]bool{}, interrupted: interrupted}
	for _, o := range next.list(addresses) {
		w.change.backupHolders[o.GetName()] = o.(*v1alpha1.Address).Spec.Holders
	}
	for _, h := range w.hosts {
		if h.on && !h.fenced && !setRestoring && (!h.up || h.link.cut || next.objects[proxies][types.NamespacedName{Name: h.name}] == nil) {
			w.change.exempt[h] = true
		}
		w.change.untracked[h] = !h.up || h.link.cut || next.objects[proxies][types.NamespacedName{Name: h.name}] == nil
	}
	for _, h := range w.hosts {
		if h.up && w.hasLatestStatus(h) {
			h.reportedHub, w.change.known[h.instanceID] = w.incarnation, true
		}
		w.change.mixed[h.instanceID] = h.up && (h.lastStatus == nil || h.reportedHub < w.incarnation-1)
	}
	if setRestoring {
		w.restoring = true
		w.notifyPoolChange()
	}
	for _, l := range w.links() {
		l.closeWatches()
	}
	for _, m := range w.mgrs {
		if w.n(2) == 0 || was == next.uid && m.cannotDetectRestore(next) {
			w.restart(m, false)
		}
	}
	for _, a := range w.agents {
		if a.namespace != tenantName {
			a.link.relist() // This agent stands in for a human operator, who knows that the hub was restored or replaced.
		}
	}
}

// notifyPoolChange notifies the managers that spec.restoring of the address pool changed.
func (w *World) notifyPoolChange() {
	w.trace("restoring: %v", w.restoring)
	for _, m := range w.mgrs {
		m.allocator.SetPools(w.pools())
		m.adoption.Enqueue()
		for _, key := range sortedKeys(m.cache[addresses]) {
			m.addressQueue.Add(reconcile.Request{NamespacedName: key})
		}
	}
}

func hubChanged(px *v1alpha1.Proxy) bool {
	for _, c := range px.Status.Conditions {
		if c.Type == v1alpha1.ConditionHubChanged && c.Status == metav1.ConditionTrue {
			return true
		}
	}
	return false
}

func (w *World) proxyOf(h *host) *v1alpha1.Proxy {
	px, _ := w.server.objects[proxies][types.NamespacedName{Name: h.name}].(*v1alpha1.Proxy)
	return px
}
