package health

import (
	"cmp"
	"container/heap"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// limiter bounds concurrent checks using dynamic thresholds, as shared-buffer network switches do.
// A check may start if the running checks of its address, of its tenant and of the whole Checker
// add up to less than the limit. Otherwise it is queued.
//
// One tenant can therefore use at most half of the slots and one address a third. These shares
// shrink as more tenants become busy, which leaves slots for idle tenants.
//
// A free slot goes to the tenant and address with the fewest running checks. Ties go to the least
// recently served.
type places struct {
	limit   int
	metrics *metrics

	running int
	tenants map[lb.TenantID]*tenant
	// waiting holds the tenants that have queued checks.
	waiting pile[*tenant]
	// sequence counts the checks started so far.
	turns uint64
}

// tenant is the limiter's state for one tenant. It exists while the tenant has addresses.
type tenant struct {
	id        lb.TenantID
	addresses map[netip.Addr]*address
	running   int
	// waiting holds the addresses that have queued checks.
	waiting pile[*address]
	at      int
	// lastStart is the sequence number of the tenant's most recently started check.
	turn uint64

	waits prometheus.Gauge
	late  prometheus.Counter
}

// address is the limiter's state for one target address of a tenant. It exists while it has probes
// or running checks, so a tenant cannot bypass the limit by replacing its probes.
type address struct {
	addr            netip.Addr
	tenant          *tenant
	probes, running int
	// waiting holds the queued probes, ordered by due time.
	waiting pile[*state]
	at      int
	turn    uint64
}

func (t *tenant) place() *int { return &t.at }

// before orders tenants by load. If the first tenant cannot start a check, no other tenant can.
func (t *tenant) before(o *tenant) bool {
	return cmp.Or(cmp.Compare(t.fewest(), o.fewest()), cmp.Compare(t.turn, o.turn)) < 0
}

// minLoad returns the running checks of the tenant plus those of its least busy queued address.
func (t *tenant) fewest() int { return t.running + t.waiting[0].running }

func (a *address) place() *int { return &a.at }
func (a *address) before(o *address) bool {
	return cmp.Or(cmp.Compare(a.running, o.running), cmp.Compare(a.turn, o.turn)) < 0
}

// canStart reports whether the limit allows another check of a.
func (p *places) may(a *address) bool { return a.running+a.tenant.running+p.running < p.limit }

// next returns the first queued check, or nil if there is none.
func (p *places) next() *state {
	if len(p.waiting) == 0 {
		return nil
	}
	return p.waiting[0].waiting[0].waiting[0]
}

// addressFor returns the state for a tenant's address, creating it if needed.
func (p *places) of(id lb.TenantID, addr netip.Addr) *address {
	t := p.tenants[id]
	if t == nil {
		t = &tenant{id: id, addresses: map[netip.Addr]*address{}, at: -1, waits: p.metrics.waiting.WithLabelValues(string(id)), late: p.metrics.late.WithLabelValues(string(id))}
		p.tenants[id] = t
	}
	a := t.addresses[addr]
	if a == nil {
		a = &address{addr: addr, tenant: t, at: -1}
		t.addresses[addr] = a
	}
	return a
}

// register charges the probe s to the address a.
func (p *places) join(s *state, a *address) {
	s.of = a
	a.probes++
}

// unregister removes a probe. If its check is running, the check keeps its slot until it finishes.
func (p *places) leave(s *state) {
	p.stopWaiting(s)
	s.of.probes--
	p.drop(s.of)
}

// move charges a probe, and its running or queued check, to another tenant's address entry.
func (p *places) move(s *state, to *address) {
	from, waits := s.of, s.waits
	p.stopWaiting(s)
	if s.running {
		p.add(from, -1)
		p.add(to, 1)
	}
	from.probes--
	p.join(s, to)
	p.drop(from)
	if waits {
		p.wait(s)
	}
}

// enqueue queues a due check until a slot is free.
func (p *places) wait(s *state) {
	s.waits = true
	heap.Push(&s.of.waiting, s)
	s.of.tenant.waits.Inc()
	p.sort(s.of)
}

func (p *places) stopWaiting(s *state) {
	if !s.waits {
		return
	}
	s.waits = false
	heap.Remove(&s.of.waiting, s.at)
	s.of.tenant.waits.Dec()
	p.sort(s.of)
}

// acquire takes a slot for s, which it holds until release is called.
func (p *places) begin(s *state, now time.Time) {
	if s.waits && now.Sub(s.next) > s.Check.Interval {
		s.of.tenant.late.Inc()
	}
	p.stopWaiting(s)
	p.turns++
	s.running, s.of.turn, s.of.tenant.turn = true, p.turns, p.turns
	p.add(s.of, 1)
}

func (p *places) end(s *state) {
	s.running = false
	p.add(s.of, -1)
	p.drop(s.of)
}

func (p *places) add(a *address, n int) {
	p.running += n
	a.tenant.running += n
	a.running += n
	p.sort(a)
}

// reorder updates the queue positions of a and its tenant.
func (p *places) sort(a *address) {
	sort(&a.tenant.waiting, a, len(a.waiting) > 0)
	sort(&p.waiting, a.tenant, len(a.tenant.waiting) > 0)
}

// prune deletes a if it has no probes or running checks, and deletes its tenant if no address is
// left.
func (p *places) drop(a *address) {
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
	p.metrics.late.DeleteLabelValues(string(t.id))
}
