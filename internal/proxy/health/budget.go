package health

import (
	"cmp"
	"container/heap"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
	"golang.org/x/time/rate"
)

// defaultRate is the default limit on one tenant's periodic checks per second.
const defaultRate = 1000

// budget limits the rate of one tenant's checks.
type budget struct {
	limit int
	// generation identifies the last SetProbes call that included the tenant.
	generation uint64
	// Each address has one primary probe: the one with the lowest port, which on a node is the
	// kube-proxy check that Services share. Primary probes are entitled to half of the limit.
	primary, secondary demand
	// early limits the checks that run ahead of their interval, including each probe's first.
	early *rate.Limiter
	// fallback limits the additional connections of fallbacks.
	fallback *rate.Limiter
}

// demand describes a set of probes that share a part of a budget.
type demand struct {
	probes    int
	perSecond float64
	// minInterval keeps the probes within their share. It is zero if they need no more than that.
	minInterval time.Duration
}

// fit sets d.minInterval if d's probes need more than their share of a tenant's limit on checks per second.
// Their share is what the tenant's other probes leave unused, but at least half.
func (d *demand) fit(limit float64, other demand) {
	if share := max(limit/2, limit-other.perSecond); d.perSecond > share {
		d.minInterval = time.Duration(float64(d.probes) / share * float64(time.Second))
	}
}

// demand returns the part of the tenant's budget that s counts against.
func (s *state) demand() *demand {
	if s.address.primary == s {
		return &s.budget.primary
	}
	return &s.budget.secondary
}

// interval returns the time between periodic checks that the tenant's budget allows.
func (s *state) interval() time.Duration { return max(s.Check.Interval, s.demand().minInterval) }

// byPort orders the probes of one address. The first becomes its primary probe.
func byPort(a, b *state) int {
	if a.Check.Port != b.Check.Port {
		return cmp.Compare(a.Check.Port, b.Check.Port)
	}
	return a.Check.Compare(b.Check)
}

// SetRateLimits sets the checks per second that each tenant may use, starting with the next call to
// SetProbes. Zero selects the default. The map must not be modified afterwards.
func (c *Checker) SetRateLimits(limits map[lb.TenantID]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rateLimits = limits
}

// Slowed returns an immutable snapshot of the checks that run less often than configured because of
// their tenant's rate limit.
func (c *Checker) Slowed() map[lb.TenantID]map[lb.Check]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slowed
}

// resetBudget returns a tenant's rate limit for health checks, with its demand cleared so that SetProbes can count it
// again. The token buckets carry over, so that changing the probes does not refill them.
func (c *Checker) resetBudget(id lb.TenantID, now time.Time) *budget {
	limit := cmp.Or(c.rateLimits[id], defaultRate)
	b := c.budgets[id]
	if b == nil {
		b = &budget{early: rate.NewLimiter(rate.Limit(limit), limit), fallback: rate.NewLimiter(rate.Limit(limit), limit)}
		c.budgets[id] = b
	}
	*b = budget{limit: limit, generation: c.generation, early: b.early, fallback: b.fallback}
	for _, allowance := range []*rate.Limiter{b.early, b.fallback} {
		allowance.SetLimitAt(now, rate.Limit(limit))
		allowance.SetBurstAt(now, limit)
	}
	return b
}

// applyBudgets slows the probes of each tenant that needs more checks per second than its limit allows, and records
// them for Slowed. If too many probes were added to start at once, it spreads their first checks over time.
//
// The probe with the lowest port at each address is primary, and the others are secondary. On a node, the primary
// probe is the kube-proxy check that Services share. Each of the two sets gets half of the limit, plus what the other
// leaves unused. A tenant with many checks for single Services therefore still notices a dead node quickly.
func (c *Checker) applyBudgets(added []*state, now time.Time) {
	for _, s := range c.probes {
		if p := s.address.primary; p == nil || p.removed || p.address != s.address || byPort(s, p) < 0 {
			s.address.primary = s
		}
	}
	for _, s := range c.probes {
		d := s.demand()
		d.probes++
		d.perSecond += 1 / s.Check.Interval.Seconds()
	}
	for id, b := range c.budgets {
		if b.generation != c.generation {
			c.metrics.demand.DeleteLabelValues(string(id))
			// Otherwise a tenant could refill its budget by removing and adding all of its probes.
			if b.early.TokensAt(now) >= float64(b.limit) {
				delete(c.budgets, id)
			}
			continue
		}
		b.primary.fit(float64(b.limit), b.secondary)
		b.secondary.fit(float64(b.limit), b.primary)
		c.metrics.demand.WithLabelValues(string(id)).Set((b.primary.perSecond + b.secondary.perSecond) / float64(b.limit))
	}
	c.slowed = map[lb.TenantID]map[lb.Check]bool{}
	for _, s := range c.probes {
		interval := s.interval()
		if interval > s.Check.Interval {
			if c.slowed[s.owner] == nil {
				c.slowed[s.owner] = map[lb.Check]bool{}
			}
			c.slowed[s.owner][s.Check] = true
		}
		if s.idle() && s.next.Sub(now) > 2*interval { // It was scheduled with a longer interval.
			c.reschedule(s, now.Add(backoff.Jitter(interval, 0, 1)))
		}
	}
	for _, s := range added {
		if b := s.budget; !b.early.AllowN(now, 1) {
			spread := time.Duration(s.demand().probes) * time.Second / time.Duration(b.limit)
			c.reschedule(s, now.Add(backoff.Jitter(spread, 0, 1)))
		}
	}
}

// expedite moves the next check of s forward to at, if the tenant's budget allows it. Callers use it when the
// target's health may have changed, for example because a client's connection failed.
func (c *Checker) expedite(s *state, at, now time.Time) {
	if s.idle() && at.Before(s.next) && s.budget.early.AllowN(now, 1) {
		c.reschedule(s, at)
	}
}

func (c *Checker) reschedule(s *state, at time.Time) {
	s.setNext(at)
	heap.Fix(&c.due, s.index)
}

// chargeFallback counts the additional connections that the last check made to node ports toward the tenant's rate
// limit. It delays the next check of s until that limit covers them.
func (s *state) chargeFallback(now time.Time) {
	if s.fallback == nil {
		return
	}
	for range s.fallback.connections { // One reservation cannot exceed the limit.
		s.notBefore = now.Add(s.budget.fallback.ReserveN(now, 1).DelayFrom(now))
	}
	s.setNext(s.next)
}

// setNext sets the time of the next check, but keeps any delay that chargeFallback has imposed.
func (s *state) setNext(at time.Time) {
	s.next = at
	if at.Before(s.notBefore) {
		s.next = s.notBefore
	}
}
