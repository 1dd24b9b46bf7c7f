package nftables

import (
	"sync"

	"fairlead.dev/fairlead/internal/model/lb"
)

// sharedTable gives the limiter's goroutine access to the main table. Each method holds Dataplane.mu
// for its duration.
type sharedTable struct {
	mu     *sync.Mutex
	model  *tableModel
	kernel *kernelTable
}

// config returns the last applied configuration, or nil if there is none.
func (t sharedTable) config() *lb.Config {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.model.config
}

func (t sharedTable) tenantsByMark() map[mark]lb.TenantID {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[mark]lb.TenantID, len(t.model.slotTables.byMark))
	for m, s := range t.model.slotTables.byMark {
		out[m] = s.key.Tenant
	}
	return out
}

// owners returns the load balancer port that uses each socket.
func (t sharedTable) owners() map[lb.Socket]lb.FrontendID {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[lb.Socket]lb.FrontendID, len(t.model.sockets))
	for at, s := range t.model.sockets {
		out[at] = s.frontend()
	}
	return out
}

// serves reports whether a load balancer uses the port.
func (t sharedTable) serves(at lb.Socket) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.model.sockets[at]
	return s != nil && s.have != nil
}

func (t sharedTable) commit(c *change) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.kernel.commit(c)
}
