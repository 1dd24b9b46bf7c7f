package health

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// hintWindow covers the delay with which kube-proxy applies EndpointSlices, normally up to 1 s.
	hintWindow   = 3 * time.Second
	hintInterval = 100 * time.Millisecond
)

// hint predicts that the status of a probe is about to change. It ends with that change.
type hint struct {
	until time.Time
	// successors are the probes that are expected to pass when this one starts to fail.
	successors []*state
}

func (h hint) active(now time.Time) bool { return now.Before(h.until) }

func (h hint) hasHealthySuccessor() bool {
	return slices.ContainsFunc(h.successors, func(s *state) bool { return s.Status == lb.Healthy })
}

// Hint tells the Checker to expect that check passes on the ready addresses and fails on the
// others. For a few seconds, addresses whose status differs are checked frequently, and one result
// is enough to change it. A hint alone never changes a status.
func (c *Checker) Hint(check lb.Check, ready, others []netip.Addr) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	var successors []*state
	for i, a := range slices.Concat(ready, others) {
		s, isReady := c.probes[lb.Probe{Check: check, Address: a}], i < len(ready)
		if s == nil {
			continue
		}
		if isReady {
			successors = append(successors, s)
		}
		s.hint = hint{}
		if isReady != (s.Status == lb.Healthy) {
			s.hint = hint{until: now.Add(hintWindow), successors: successors}
			c.expedite(s, now, now)
		}
	}
	c.dispatch(now, 0)
}

// Recheck tells the Checker that the matching addresses have become reachable, as when a tenant's tunnel
// connects. Their failing checks run at once, and one success is enough, so that traffic resumes without
// waiting for several intervals.
func (c *Checker) Recheck(matches func(netip.Addr) bool) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.probes {
		if (s.Status == lb.Healthy && s.Err == nil) || !matches(s.Address) {
			continue
		}
		if s.Status != lb.Healthy {
			s.hint = hint{until: now.Add(s.Check.Timeout + hintWindow)} // A running check may still time out.
		}
		c.expedite(s, now, now)
	}
	c.dispatch(now, 0)
}
