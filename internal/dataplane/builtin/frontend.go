package builtin

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

// frontend tracks the connections of one lb.Frontend to one group and port.
type frontend struct {
	id      lb.FrontendID
	config  atomic.Pointer[frontendConfig]
	leaving *leaving
	metrics *loadBalancerMetrics
	open    atomic.Int64

	// releaseAddress drops the frontend's reference to its host address.
	release func()

	mu      sync.Mutex
	retired bool
	// assigned is true while the frontend holds a reference to its host address.
	assigned bool
	held     ties
	timer    *time.Timer
}

type frontendConfig struct {
	*lb.Frontend
	pool *pool
}

// allows reports whether client is within the allowed source ranges.
func (c *frontendConfig) allows(client netip.Addr) bool {
	if len(c.Sources) == 0 {
		return true
	}
	for _, s := range c.Sources {
		if s.Contains(client) {
			return true
		}
	}
	return false
}

func (d *Dataplane) newFrontend(f *lb.Frontend, p *pool) *frontend {
	n := &frontend{
		id:      f.ID,
		leaving: d.leaving,
		metrics: d.metrics.loadBalancer(f.ID.Tenant, f.ID.LoadBalancer),
	}
	n.config.Store(&frontendConfig{f, p})
	p.frontends[n] = struct{}{}
	n.release = func() { d.assigned.release(d.o.bindAddress(n.id.Address)) }
	d.assign(n)
	return n
}

// admit registers a session. It returns false if the frontend is retired.
func (f *frontend) admit(t *tie) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.retired {
		return false
	}
	f.held.add(t)
	f.open.Add(1)
	return true
}

// remove unregisters a session.
func (f *frontend) dismiss(t *tie) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held.remove(t)
	f.open.Add(-1)
	if !f.retired {
		return
	}
	if f.held.n == 0 {
		f.end()
	}
	f.leaving.notify()
}

// retire stops admitting sessions and aborts the open ones after timeout. A zero timeout means no
// limit.
func (f *frontend) retire(timeout time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.retired {
		return
	}
	f.retired = true
	if f.held.n == 0 {
		f.end()
		return
	}
	f.leaving.addFrontend(f)
	if timeout > 0 {
		f.timer = time.AfterFunc(timeout, f.cutAll)
	}
}

// cleanupLocked releases the resources of a retired frontend after its last connection. The caller
// must hold f.mu.
func (f *frontend) end() {
	if f.timer != nil {
		f.timer.Stop()
	}
	f.leaving.dropFrontend(f)
	f.metrics.release()
	if f.assigned {
		f.assigned = false
		f.release()
	}
}

func (f *frontend) cutAll() {
	f.mu.Lock()
	cut := f.held.all()
	f.mu.Unlock()
	for _, c := range cut {
		c.cut()
	}
}
