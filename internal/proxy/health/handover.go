package health

import (
	"errors"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// handoverTimeout limits how long a Node whose Pod terminates waits for a successor. It starts at the last passed check.
const handoverTimeout = 15 * time.Second

// awaitsSuccessor reports whether s is the last Healthy Node of a Local Service, and may still forward although its
// check fails. Removing it before another Node passes would refuse all clients. The caller must hold c.mu.
func (c *Checker) awaitsSuccessor(s *state, now time.Time) bool {
	if s.Err == nil || s.Status != lb.Healthy || !c.mayStillForward(s, now) {
		return false
	}
	return !c.hasHealthyPeer(s, func(*state) bool { return true })
}

// hasHealthyPeer reports whether another Healthy Node of the same Local Service and IP family matches.
func (c *Checker) hasHealthyPeer(s *state, matches func(*state) bool) bool {
	for address, health := range c.statuses.get()[s.Check] {
		if health != lb.Healthy || address == s.Address || address.Is4() != s.Address.Is4() {
			continue
		}
		// Another tenant can have a Service with the same health port.
		if other := c.probes[lb.Probe{Check: s.Check, Address: address}]; other.owner == s.owner && matches(other) {
			return true
		}
	}
	return false
}

// mayStillForward reports whether a Node of a Service with externalTrafficPolicy Local probably still
// forwards although its health port stalls or returns an error status, as when its Pod is being replaced.
// That requires a ready Pod on some Node, and a passed check within handoverTimeout. awaitsSuccessor uses it
// to keep the Service's last Healthy Node.
func (c *Checker) mayStillForward(s *state, now time.Time) bool {
	// If the hub is slow or unreachable, the fallback still lists the old Pod's Node.
	hasReadyPod := slices.ContainsFunc(c.fallbacks[s.owner][s.Check], func(f *lb.Fallback) bool { return f.Local && len(f.Nodes) > 0 })
	if !hasReadyPod {
		return false
	}

	// The health port fails as soon as the Pod terminates, but the Node still forwards to that Pod.
	var status statusError
	return (isStall(s.Err) || errors.As(s.Err, &status)) && now.Sub(s.history.passed) < handoverTimeout
}
