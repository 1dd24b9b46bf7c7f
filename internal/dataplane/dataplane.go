package dataplane

import (
	"context"

	"fairlead.dev/fairlead/internal/lb"
)

// Dataplane forwards traffic on this host according to an lb.Config. Check, Recover and Apply are
// called from a single goroutine, which coalesces pending updates. Observe and Changed may be
// called concurrently from another goroutine.
type Dataplane interface {
	// Name returns the name of the data plane as used in flags, reports and metrics.
	Name() string

	// Check returns the settings that this data plane does not support. The result depends only on
	// the argument. The caller omits rejected ports from the Config that it passes to Apply.
	Check(*lb.Snapshot) []lb.Problem

	// Recover compares lastGood with the state of the host without changing that state. It is called
	// once, before the first Apply.
	Recover(ctx context.Context, lastGood *lb.Config) (Drift, error)

	// Apply returns once new connections are routed according to next. changes must be
	// lb.Diff(previous, next), where previous is the Config of the last successful Apply.
	//
	// Objects that cannot be applied are listed in Outcome.Rejected. They do not affect other objects
	// and are retried by the next Apply. On error, the previous Config remains fully in effect.
	Apply(ctx context.Context, next *lb.Config, changes lb.Changes) (Outcome, error)

	// Changed returns a channel that is signaled when the result of Observe changes. Signals are
	// coalesced.
	Changed() <-chan struct{}

	// Observe returns the current drain state. It is cheap. The result is a full snapshot, so a
	// caller does not need to see every change.
	Observe() Observation

	// Close closes the listeners and then waits for open connections until ctx is done. A data plane
	// that outlives its process only releases the resources of this process and keeps forwarding
	// traffic.
	Close(ctx context.Context) error
}

// Drift describes how the state of the host differs from the last known Config.
type Drift struct {
	// Missing counts frontends that are configured but not running. Unexpected counts frontends that
	// are running but not configured.
	Missing, Unexpected int
}

// Result is how an Apply took effect.
type Result string

const (
	// None means that no change was needed.
	None Result = "None"
	// Hot means that the change was applied in place without affecting open connections.
	Hot Result = "Hot"
	// Reload means that a new process or worker took over.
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
	// Draining counts the open connections of draining and removed targets. A target that is marked
	// Draining in the applied Config and is not listed here has finished draining.
	Draining map[lb.TenantID]map[lb.TargetKey]int64
	// Closing counts the open connections of frontends that were removed from the Config. A removed
	// frontend that is not listed here is fully closed.
	Closing map[lb.FrontendID]int64
}

// PathMonitor is implemented by data planes that forward packets. Their traffic can be lost on
// paths that the proxy's own connections, such as health checks, never take.
type PathMonitor interface {
	// PathFaults returns the pools whose latest client connections were lost. One goroutine calls
	// it, concurrently with the other methods.
	PathFaults() (map[PoolRef]PathFault, error)
}

// PoolRef identifies a target pool across tenants.
type PoolRef struct {
	Tenant lb.TenantID
	Pool   lb.PoolID
}

// PathFault identifies where client connections are lost.
type PathFault string

const (
	// ForwardDropped means that this host's firewall drops forwarded packets.
	ForwardDropped PathFault = "ForwardDropped"
	// NoReplies means that packets are forwarded with the client's source IP, but no replies return
	// through this host.
	NoReplies PathFault = "NoReplies"
)
