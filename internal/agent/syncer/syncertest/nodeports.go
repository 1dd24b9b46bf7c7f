package syncertest

import (
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
)

// NodePorts implements syncer.NodePorts. All ports are open unless Closed is set.
type NodePorts struct {
	Closed atomic.Bool
	// OpensAfterCheck makes each probe end between the building of a Route and the check for a takeover.
	OpensAfterCheck atomic.Bool
}

// Wait implements syncer.NodePorts.
func (n *NodePorts) Wait(port syncer.NodePort) time.Duration {
	if n.Closed.Load() || n.OpensAfterCheck.Load() && !port.MustOpen {
		return 100 * time.Millisecond
	}
	return 0
}
