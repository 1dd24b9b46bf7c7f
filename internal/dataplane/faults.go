package dataplane

import "net/netip"

// TargetMonitor is implemented by data planes that keep the client's address. A target can then pass
// its health check although its replies never reach clients.
type TargetMonitor interface {
	// TargetFaults returns the targets that lose client connections, sorted by address within each pool.
	// Clients cannot influence the result. It is safe for concurrent use.
	TargetFaults() (map[PoolRef][]TargetFault, error)
}

// TargetFault is a target that loses client connections.
type TargetFault struct {
	Address netip.Addr
	// Cause is a phrase that follows the name of the target, such as "is not on a subnet of the proxy".
	// It stays the same while the fault lasts.
	Cause string
}
