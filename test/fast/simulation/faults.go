package simulation

import (
	"time"
)

// chaosKinds is the number of cases in injectFault.
const chaosKinds = 19

// injectFault injects one random fault, or ends an earlier one.
func (w *World) injectFault() {
	h := w.hosts[w.n(hosts)]
	if w.HubChanges && w.n(5) == 0 {
		w.changeHub()
		return
	}
	if w.allowsDuplicate() && w.n(4) == 0 {
		w.toggleDuplicate()
		return
	}
	kind := w.n(chaosKinds)
	if w.profile.disabled[kind] {
		return
	}
	switch kind {
	case 0:
		if h.up && !h.link.cut {
			h.link.cut = true
			w.trace("%s is disconnected from the hub", h.name)
		}
	case 1, 2:
		if h.up && h.link.cut {
			h.link.cut = false
			h.link.closeWatches()
			w.trace("%s reconnects", h.name)
		}
	case 3:
		if h.up && w.n(2) == 0 {
			h.crash(false)
			w.trace("%s: process crashes", h.name)
		}
	case 4:
		if h.on && w.n(3) == 0 {
			h.crash(true)
			w.trace("%s: host loses power", h.name)
		}
	case 5, 6:
		if !h.up && !h.fenced && (h.started || w.n(3) == 0) {
			h.start()
			h.lag()
			h.link.cut = w.n(3) == 0
			w.trace("%s starts as %s, disconnected=%v", h.name, h.instanceID, h.link.cut)
		}
	case 7:
		if w.n(3) == 0 {
			w.restart(w.mgrs[w.n(2)], w.n(2) == 0)
		}
	case 8:
		if m := w.mgrs[w.n(2)]; !m.stalled() && w.n(2) == 0 {
			w.stall(m)
		}
	case 9:
		for k := range w.server.floor {
			w.server.floor[k] = w.server.version
		}
		w.trace("old versions are compacted")
	case 10:
		l := w.links()[w.n(len(w.links()))]
		k := l.kinds[w.n(len(l.kinds))]
		if w.n(2) == 0 {
			l.closeWatch(k)
		} else {
			l.late[k] = time.Now().Add(time.Duration(w.n(60)) * time.Second)
		}
	case 11:
		if !h.on && h.started && !h.fenced && w.n(6) == 0 {
			w.fence(h)
		}
	case 12:
		for p := range h.busyPorts {
			if w.n(4) == 0 {
				delete(h.busyPorts, p)
				w.trace("%s: port %d is free", h.name, p)
			}
		}
	case 13:
		w.agents[w.n(len(w.agents))].renumber()
	case 14:
		if h.up && h.proxy.Applied().FromHub && w.n(2) == 0 {
			h.proxy.Reporter.Flush()
			h.crash(false)
			h.start()
			h.lag()
			w.trace("%s stops in an orderly way and restarts as %s", h.name, h.instanceID)
		}
	case 15:
		if ns := namespaces[w.n(len(namespaces))]; w.server.rejectReports[ns] || w.n(3) == 0 {
			w.server.rejectReports[ns] = !w.server.rejectReports[ns]
			w.trace("ProxyReport writes in %s: rejected=%v", ns, w.server.rejectReports[ns])
		}
	case 16:
		w.sweep()
	case 18:
		if h.up && h.proxy.Applied().FromHub && w.n(3) == 0 {
			h.crash(true)
			h.start()
			h.lag()
			h.link.cut = w.n(3) > 0
			w.trace("%s: host reboots and the proxy starts as %s, disconnected=%v", h.name, h.instanceID, h.link.cut)
		}
	case 17:
		w.maybeDeleteNamespace(namespaces[w.n(len(namespaces))])
	}
}

// changeHub backs up, restores or replaces the hub. It may restore the hub again while the system
// is still recovering from an earlier restore or replacement.
func (w *World) changeHub() {
	w.runOperator()
	switch {
	case !w.HubChanges:
	case w.n(8) == 0 && w.change == nil:
		w.replace()
	case len(w.backups) == 0 || w.n(3) == 0:
		w.backUp()
	case w.change == nil || w.n(2) == 0:
		if c := w.backups[w.n(len(w.backups))]; time.Since(c.created) > 2*time.Second {
			w.restore(c)
		}
	}
}
