package simulation

import (
	"fmt"
)

// Running two proxies under one name is unsafe: one can report that it stopped serving an address
// while the other still serves it. The simulation therefore skips its safety checks for both
// proxies. It still checks the other proxies, that no port is allocated twice, and that the system
// converges once the duplicate stops.

// allowsDuplicate reports whether this run may start a proxy with a duplicate name.
func (w *World) allowsDuplicate() bool { return !w.HubChanges && w.Seed%8 == 7 }

func (w *World) toggleDuplicate() {
	first, second := w.hosts[0], w.hosts[hosts-1]
	switch {
	case second.name == first.name && w.n(4) == 0:
		w.stopDuplicate()
	case second.name != first.name && !second.started && first.up:
		second.name = first.name
		first.duplicated, second.duplicated = true, true
		second.start()
		w.result.Duplicates++
		w.trace("a second %s starts as %s", second.name, second.instanceID)
	}
}

// stopDuplicate powers off the host of the duplicate proxy.
func (w *World) stopDuplicate() {
	if second := w.hosts[hosts-1]; second.name == w.hosts[0].name {
		second.crash(true)
		second.started, second.name = false, fmt.Sprintf("edge-%d", hosts-1)
		second.disk = newDisk(second)
		w.trace("the second %s is stopped", w.hosts[0].name)
	}
}
