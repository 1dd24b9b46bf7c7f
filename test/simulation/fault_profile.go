package simulation

import "time"

// faultProfile sets the fault rates of one schedule. The rates vary by seed because some bugs only
// appear after a quiet period or during a long-lasting fault.
type temper struct {
	// fault makes one in this many requests fail. Zero disables request failures.
	fault int
	// users and chaos are the numbers of user changes and injected faults per 1,000 actions.
	users, chaos int
	// pauses holds the durations by which the clock may advance.
	pauses []time.Duration
	// disabled marks the kinds of fault that are never injected.
	spared [chaosKinds]bool
}

func (w *World) drawTemper() {
	w.temper = temper{
		fault: []int{0, 8, 15, 15, 40}[w.n(5)],
		users: []int{10, 20, 50}[w.n(3)],
		chaos: []int{5, 10, 20, 40}[w.n(4)],
	}
	short := []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond, time.Second, 3 * time.Second}
	w.temper.pauses = [][]time.Duration{short, short, append(short, 10*time.Second, 10*time.Second)}[w.n(3)]
	for k := range w.temper.spared {
		w.temper.spared[k] = w.n(4) == 0
	}
	if w.Tempers.Failures {
		w.temper.fault = 3
	}
}

// Stress makes selected rare events frequent.
type Tempers struct {
	// Late is the plural name of a resource whose events reach managers late, or empty.
	Late string
	// Stalls pauses managers between the leadership check and a write, and lets them resume before
	// their election timers fire.
	Standstills bool
	// RejectedReports temporarily forbids ProxyReport writes in a namespace.
	Refusals bool
	// NamespaceDeletions deletes namespaces right after a hub restore.
	Endings bool
	// Restores restores the hub repeatedly.
	Restores bool
	// Failures makes one in three requests fail.
	Failures bool
	// Restarts restarts proxies repeatedly, often with one delayed watch.
	Starts bool
	// Flapping disables and re-enables Machines repeatedly.
	Swings bool
	// Partition keeps one proxy disconnected from the hub until faults stop.
	Partition bool
}

// delay randomly delays m's watch of the resource that Stress.Late names.
func (w *World) delay(m *manager) {
	if w.Tempers.Late == "" || w.calm || w.n(4) > 0 {
		return
	}
	for _, k := range m.link.kinds {
		if k.String() == w.Tempers.Late && !time.Now().Before(m.link.late[k]) {
			m.link.late[k] = time.Now().Add(time.Duration(1+w.n(10)) * time.Second)
		}
	}
}

// stallOdds returns n such that one in n manager writes stalls.
func (w *World) standstills() int {
	if w.Tempers.Standstills {
		return 6
	}
	return 60
}

// stressReports toggles the rejection of ProxyReports if Stress.RejectedReports is set.
func (w *World) refuse() {
	if w.Tempers.Refusals && !w.inside && w.n(30) == 0 {
		ns := namespaces[w.n(len(namespaces))]
		w.server.refusing[ns] = !w.server.refusing[ns]
	}
}

// applyStress injects the Machine flapping, proxy restarts and hub restores that Stress enables.
func (w *World) recur() {
	w.swing()
	if w.Tempers.Partition {
		w.hosts[0].link.cut = true
	}
	if w.Tempers.Starts && !w.inside && w.n(40) == 0 {
		if h := w.hosts[w.n(hosts)]; h.up && h.proxy.Applied().FromHub {
			h.die(false)
			h.start()
			h.lag()
			w.trace("%s restarts as %s", h.name, h.boot)
		}
	}
	if w.Tempers.Restores && !w.inside && w.n(100) == 0 {
		w.alter()
	}
}

// stressNamespaces deletes random namespaces if Stress.NamespaceDeletions is set.
func (w *World) end() {
	for _, ns := range namespaces {
		if w.Tempers.Endings {
			w.endNamespace(ns)
		}
	}
}
