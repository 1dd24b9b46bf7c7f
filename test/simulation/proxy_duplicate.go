package simulation

import (
	"fmt"
)

// Running two proxies under one name is unsafe, because either can confirm an address release for
// both. The simulation therefore stops checking those two. It still checks the other proxies, that
// no port has two holders, and that the system converges once the duplicate stops.

// allowsDuplicate reports whether this schedule may start a proxy with a duplicate name.
func (w *World) rivalries() bool { return !w.Changes && w.Seed%8 == 7 }

// toggleDuplicate starts or stops a proxy with a duplicate name.
func (w *World) rival() {
	first, second := w.hosts[0], w.hosts[hosts-1]
	switch {
	case second.name == first.name && w.n(4) == 0:
		w.endRivalry()
	case second.name != first.name && !second.made && first.up:
		second.name = first.name
		first.doubled, second.doubled = true, true
		second.start()
		w.result.Rivals++
		w.trace("a second %s starts as %s", second.name, second.boot)
	}
}

// stopDuplicate powers off the host of the duplicate proxy.
func (w *World) endRivalry() {
	if second := w.hosts[hosts-1]; second.name == w.hosts[0].name {
		second.die(true)
		second.made, second.name = false, fmt.Sprintf("edge-%d", hosts-1)
		second.disk = newDisk(second)
		w.trace("the second %s is stopped", w.hosts[0].name)
	}
}
