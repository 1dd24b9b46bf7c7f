package health

import (
	"errors"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

// handoverTimeout is how long the last Node of a Local Service stays Healthy after its health port last passed.
const handoverTimeout = 15 * time.Second

// awaitsSuccessor reports whether s is the last Healthy Node of a Local Service whose Pod may be moving. Its health port
// fails once the Pod terminates, but kube-proxy still forwards to that Pod. Removing the Node before the kube-proxy
// of another one has caught up would refuse all clients. The caller must hold c.mu.
func (c *Checker) awaitsSuccessor(s *state, now time.Time) bool {
	if s.Err == nil || s.Status != lb.Healthy || now.Sub(s.history.answered) >= handoverTimeout {
		return false
	}

	// If the hub is slow or unreachable, the fallback still lists the old Pod's Node.
	hasReadyPod := slices.ContainsFunc(c.fallbacks[s.owner][s.Check], func(f *lb.Fallback) bool {
		return f.Local && len(f.Nodes) > 0
	})
	var status statusError
	if !hasReadyPod || !errors.As(s.Err, &status) {
		return false
	}

	for address, health := range c.statuses.get()[s.Check] {
		if health != lb.Healthy || address == s.Address {
			continue
		}
		// Another tenant can have a Service with the same health port.
		if other := c.probes[lb.Probe{Check: s.Check, Address: address}]; other.owner == s.owner && address.Is4() == s.Address.Is4() {
			return false
		}
	}
	return true
}
