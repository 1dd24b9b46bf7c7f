package proxy

import (
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Tunnels is the proxy's end of the tunnels to tenants. Package tunnels implements it.
type Tunnels interface {
	report.Tunnels
	// Start must be called first. It calls changed whenever there is something new to report.
	Start(changed func()) (stop func())
	// Record notes a change, which takes effect with the next Apply.
	Record(watch.Change)
	// Apply does not block. A stopped proxy has no tunnels.
	Apply(stopped bool)
	// Remove removes the tunnels from the host for good.
	Remove() error
}

// applyTunnels keeps the tunnels during decommissioning, because the connections drain through them.
func (l *loop) applyTunnels(self watch.SelfState) {
	if l.o.Tunnels != nil {
		l.o.Tunnels.Apply(self.Fence != nil && !self.Decommissioning)
	}
}
