package dataplane

import (
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Outcomes counts TCP connection attempts by their result. The counts may cover only a sample of the
// attempts, and they may restart from zero. Clients can forge them.
type Outcomes struct {
	// Completed counts the handshakes that completed.
	Completed uint64
	// Failed counts the attempts that were refused or got no answer. It omits port scans, and the
	// clients that the proxy refuses on purpose, such as those outside the source ranges.
	Failed uint64
	// Client and Target belong to a recent failure. Each is invalid if it is unknown.
	Client netip.Addr
	Target netip.AddrPort
	// FailedAt is when that attempt began. Only a HandshakeCounter sets it.
	FailedAt time.Time
}

// HandshakeCounter is implemented by components that see the TCP handshakes of clients.
type HandshakeCounter interface {
	// Handshakes returns the running totals of the load balancer ports that recently had clients.
	// It is called about once per second, and is safe for concurrent use.
	Handshakes() (map[lb.Socket]Outcomes, error)
}

// DialCounter is implemented by data planes that open their own connections to the targets.
type DialCounter interface {
	// Dials returns the running totals of the target pools that recently had connections. It is called
	// about once per second, and is safe for concurrent use.
	Dials() (map[PoolRef]Outcomes, error)
}

// EjectionReporter is implemented by data planes that stop using a target by themselves when its requests fail.
type EjectionReporter interface {
	// Ejections returns the ejected targets of each pool that has any. It is safe for concurrent use.
	Ejections() map[PoolRef][]netip.AddrPort
}
