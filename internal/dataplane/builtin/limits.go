package builtin

import (
	"math"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// fileLimitRefresh is the number of admissions after which the open file limit is read again,
// because prlimit can change it at any time.
const fileLimitRefresh = 32

// fileBudget splits the open file limit into the part that tenants share and a reserve for health
// checks, state files, the hub and pipes.
func fileBudget() (shared, reserved int) {
	limit := unix.Rlimit{Cur: math.MaxInt32}
	unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // This fails only for invalid arguments.
	n := int(min(limit.Cur, math.MaxInt32))
	reserved = max(n/8, min(n/2, 256))
	return n - reserved, reserved
}

// cost is what an object counts toward its tenant's limits.
type cost struct{ files, connections int }

func listenerCost() cost { return cost{files: 1} }
func connCost() cost     { return cost{files: 2, connections: 1} }
func flowCost() cost     { return cost{files: 1, connections: 1} }

type tenantUsage struct {
	cost
	limits   lb.Limits
	rejected uint64
}

// limiter shares file descriptors among tenants and enforces their connection quotas.
type limiter struct {
	disabled bool

	mu                          sync.Mutex
	capacity, files, admissions int
	tenants                     map[lb.TenantID]tenantUsage
}

func (l *limiter) apply(changes []lb.LimitsChange) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range changes {
		t := l.tenants[c.Tenant]
		t.limits = c.New
		l.storeLocked(c.Tenant, t, cost{})
	}
}

// acquire charges c to a tenant, or returns false if that would exceed the tenant's limits.
func (l *limiter) acquire(id lb.TenantID, c cost) bool {
	if l.disabled {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.admissions%fileLimitRefresh == 0 {
		l.capacity, _ = fileBudget()
	}
	l.admissions++
	t := l.tenants[id]
	ok := c.files <= l.freeLocked(t) && (c.connections == 0 || t.connections < dataplane.ConnectionLimit(t.limits, math.MaxInt))
	if !ok {
		t.rejected += uint64(c.connections)
		c = cost{}
	}
	l.storeLocked(id, t, c)
	return ok
}

// charge charges c to a tenant regardless of its limits.
func (l *limiter) charge(id lb.TenantID, c cost) {
	if l.disabled {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.storeLocked(id, l.tenants[id], c)
}

func (l *limiter) release(id lb.TenantID, c cost) { l.charge(id, cost{-c.files, -c.connections}) }

// freeLocked returns how many more files t may open. It is negative if t exceeds its share.
func (l *limiter) freeLocked(t tenantUsage) int {
	return dataplane.TenantShare(l.capacity, l.files-t.files) - t.files
}

// storeLocked records t plus c as the tenant's usage.
func (l *limiter) storeLocked(id lb.TenantID, t tenantUsage, c cost) {
	l.files += c.files
	t.files += c.files
	t.connections += c.connections
	if t.files == 0 && t.limits == (lb.Limits{}) {
		delete(l.tenants, id)
	} else {
		l.tenants[id] = t
	}
}

var _ dataplane.Limiter = (*Dataplane)(nil)

// Usage implements dataplane.Limiter.
func (d *Dataplane) Usage() map[lb.TenantID]dataplane.Usage {
	l := d.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	l.capacity, _ = fileBudget()
	out := make(map[lb.TenantID]dataplane.Usage, len(l.tenants))
	for id, t := range l.tenants {
		share := max(t.connections+l.freeLocked(t)/connCost().files, 0)
		out[id] = dataplane.Usage{Open: t.connections, Limit: dataplane.ConnectionLimit(t.limits, share), Rejected: t.rejected}
	}
	return out
}

// CountConnections implements dataplane.ConnectionCounter. It includes UDP flows until they expire, except
// those of tunnels, which never do and which continue on another proxy.
func (d *Dataplane) CountConnections() (n int64, err error) {
	for _, u := range d.Usage() {
		n += int64(u.Open)
	}
	return max(n-d.tunnelFlows.Load(), 0), nil
}

// openWithinLimit opens a listener and charges it to a tenant until it is closed.
func (d *Dataplane) openWithinLimit(l *listener, id lb.TenantID) error {
	if !d.limiter.acquire(id, listenerCost()) {
		return unix.EMFILE
	}
	if err := d.open(l); err != nil {
		d.limiter.release(id, listenerCost())
		return err
	}
	l.release = func() { d.limiter.release(id, listenerCost()) }
	return nil
}

// serveWithinLimit starts serving an accepted connection, or resets it if its tenant is at its limit.
// It runs in the accept loop, so that refused connections cannot pile up.
func (d *Dataplane) serveWithinLimit(l *listener, fd int, from unix.Sockaddr) {
	f := l.front.Load()
	if f == nil || !d.limiter.acquire(f.ID.Tenant, connCost()) {
		if f != nil {
			d.countersOf(f).refuse()
		}
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		unix.Close(fd)
		return
	}
	d.running.Add(1)
	go func() {
		d.serve(l, fd, addrPortOf(from))
		d.limiter.release(f.ID.Tenant, connCost())
	}()
}
