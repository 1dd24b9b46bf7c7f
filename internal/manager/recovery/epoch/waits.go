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
type waits struct {
	mu      sync.Mutex
	tenants map[types.UID]watched
	// proxies maps each proxy that reports HubChanged to the lowest epoch that it has reported to
	// this manager.
	proxies map[string]int64
}

// tenantWait holds a Tenant's resync deadline and the agent's Lease renew time when the deadline
// was first seen. renewed is true if the agent has renewed since.
type watched struct {
	until, renewal string
	heard          bool
}

func newWaits() waits { return waits{tenants: map[types.UID]watched{}, proxies: map[string]int64{}} }

// observeProxies records the epochs of proxies that report HubChanged. It ignores a proxy until it
// renews its Lease, because its status may come from a backup.
func (w *waits) see(proxies []*ack.Proxy) {
	w.mu.Lock()
	defer w.mu.Unlock()
	next := map[string]int64{}
	for _, p := range proxies {
		epoch, seen := w.proxies[p.Name]
		switch {
		case p.HubChanged == "" || p.Out:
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
func (w *waits) restarted(told int64, proxies []*ack.Proxy) (restarted bool) {
	for _, p := range proxies {
		if p.Out || p.HubChanged == "" || p.Epoch < told {
			continue
		}
		if epoch, seen := w.proxies[p.Name]; !seen || epoch >= told {
			return false
		}
		restarted = true
	}
	return restarted
}

// observeTenant records a Tenant's deadline and reports whether it still applies in a raised epoch.
// It does if only proxy restarts raised the epoch and the agent was down throughout, so that none
// of its writes can have been lost.
func (w *waits) watch(t *v1alpha1.Tenant, a agent, raised bool, proxies []*ack.Proxy) (goesOn bool) {
	until := t.Annotations[v1alpha1.AnnotationHeldUntil]
	w.mu.Lock()
	defer w.mu.Unlock()
	is, ok := w.tenants[t.UID]
	if !ok || is.until != until {
		if raised {
			return false
		}
		is = watched{until: until, renewal: a.renewal}
	}
	is.heard = is.heard || a.renewal != "" && a.renewal != is.renewal
	w.tenants[t.UID] = is
	return a.liveness == agentExpired && !is.heard && w.restarted(t.Status.HubEpoch, proxies)
}

func (w *waits) end(tenant types.UID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.tenants, tenant)
}
