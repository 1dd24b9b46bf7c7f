package simulation

import (
	"testing/synctest"
	"time"
)

// step advances the clock or runs one random action.
func (w *World) step() {
	w.stressReports()
	w.applyStress()
	if w.n(25) == 0 {
		w.sleep(w.profile.pauses[w.n(len(w.profile.pauses))])
		return
	}
	w.act()
}

// sleep advances the clock and then runs the managers' leader election timers.
func (w *World) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for i := range w.mgrs {
		if w.Stress.Stalls && !w.faultsOff && w.n(2) == 0 {
			continue // Simulate a stalled manager that keeps working before it notices that its leadership expired.
		}
		w.mgrs[i].elect()
	}
}

// act runs one random action.
func (w *World) act() {
	if w.Machines && w.actMachines() {
		return
	}
	if w.Checks && w.n(12) == 0 {
		w.hosts[w.n(hosts)].check()
		return
	}
	switch x := w.n(1000); {
	case x < w.profile.users:
		w.agents[w.n(len(w.agents))].simulateUser()
		return
	case x < w.profile.users+w.profile.chaos:
		if !w.interleaving {
			w.injectFault()
		}
		return
	}
	switch x := w.n(195); {
	case x < 40:
		if h := w.hosts[w.n(hosts)]; h.up {
			w.pump(h.link)
		}
	case x < 55:
		w.hosts[w.n(hosts)].reconcile()
	case x < 85:
		w.hosts[w.n(hosts)].report()
	case x < 90:
		for _, h := range w.hosts {
			h.renew()
		}
	case x < 92:
		w.mgrs[w.n(2)].elect()
	case x < 116:
		if m := w.mgrs[w.n(2)]; !m.stalled() {
			w.delay(m)
			w.pump(m.link)
		}
	case x < 140:
		m := w.mgrs[w.n(2)]
		if m.stalled() {
			break
		}
		for _, k := range m.link.kinds {
			if w.n(2) == 0 {
				m.handle(k, 1+w.n(4))
			}
		}
		m.start()
	case x < 170:
		if m := w.mgrs[w.n(2)]; !m.stalled() && (w.working == 0 || w.interleaving && m != w.writer) {
			w.work(m)
		}
	case x < 176:
		if m := w.mgrs[w.n(2)]; !m.stalled() {
			m.trackProxies()
		}
	case x < 186:
		w.agents[w.n(len(w.agents))].step()
	case x < 193:
		w.hosts[w.n(hosts)].traffic()
	case len(w.delayed) > 0:
		i := w.n(len(w.delayed))
		f := w.delayed[i]
		w.delayed = append(w.delayed[:i], w.delayed[i+1:]...)
		_, err := f()
		w.trace("delayed request arrives: %v", err)
	}
}

// pump delivers pending events on a random subset of the watches of a simulated API server
// connection.
func (w *World) pump(l *link) {
	all := w.n(3) == 0
	for i, k := range l.kinds {
		if all && w.n(4) > 0 || !all && i == w.n(len(l.kinds)) {
			l.pump(k, 1+w.n(4))
		}
	}
}

// work runs one reconcile of a randomly chosen controller of m.
func (w *World) work(m *manager) {
	before, had := w.writer, w.proxyView
	w.writer, w.proxyView = m, m.proxyView.clone()
	switch w.n(5) {
	case 0, 1:
		m.work(m.lbQueue, m.lbs)
	case 2, 3:
		m.work(m.addressQueue, m.addrs)
	default:
		if w.n(3) == 0 && m.work(m.epochQueue, m.epochs) || w.n(2) == 0 && m.work(m.leaseRefreshQueue, m.leaseRefresh) {
			break
		}
		if w.n(2) == 0 || w.hasBug(NothingAdopted) || !m.work(m.adoptionQueue, m.adoption) {
			m.work(m.tgQueue, m.groups)
		}
	}
	w.writer, w.proxyView = before, had
}

// interleave sometimes runs other actions while a request is in flight.
func (w *World) interleave() {
	if w.interleaving || w.faultsOff || w.n(4) > 0 {
		return
	}
	w.interleaving = true
	for range 1 + w.n(4) {
		w.act()
		w.checkServed()
	}
	w.interleaving = false
}

func (w *World) links() []*link {
	out := []*link{w.mgrs[0].link, w.mgrs[1].link}
	for _, h := range w.hosts {
		if h.up {
			out = append(out, h.link)
		}
	}
	for _, a := range w.agents {
		out = append(out, a.link)
	}
	return out
}
