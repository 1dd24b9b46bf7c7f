package proxy

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
)

// targetObserver derives the state of a LoadBalancer's targets from the proxies' reports.
type proxies struct {
	of    string
	all   []*ack.Proxy
	asked func(context.Context, *v1alpha1.TargetGroup) ([]*ack.Proxy, error)
}

// Targets implements backend.Backend.
func (b *Backend) Targets(req backend.TargetRequest) backend.TargetObserver {
	if req.Class == nil || req.Class.Spec.Proxy == nil {
		return &proxies{all: b.Fleet.All(), asked: b.ProxiesFor} // Any pool may have served it.
	}
	pool := req.Class.Spec.Proxy.Pool
	return &proxies{of: pool, all: b.Fleet.Pool(pool), asked: b.ProxiesFor}
}

func (p *proxies) State() backend.ObserverState {
	return backend.ObserverState{Paused: p.paused(), CleanupBlocked: p.cleanupBlocked(), ProxyPool: p.of}
}

func (p *proxies) paused() string {
	if p.of == "" {
		return "" // The LoadBalancer has no proxy pool.
	}
	if frozen := slices.DeleteFunc(slices.Clone(p.all), func(x *ack.Proxy) bool { return x.Out || !x.Frozen() }); len(frozen) > 0 {
		return ack.FrozenText(frozen)
	}
	return ""
}

func (p *proxies) cleanupBlocked() string {
	switch t := ack.JudgeTrouble(p.all); {
	case len(t.Frozen) > 0:
		return ack.FrozenText(t.Frozen)
	case len(t.Unseen) > 0:
		// The proxy's next update may report that the hub was restored. The wait ends when its Lease is
		// renewed or expires.
		return fmt.Sprintf("proxy %s has not renewed its Lease since this manager started", t.Unseen[0].Name)
	}
	return ""
}

func (p *proxies) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) lifecycle.Sight, error) {
	asked, err := p.asked(ctx, g)
	if err != nil {
		return nil, err
	}
	seen := (&machines.Group{Object: g, Proxies: asked, Since: func(t *v1alpha1.Target) ack.Version { return entered(t).Version }}).Seen
	if p.of == "" || slices.ContainsFunc(asked, func(x *ack.Proxy) bool { return x.Pool == p.of }) {
		return seen, nil
	}
	return func(at int) lifecycle.Sight {
		s := seen(at)
		if s.Gone { // No proxy confirmed this. After a move, proxies may still use the previous hub.
			s.Gone, s.By, s.Waits = false, "pool "+p.of, "no proxy is registered with this hub, and proxies that use a previous hub may still send traffic to the target"
		}
		return s
	}, nil
}
