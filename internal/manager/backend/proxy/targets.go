package proxy

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// targetObserver derives the state of a LoadBalancer's targets from the proxies' reports.
type targetObserver struct {
	pool       string
	all        []*proxystate.Proxy
	proxiesFor func(context.Context, *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error)
}

// Targets implements backend.Backend.
func (b *Backend) Targets(req backend.TargetRequest) backend.TargetObserver {
	if req.Class == nil || req.Class.Spec.Proxy == nil {
		return &targetObserver{all: b.Tracker.All(), proxiesFor: b.ProxiesFor} // The class names no proxy pool, so consider the proxies of all pools.
	}
	pool := req.Class.Spec.Proxy.Pool
	return &targetObserver{pool: pool, all: b.Tracker.Pool(pool), proxiesFor: b.ProxiesFor}
}

func (p *targetObserver) State() backend.ObserverState {
	return backend.ObserverState{Paused: p.paused(), CleanupBlocked: p.cleanupBlocked(), ProxyPool: p.pool}
}

// paused returns why the proxies' reports about targets cannot be trusted, or "". That is the case while a
// proxy of the pool is frozen, because it does not follow the hub's TargetGroups.
func (p *targetObserver) paused() string {
	if p.pool == "" {
		return "" // The LoadBalancer has no proxy pool.
	}
	if frozen := slices.DeleteFunc(slices.Clone(p.all), func(x *proxystate.Proxy) bool { return x.OutOfService || !x.Frozen() }); len(frozen) > 0 {
		return proxystate.FrozenMessage(frozen)
	}
	return ""
}

// cleanupBlocked returns why the deletion hooks must stay on the Machines of a deleted LoadBalancer, or "".
// They must stay while a proxy may have connections that the hub does not know about.
func (p *targetObserver) cleanupBlocked() string {
	switch t := proxystate.FindBlockers(p.all); {
	case len(t.Frozen) > 0:
		return proxystate.FrozenMessage(t.Frozen)
	case len(t.Unverified) > 0:
		// Until the proxy renews its Lease, its status may come from a backup and hide open
		// connections. Wait for the Lease to be renewed or to expire.
		return fmt.Sprintf("proxy %s has not renewed its Lease since this manager started", t.Unverified[0].Name)
	}
	return ""
}

// Observe implements backend.TargetObserver. If the LoadBalancer's proxy pool has no proxy that could
// report on g, no target counts as drained.
func (p *targetObserver) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entryOf func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	relevant, err := p.proxiesFor(ctx, g)
	if err != nil {
		return nil, err
	}
	seen := (&machines.Group{Object: g, Proxies: relevant, Since: func(t *v1alpha1.Target) proxystate.Version { return entryOf(t).Version }}).Observe
	if p.pool == "" || slices.ContainsFunc(relevant, func(x *proxystate.Proxy) bool { return x.Pool == p.pool }) {
		return seen, nil
	}
	return func(at int) targetstate.TargetObservation {
		s := seen(at)
		if s.Drained { // The target only looks drained, because no proxy is there to report its connections.
			s.Drained, s.Observer, s.WaitReason = false, "pool "+p.pool, "no proxy is registered with this hub; if the hub was replaced, proxies of the old hub may still send traffic to the target"
		}
		return s
	}, nil
}
