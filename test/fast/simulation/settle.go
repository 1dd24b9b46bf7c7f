package simulation

import (
	"time"
)

// settle stops all faults, and verifies that the system converges and then stays idle.
func (w *World) settle() {
	w.trace("faults stop")
	w.faultsOff = true
	w.stopDuplicate()
	for _, f := range w.delayed {
		_, _ = f()
	}
	w.delayed = nil
	clear(w.server.rejectReports)
	for _, m := range w.mgrs {
		m.paused = time.Time{}
	}
	for _, h := range w.hosts {
		if !h.up && h.started && !h.fenced {
			if h.on || w.n(2) == 0 {
				h.start()
			} else {
				w.fence(h)
			}
		}
	}
	w.endHealthFaults()
	for _, l := range w.links() {
		if l.cut {
			l.cut = false
			l.closeWatches()
		}
		l.late = [kinds]time.Time{}
	}
	why, busyRounds := "-", 0
	for i := 0; i < 200 && why != "" && w.result.Violation == ""; i++ {
		busyRounds++
		if w.round(time.Second) {
			busyRounds = 0
		}
		if busyRounds > 20 {
			w.failf("livelock: the components never become idle")
		}
		if i > 3 {
			why = w.unfinished()
		}
	}
	if why != "" {
		w.failf("did not converge: %s", why)
		return
	}
	for range 45 { // Outlast the longest delay in any component.
		w.round(time.Second)
	}
	writes := w.server.writes
	for range 15 {
		w.round(time.Second)
	}
	if n := w.server.writes - writes; n > 0 {
		w.failf("got %d writes after convergence, want 0", n)
	}
	if why := w.unfinished(); why != "" {
		w.failf("did not stay converged: %s", why)
	}
}

// round runs all components until they are idle, and then advances the clock by d. It returns false
// if they did not become idle.
func (w *World) round(d time.Duration) (idle bool) {
	for turns := 0; !idle && turns < 60; turns++ {
		busy := false
		for _, l := range w.links() {
			for _, k := range l.kinds {
				busy = l.pump(k, 100) && (k != leases) || busy
			}
		}
		for _, h := range w.hosts {
			h.checkAll()
			busy = h.reconcile() || busy
			busy = h.report() || busy
			h.renew()
		}
		for i := range w.mgrs {
			w.mgrs[i].elect()
			m := w.mgrs[i]
			for k := range kinds {
				m.handle(k, 100)
			}
			m.start()
			m.trackProxies()
			w.writer, w.proxyView = m, m.proxyView
			for n := 0; n < 50 && (m.work(m.lbQueue, m.lbs) || m.work(m.addressQueue, m.addrs) || m.work(m.tgQueue, m.groups) || m.work(m.epochQueue, m.epochs) || m.work(m.leaseRefreshQueue, m.leaseRefresh) || !w.hasBug(NothingAdopted) && m.work(m.adoptionQueue, m.adoption) || m.workTargetSync()); n++ {
				busy = true
			}
			w.writer = nil
		}
		for _, a := range w.agents {
			busy = a.step() || busy
		}
		busy = w.stepClusterAPI() || busy
		w.sweep()
		w.runOperator()
		w.unblockMachines()
		w.checkServed()
		idle = !busy
	}
	for _, h := range w.hosts {
		for range 5 {
			h.traffic()
		}
	}
	w.sleep(d)
	return idle
}
