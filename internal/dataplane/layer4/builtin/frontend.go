package builtin

import (
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// frontend tracks the open connections from one load balancer port to one pool.
type frontend struct {
	id       lb.FrontendID
	config   atomic.Pointer[frontendConfig]
	tracker  *drainTracker
	metrics  *loadBalancerMetrics
	counters *portCounters
	open     atomic.Int64

	// releaseAddress lets the frontend's IP address be removed from the host if no other frontend
	// uses it.
	releaseAddress func()

	mu      sync.Mutex
	retired bool
	// assigned is true while this frontend needs its IP address to stay configured on the proxy host.
	assigned bool
	sessions sessionList
	timer    *time.Timer
}

type frontendConfig struct {
	*lb.Frontend
	pool *pool
}

// newFrontend creates the state that tracks the connections from load balancer port f to pool p, so that they
// can drain when the port is removed or stops using p. A port that splits its traffic has one for each pool,
// and they share counters. It opens no socket. The caller must hold d.mu.
func (d *Dataplane) newFrontend(f *lb.Frontend, p *pool, counters *portCounters) *frontend {
	n := &frontend{
		id:       f.ID,
		tracker:  d.tracker,
		counters: counters,
		metrics:  d.metrics.loadBalancer(f.ID.Tenant, f.ID.LoadBalancer),
	}
	n.config.Store(&frontendConfig{f, p})
	p.frontends = append(p.frontends, n)
	n.releaseAddress = func() { d.hostAddresses.release(BindAddress(d.opts.BindAs, n.id.Address)) }
	d.assign(n)
	return n
}

func (f *frontend) poolConfig() *poolConfig { return f.config.Load().pool.config.Load() }

// admit registers a new connection or UDP flow. It returns false if the frontend was removed or
// replaced.
func (f *frontend) admit(t *link) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.retired {
		return false
	}
	f.sessions.add(t)
	f.open.Add(1)
	return true
}

// remove unregisters a connection or UDP flow that has ended. The last one of a removed frontend releases its
// resources.
func (f *frontend) remove(t *link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sessions.remove(t)
	f.open.Add(-1)
	if !f.retired {
		return
	}
	if f.sessions.n == 0 {
		f.cleanupLocked()
	}
	f.tracker.notify()
}

// retire makes the frontend reject new connections, and aborts the open ones after timeout. A zero
// timeout means no limit.
func (f *frontend) retire(timeout time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.retired {
		return
	}
	f.retired = true
	if f.sessions.n == 0 {
		f.cleanupLocked()
		return
	}
	f.tracker.addFrontend(f)
	if timeout > 0 {
		f.timer = time.AfterFunc(timeout, f.abortAll)
	}
}

// cleanupLocked releases the resources of a removed frontend once its last connection has closed.
// The caller must hold f.mu.
func (f *frontend) cleanupLocked() {
	if f.timer != nil {
		f.timer.Stop()
	}
	f.tracker.removeFrontend(f)
	f.metrics.release()
	if f.assigned {
		f.assigned = false
		f.releaseAddress()
	}
}

func (f *frontend) abortAll() { f.sessions.abortIf(&f.mu, anySession) }
