package dataplane

import "fairlead.dev/fairlead/internal/lb"

// HotRestarter is implemented by data planes that own sockets. In a hot restart, the old proxy
// process passes these sockets to its replacement, so that no traffic is lost:
//
//	old process                   new process
//	Listeners ─── sockets ──────▶ Inherit, Apply (both processes accept)
//	Suspend ───── UDP flows ────▶ Adopt
//	Yield
//	OpenConnections ─ counts ───▶ SetPredecessorConnections (until drained)
//
// Except for OpenConnections, SetPredecessorConnections and Observe, the methods must not be called
// concurrently with Apply.
type HotRestarter interface {
	Dataplane

	// Listeners returns the listening sockets. They keep serving clients until Yield or Close.
	Listeners() []SocketFile
	// Suspend stops reading UDP datagrams, which only one process can do at a time, and returns the
	// active flows. The kernel queues incoming datagrams in the meantime. Resume undoes Suspend.
	Suspend() []SocketFile
	Resume()
	// Yield leaves new traffic to the new process by closing the listeners and the flows returned by
	// Suspend. Established connections continue. Later Apply calls still affect those connections but
	// open no sockets.
	Yield()
	// OpenConnections counts the open connections of this process and its predecessors, by target and
	// by frontend.
	OpenConnections() OpenConnections

	// Inherit takes the listening sockets of the old process. It must be called before the first
	// Apply, which reuses them instead of opening new ones.
	Inherit([]SocketFile)
	// Adopt takes over the UDP flows that Suspend returned in the old process and starts reading
	// datagrams. It must be called after the first Apply, and closes the inherited sockets that Apply
	// did not need.
	Adopt([]SocketFile)
	// SetPredecessorConnections records the connections that are still open in the old process, so
	// that Observe includes them. The zero value means that none are left.
	SetPredecessorConnections(OpenConnections)
}

// SocketFile is a file descriptor that is passed to the new process during a hot restart. The
// format of Metadata is private to the data plane.
type SocketFile struct {
	Metadata string
	// FD is the file descriptor. Callers of Listeners and Suspend must not close it, because the data
	// plane still owns it. Inherit and Adopt take ownership of the descriptors passed to them.
	FD int
}

// OpenConnections counts open TCP connections and UDP flows.
type OpenConnections struct {
	Targets   []TargetConnections   `json:"targets,omitempty"`
	Frontends []FrontendConnections `json:"frontends,omitempty"`
}

// TargetConnections is the number of open connections to a target.
type TargetConnections struct {
	Tenant lb.TenantID  `json:"tenant"`
	Key    lb.TargetKey `json:"key"`
	Count  int64        `json:"count"`
}

// FrontendConnections is the number of open connections that a frontend accepted.
type FrontendConnections struct {
	ID    lb.FrontendID `json:"id"`
	Count int64         `json:"count"`
}

// Empty reports whether there are no open connections.
func (o *OpenConnections) Empty() bool { return len(o.Targets)+len(o.Frontends) == 0 }
