package dataplane

import (
	"context"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Dataplane forwards traffic on this host according to an lb.Config. Check, Recover and Apply are
// called from a single goroutine, which coalesces pending updates. Observe and Changed may be
// called concurrently from another goroutine.
type Dataplane interface {
	// Name returns the name of the data plane as used in flags, reports and metrics.
	Name() string

	// Capabilities returns how the data plane forwards traffic. The result never changes.
	Capabilities() Capabilities

	// Check returns the settings in one tenant's configuration that this data plane does not support.
	// The result depends only on the argument. The caller does not pass rejected ports to Apply.
	Check(*lb.Snapshot) []lb.Problem

	// Recover compares the host's state with checkpoint, the configuration that the previous proxy
	// process saved. It changes nothing on the host. It is called once, before the first Apply.
	Recover(ctx context.Context, checkpoint *lb.Config) (Drift, error)

	// Apply returns once new connections are routed according to next. changes must be
	// lb.Diff(previous, next), where previous is the Config of the last successful Apply.
	//
	// Objects that cannot be applied are listed in Outcome.Rejected. They do not affect other objects
	// and are retried by the next Apply. On error, the previous Config remains fully in effect.
	Apply(ctx context.Context, next *lb.Config, changes lb.Changes) (Outcome, error)

	// Changed returns a channel that is signaled when the result of Observe changes. Signals are
	// coalesced.
	Changed() <-chan struct{}

	// Observe returns the open connection counts of draining targets and removed frontends. It is
	// cheap. The result is a full snapshot, so a caller does not need to see every change.
	Observe() Observation

	// Close closes the listeners and then waits for open connections until ctx is done. A data plane
	// that forwards in the kernel, such as nftables, keeps forwarding after Close.
	Close(ctx context.Context) error
}

// Capabilities describes the properties of a Dataplane that the rest of the proxy depends on.
type Capabilities struct {
	// ForwardsInKernel is true if traffic continues while no proxy process runs. The proxy then keeps
	// its addresses during a restart, and decommissioning has to remove the rules.
	ForwardsInKernel bool
	// BindsSockets is true if the data plane can serve only addresses that are assigned to the host.
	BindsSockets bool
	// ReportsFailedConnections is true if the data plane tells the health checker when a connection to
	// a target fails. Otherwise, the health checker sends heartbeats to detect failures quickly.
	ReportsFailedConnections bool
}

// HTTP serves the frontends with mode HTTP or HTTPS, beside a Dataplane. Apply may be slow, so it has
// a goroutine of its own. The other methods do not wait for it, and are safe for concurrent use.
type HTTP interface {
	// Track is called with every Config that the Dataplane has applied. It reports whether Apply must
	// be called with this Config or a later one, which is always true for the first.
	Track(next *lb.Config, changes lb.Changes) (needsApply bool)
	// Apply returns once new requests are routed according to next. It returns the frontends and
	// Routes that are not served. An error means that next is not confirmed: the data plane may serve
	// it, an earlier Config, or parts of both.
	Apply(ctx context.Context, next *lb.Config) ([]lb.Problem, error)
	// Stale is signaled when the configuration must be applied again, such as for a new certificate.
	Stale() <-chan struct{}
	// OutlivesProxy reports whether the data plane keeps serving after Close.
	OutlivesProxy() bool
	// Changed, Observe and Close are as in Dataplane.
	Changed() <-chan struct{}
	Observe() Observation
	Close(ctx context.Context) error
}

// Drift describes how the host differs from the configuration that the previous proxy process
// saved.
type Drift struct {
	// Missing counts frontends that are configured but not running. Unexpected counts frontends that
	// are running but not configured.
	Missing, Unexpected int
}

// Result describes how Dataplane.Apply put a new configuration into effect.
type Result string

const (
	// None means that no change was needed.
	None Result = "None"
	// Hot means that the change was applied in place without affecting open connections.
	Hot Result = "Hot"
	// Reload means that the data plane started a new process or worker to apply the change.
	Reload Result = "Reload"
)

// Outcome describes the effect of an Apply call.
type Outcome struct {
	Result Result
	// Reason briefly describes the change that led to Result.
	Reason string
	// Rejected lists the LoadBalancer ports that could not be applied.
	Rejected []lb.Problem
}

// Observation lists the targets and frontends that are still draining.
type Observation struct {
	// Draining counts the open connections of draining and removed targets. A draining target that is
	// not listed has no connections left.
	Draining map[lb.TenantID]map[lb.TargetKey]int64
	// Closing counts the open connections of removed frontends (load balancer ports). A removed
	// frontend that is not listed has no connections left.
	Closing map[lb.FrontendID]int64
}

// Add returns the sum of two Observations. It modifies neither. A proxy combines several data planes, such as
// nftables and Envoy, and a target or port has drained only when none of them has a connection left.
func (o Observation) Add(other Observation) Observation {
	if len(other.Draining)+len(other.Closing) == 0 {
		return o
	}
	sum := Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for _, x := range []Observation{o, other} {
		for id, n := range x.Closing {
			sum.Closing[id] += n
		}
		for tenant, targets := range x.Draining {
			if sum.Draining[tenant] == nil {
				sum.Draining[tenant] = map[lb.TargetKey]int64{}
			}
			for key, n := range targets {
				sum.Draining[tenant][key] += n
			}
		}
	}
	return sum
}

// ConnectionCounter is implemented by data planes whose hosts can be drained.
type ConnectionCounter interface {
	// CountConnections returns the number of open connections that end if this host stops. It may be
	// slow, and is safe for concurrent use.
	CountConnections() (int64, error)
}

// Repairer is implemented by components that undo the changes of other programs to their rules or addresses.
type Repairer interface {
	// RepairError returns why the last repair failed, or nil. It is safe for concurrent use.
	RepairError() error
}

// ClientDrainer is implemented by data planes that can ask their clients to reconnect.
type ClientDrainer interface {
	// SetDraining sets whether responses ask the client to close its connection. Requests in progress
	// continue. It does not block, and is safe for concurrent use.
	SetDraining(draining bool)
}

// PathMonitor is implemented by data planes that forward packets in the kernel. A firewall or a
// wrong route can drop forwarded packets while health checks still pass, so these data planes watch
// the client traffic itself.
type PathMonitor interface {
	// PathFaults returns the target pools whose most recent client connections were dropped.
	// It is safe for concurrent use.
	PathFaults() (map[PoolRef]PathFault, error)
}

// PoolRef identifies a target pool by its tenant and ID.
type PoolRef struct {
	Tenant lb.TenantID
	Pool   lb.PoolID
}

// PathFault identifies where client connections are lost.
type PathFault string

const (
	// ForwardDropped means that this host's firewall drops forwarded packets.
	ForwardDropped PathFault = "ForwardDropped"
	// ForwardingDisabled means that IP forwarding was turned off on this host.
	ForwardingDisabled PathFault = "ForwardingDisabled"
	// SourcePortsExhausted means that masqueraded connections use nearly all of this host's source ports
	// toward one target port.
	SourcePortsExhausted PathFault = "SourcePortsExhausted"
)

// Affects reports whether a fault of a pool concerns a frontend that uses the pool. Direct forwarding passes
// no forward chain and uses no source ports.
func (f PathFault) Affects(forwarding lb.Forwarding) bool {
	return forwarding != lb.ForwardDirect || f == ForwardingDisabled
}

// Description returns a phrase that follows the name of the proxy in a message.
func (f PathFault) Description() string {
	switch f {
	case ForwardDropped:
		return "cannot forward connections: the forward chain of its host's firewall drops them"
	case ForwardingDisabled:
		return "cannot forward connections: IP forwarding is disabled on its host"
	case SourcePortsExhausted:
		return "drops new connections because it has used up its source ports toward a target"
	default:
		return string(f)
	}
}
