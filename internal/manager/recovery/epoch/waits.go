package epoch

import (
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
)

// waitTracker ensures that proxy restarts do not extend the deadline by which agents must
// resynchronize after the hub is restored from a backup. A proxy that restarts during recovery
// reports the same restore again, as if it were new. A real second restore is still detected,
// because it restarts the manager, which clears the waitTracker.
type waitTracker struct {
	mu      sync.Mutex
	tenants map[types.UID]tenantWait
	// proxies maps each proxy that detected a hub restore to the lowest restore counter (epoch) that
	// it has reported.
	proxies map[string]int64
}

// tenantWait tracks the wait for one agent to sync its objects again after the hub is restored from
// a backup. until is when the wait ends. renewal is the renewTime of the agent's Lease when the
// wait began, and renewed is true if the agent has renewed the Lease since.
type tenantWait struct {
	until, renewal string
	renewed        bool
}

func newWaitTracker() waitTracker {
	return waitTracker{tenants: map[types.UID]tenantWait{}, proxies: map[string]int64{}}
}

// observeProxies remembers which proxies have detected a hub restore. A proxy that has not renewed its Lease
// yet is ignored, because its Proxy status may come from the backup. If such a proxy restarts, it reports the
// same restore as a new one. The record lets restarted recognize that, so that an agent that is down does not
// get a new deadline.
func (w *waitTracker) observeProxies(proxies []*proxystate.Proxy) {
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

// restarted reports whether an apparently new hub restore is only the previous one, reported again
// by proxies that restarted. The caller must hold w.mu.
func (w *waitTracker) restarted(hubEpoch int64, proxies []*proxystate.Proxy) (restarted bool) {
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

// observeTenant records whether a Tenant's agent has renewed its Lease since the hub was restored
// from a backup.
//
// Each newly reported restore normally gives the agent a new deadline for resynchronizing.
// observeTenant returns true if the existing deadline must stay instead, because the agent has been
// down the whole time and restarted proxies are merely reporting the same restore again.
func (w *waitTracker) observeTenant(t *v1alpha1.Tenant, a agent, raised bool, proxies []*proxystate.Proxy) (keepDeadline bool) {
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
