package epoch

import (
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"k8s.io/apimachinery/pkg/types"
)

// waitTracker distinguishes the restart of a frozen proxy from another hub restore. Both raise the
// epoch, because the proxy cannot tell them apart. The manager can: a restore restarts it, which
// clears this state.
type waitTracker struct {
	mu      sync.Mutex
	tenants map[types.UID]tenantWait
	// proxies maps each proxy that reports HubChanged to the lowest epoch that it has reported to
	// this manager.
	proxies map[string]int64
}

// tenantWait holds a Tenant's resync deadline and the agent's Lease renew time when the deadline
// was first seen. renewed is true if the agent has renewed since.
type tenantWait struct {
	until, renewal string
	renewed        bool
}

func newWaitTracker() waitTracker {
	return waitTracker{tenants: map[types.UID]tenantWait{}, proxies: map[string]int64{}}
}

// observeProxies records the epochs of proxies that report HubChanged. It ignores a proxy until it
// renews its Lease, because its status may come from a backup.
func (w *waitTracker) observeProxies(proxies []*ack.Proxy) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := map[string]int64{}
	for _, p := range proxies {
		epoch, seen := w.proxies[p.Name]
		switch {
		case p.HubChanged == "" || p.OutOfService:
		case p.Live && p.Renewed && (!seen || p.Epoch < epoch):
			next[p.Name] = p.Epoch
		case seen:
			next[p.Name] = epoch
		}
	}
	w.proxies = next
}

// restarted reports whether the epoch was raised only by proxies that already reported HubChanged
// before hubEpoch, which means that they restarted. The caller must hold w.mu.
func (w *waitTracker) restarted(hubEpoch int64, proxies []*ack.Proxy) (restarted bool) {
	for _, p := range proxies {
		if p.OutOfService || p.HubChanged == "" || p.Epoch < hubEpoch {
			continue
		}
		if epoch, seen := w.proxies[p.Name]; !seen || epoch >= hubEpoch {
			return false
		}
		restarted = true
	}
	return restarted
}

// observeTenant records a Tenant's deadline and reports whether it still applies in a raised epoch.
// It does if only proxy restarts raised the epoch and the agent was down throughout, so that none
// of its writes can have been lost.
func (w *waitTracker) observeTenant(t *v1alpha1.Tenant, a agent, raised bool, proxies []*ack.Proxy) (keepDeadline bool) {
	until := t.Annotations[v1alpha1.AnnotationRetainUntil]
	w.mu.Lock()
	defer w.mu.Unlock()
	state, ok := w.tenants[t.UID]
	if !ok || state.until != until {
		if raised {
			return false
		}
		state = tenantWait{until: until, renewal: a.renewal}
	}
	state.renewed = state.renewed || a.renewal != "" && a.renewal != state.renewal
	w.tenants[t.UID] = state
	return a.liveness == agentExpired && !state.renewed && w.restarted(t.Status.HubEpoch, proxies)
}

func (w *waitTracker) forget(tenant types.UID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.tenants, tenant)
}
