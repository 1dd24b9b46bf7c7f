package simulation

import "time"

// faultProfile sets the fault rates of one run. The rates vary by seed because some bugs only
// appear after a quiet period or during a long-lasting fault.
type faultProfile struct {
	// fault makes each request fail with probability 1/fault. Zero disables request failures.
	fault int
	// users and chaos are the numbers of user changes and injected faults per 1,000 actions.
	users, chaos int
	// pauses holds the durations by which the clock may advance.
	pauses []time.Duration
	// disabled marks the kinds of fault that are never injected.
	disabled [chaosKinds]bool
}

func (w *World) drawFaultProfile() {
	w.profile = faultProfile{
		fault: []int{0, 8, 15, 15, 40}[w.n(5)],
		users: []int{10, 20, 50}[w.n(3)],
		chaos: []int{5, 10, 20, 40}[w.n(4)],
	}
	short := []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond, time.Second, 3 * time.Second}
	w.profile.pauses = [][]time.Duration{short, short, append(short, 10*time.Second, 10*time.Second)}[w.n(3)]
	for k := range w.profile.disabled {
		w.profile.disabled[k] = w.n(4) == 0
	}
	if w.Stress.Failures {
		w.profile.fault = 3
	}
}

// Stress makes selected rare events frequent.
type Stress struct {
	// Late, if set, is a resource name in plural form. Watch events for that resource reach the
	// managers late.
	Late string
	// Stalls pauses a manager after it has checked that it is the leader, but before it writes. The
	// manager resumes before it can notice that it has lost leadership.
	Stalls bool
	// RejectedReports temporarily forbids ProxyReport writes in a namespace.
	RejectedReports bool
	// LostReports makes half of the ProxyReport writes time out without reaching the hub.
	LostReports bool
	// NamespaceDeletions deletes namespaces right after a hub restore.
	NamespaceDeletions bool
	// Restores restores the hub repeatedly.
	Restores bool
	// Failures makes one in three requests fail.
	Failures bool
	// Restarts makes proxies restart repeatedly, and often delays one of their watches.
	Restarts bool
	// Flapping disables and re-enables Machines repeatedly.
	Flapping bool
	// Partition keeps one proxy disconnected from the hub until faults stop.
	Partition bool
}

// delay randomly delays m's watch of the resource that Stress.Late names.
func (w *World) delay(m *manager) {
	if w.Stress.Late == "" || w.faultsOff || w.n(4) > 0 {
		return
	}
	for _, k := range m.link.kinds {
		if k.String() == w.Stress.Late && !time.Now().Before(m.link.late[k]) {
			m.link.late[k] = time.Now().Add(time.Duration(1+w.n(10)) * time.Second)
		}
	}
}

// stallOdds returns n such that one in n manager writes stalls.
func (w *World) stallOdds() int {
	if w.Stress.Stalls {
		return 6
	}
	return 60
}

func (w *World) stressReports() {
	if w.Stress.RejectedReports && !w.interleaving && w.n(30) == 0 {
		ns := namespaces[w.n(len(namespaces))]
		w.server.rejectReports[ns] = !w.server.rejectReports[ns]
	}
}

// losesReport randomly decides whether Stress.LostReports drops a ProxyReport write.
func (w *World) losesReport() bool {
	return w.Stress.LostReports && !w.faultsOff && w.n(2) == 0
}

// applyStress injects the Machine flapping, proxy restarts and hub restores that Stress enables.
func (w *World) applyStress() {
	w.flapMachines()
	if w.Stress.Partition {
		w.hosts[0].link.cut = true
	}
	if w.Stress.Restarts && !w.interleaving && w.n(40) == 0 {
		if h := w.hosts[w.n(hosts)]; h.up && h.proxy.Applied().FromHub {
			h.crash(false)
			h.start()
			h.lag()
			w.trace("%s restarts as %s", h.name, h.instanceID)
		}
	}
	if w.Stress.Restores && !w.interleaving && w.n(100) == 0 {
		w.changeHub()
	}
}

func (w *World) stressNamespaces() {
	for _, ns := range namespaces {
		if w.Stress.NamespaceDeletions {
			w.maybeDeleteNamespace(ns)
		}
	}
}
