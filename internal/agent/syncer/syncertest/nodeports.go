package syncertest

import (
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
)

// NodePorts implements syncer.NodePorts. All ports are open unless Closed is set.
type NodePorts struct{ Closed atomic.Bool }

// Wait implements syncer.NodePorts.
func (n *NodePorts) Wait(syncer.NodePort) time.Duration {
	if n.Closed.Load() {
		return 100 * time.Millisecond
	}
	return 0
}
