package health

import (
	"cmp"
	"container/heap"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// limiter bounds concurrent health checks so that no tenant or target address can starve the
// others. A check starts if the following holds for the running checks, and is queued otherwise:
//
//	checks of its address + checks of its tenant + all checks < limit
//
// A tenant's checks count twice in this sum, so it can use at most half of the limit. An address
// can use at most a third.
//
// Queued checks of the least busy tenant and address start first. Ties go to the least recently
// served.
type limiter struct {
	limit   int
	metrics *metrics

	running int
	tenants map[lb.TenantID]*tenant
	// waiting holds the tenants that have queued checks.
	waiting indexedHeap[*tenant]
	// sequence counts the checks started so far.
	sequence uint64
}

// tenant is the limiter's state for one tenant. It exists while the tenant has target addresses to
// check.
type tenant struct {
	id        lb.TenantID
	addresses map[netip.Addr]*address
	running   int
	// waiting holds the addresses that have queued checks.
	waiting indexedHeap[*address]
	index   int
	// lastStart is the sequence number of the tenant's most recently started check.
	lastStart uint64

	queued  prometheus.Gauge
	delayed prometheus.Counter
}

// address is the limiter's state for one target address of a tenant. It is kept until its running
// checks finish, even if its probes are removed. Otherwise a tenant could exceed its concurrency
// limit by replacing its probes.
type address struct {
	addr            netip.Addr
	tenant          *tenant
	probes, running int
	// primary is the probe that has priority within the tenant's budget.
	primary *state
	// waiting holds the queued probes, ordered by due time.
	waiting   indexedHeap[*state]
	index     int
	lastStart uint64
}

func (t *tenant) heapIndex() *int { return &t.index }

// before sorts the tenant with the lowest health check load first. If the concurrency limit
// blocks the first tenant, it also blocks all others.
func (t *tenant) before(o *tenant) bool {
	return cmp.Or(cmp.Compare(t.minLoad(), o.minLoad()), cmp.Compare(t.lastStart, o.lastStart)) < 0
}

// minLoad returns the number of running checks of the tenant plus that of its least busy address.
// Only addresses with a queued check are considered.
func (t *tenant) minLoad() int { return t.running + t.waiting[0].running }

func (a *address) heapIndex() *int { return &a.index }
func (a *address) before(o *address) bool {
	return cmp.Or(cmp.Compare(a.running, o.running), cmp.Compare(a.lastStart, o.lastStart)) < 0
}

// canStart reports whether the limit allows another check of a.
func (p *limiter) canStart(a *address) bool { return a.running+a.tenant.running+p.running < p.limit }

// next returns the first queued check, or nil if there is none.
func (p *limiter) next() *state {
	if len(p.waiting) == 0 {
		return nil
	}
	return p.waiting[0].waiting[0].waiting[0]
}

// addressFor returns the record that counts a tenant's running and queued health checks for one target
// address, and creates it and the tenant's record if necessary. The limiter uses both counts to keep one slow
// target or tenant from taking all concurrent checks.
func (p *limiter) addressFor(id lb.TenantID, addr netip.Addr) *address {
	t := p.tenants[id]
	if t == nil {
		t = &tenant{id: id, addresses: map[netip.Addr]*address{}, index: -1, queued: p.metrics.waiting.WithLabelValues(string(id)), delayed: p.metrics.delayed.WithLabelValues(string(id))}
		p.tenants[id] = t
	}
	a := t.addresses[addr]
	if a == nil {
		a = &address{addr: addr, tenant: t, index: -1}
		t.addresses[addr] = a
	}
	return a
}

// register makes probe s count against the concurrency limit of address a.
func (p *limiter) register(s *state, a *address) {
	s.address = a
	a.probes++
}

// unregister removes a probe. A running check counts toward the limit until it finishes.
func (p *limiter) unregister(s *state) {
	p.dequeue(s)
	s.address.probes--
	p.prune(s.address)
}

// reassign makes probe s count against the concurrency limit of another tenant. Tenants can share a probe, and it
// counts only against its current owner. A running check keeps running, and a queued one joins the new queue.
func (p *limiter) reassign(s *state, to *address) {
	from := s.address
	wasQueued := s.queued
	p.dequeue(s)

	if s.running {
		p.addRunning(from, -1)
		p.addRunning(to, 1)
	}
	from.probes--
	p.register(s, to)
	p.prune(from)

	if wasQueued {
		p.enqueue(s)
	}
}

// enqueue queues a due check until the concurrency limit allows it to start.
func (p *limiter) enqueue(s *state) {
	s.queued = true
	heap.Push(&s.address.waiting, s)
	s.address.tenant.queued.Inc()
	p.reorder(s.address)
}

func (p *limiter) dequeue(s *state) {
	if !s.queued {
		return
	}
	s.queued = false
	heap.Remove(&s.address.waiting, s.index)
	s.address.tenant.queued.Dec()
	p.reorder(s.address)
}

// acquire counts probe s against the concurrency limit until release is called.
func (p *limiter) acquire(s *state, now time.Time) {
	if s.queued && now.Sub(s.next) > s.Check.Interval {
		s.address.tenant.delayed.Inc()
	}
	p.dequeue(s)
	p.sequence++
	s.running, s.address.lastStart, s.address.tenant.lastStart = true, p.sequence, p.sequence
	p.addRunning(s.address, 1)
}

func (p *limiter) release(s *state) {
	s.running = false
	p.addRunning(s.address, -1)
	p.prune(s.address)
}

func (p *limiter) addRunning(a *address, n int) {
	p.running += n
	a.tenant.running += n
	a.running += n
	p.reorder(a)
}

// reorder updates the positions of address a and its tenant in the queues of waiting checks.
func (p *limiter) reorder(a *address) {
	updateHeap(&a.tenant.waiting, a, len(a.waiting) > 0)
	updateHeap(&p.waiting, a.tenant, len(a.tenant.waiting) > 0)
}

// prune deletes the state of address a if it has no probes or running checks. If that was the
// tenant's last address, it also deletes the tenant's state.
func (p *limiter) prune(a *address) {
	if a.probes > 0 || a.running > 0 {
		return
	}
	t := a.tenant
	delete(t.addresses, a.addr)
	if len(t.addresses) > 0 {
		return
	}
	delete(p.tenants, t.id)
	p.metrics.waiting.DeleteLabelValues(string(t.id))
	p.metrics.delayed.DeleteLabelValues(string(t.id))
}
