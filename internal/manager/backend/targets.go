package backend

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// TargetPollInterval is how often to call TargetObserver.Observe if no watch reports changes to the
// state of the targets.
const TargetPollInterval = 15 * time.Second

// TargetRequest is the input that a backend needs to create a TargetObserver for a LoadBalancer.
type TargetRequest struct {
	LoadBalancer *clusterv1.LoadBalancer
	// Class is nil if it does not exist or the LoadBalancer needs none.
	Class *v1alpha1.LoadBalancerClass
	// Annotations looks up a Machine or Node by UID and returns its annotations. It returns false if
	// there is no such object.
	Annotations func(uid string) (map[string]string, bool)
}

// TargetObserver reports whether a backend sends traffic to the targets of one LoadBalancer. It must
// not report a target as gone based on missing, stale or ambiguous information.
type TargetObserver interface {
	// Observe returns a function that gives the status of the target at an index of g.Spec.Targets.
	Observe(ctx context.Context, g *v1alpha1.TargetGroup, entryOf func(*v1alpha1.Target) *TargetEntry) (func(at int) targetstate.TargetObservation, error)
	State() ObserverState
}

// ObserverState holds the results of a TargetObserver that concern the whole LoadBalancer rather
// than a single target.
type ObserverState struct {
	// Paused, if set, explains why the backend's reports cannot be trusted now. The caller must then
	// leave all targets as they are.
	Paused string
	// CleanupBlocked, if set, explains why the caller must not yet remove its Cluster API deletion
	// hooks from the Machines of a LoadBalancer that is being deleted.
	CleanupBlocked string
	// ProxyPool names the pool of proxies that report on the targets, if any. The caller must
	// reconcile the LoadBalancer when those reports change.
	ProxyPool string
	// RequeueAfter is how long to wait before calling Observe again. Observe sets it. It is zero if a
	// watch makes polling unnecessary.
	RequeueAfter time.Duration
}

// TargetEntry records when a target's state or addresses last changed, so that backend reports from
// before that change can be ignored. The caller keeps the entry between reconciles and resets it
// when the target changes.
type TargetEntry struct {
	// Version and Generation are the TargetGroup's resource version and generation when the target
	// last changed.
	Version    proxystate.Version
	Generation int64
	// IdleSince is when the target stopped getting new connections. Backends that cannot count
	// connections measure the drain timeout from it.
	IdleSince time.Time
}

// Targets returns the TargetObserver of the backend that implements req.LoadBalancer. If that
// backend is unknown, it returns the default backend's observer and false.
func (r Registry) Targets(req TargetRequest) (_ TargetObserver, known bool) {
	i := slices.IndexFunc(r, func(b Backend) bool { return b.Claim(&Request{LoadBalancer: req.LoadBalancer}) == ClaimTargets })
	if i < 0 {
		i = r.indexOf(req.LoadBalancer, req.Class)
	}
	if i <= 0 {
		return r[0].Targets(req), i == 0
	}
	return &withProxies{current: r[i].Targets(req), proxies: r[0].Targets(TargetRequest{LoadBalancer: req.LoadBalancer})}, true
}

// withProxies is the TargetObserver for a LoadBalancer whose backend is not Fairlead's proxies. It
// reports a target as drained only if both that backend and the proxies do. The LoadBalancerClass
// may have used the proxies earlier, so they may still have open connections.
type withProxies struct {
	current, proxies TargetObserver
	waiting          bool
}

func (b *withProxies) State() ObserverState {
	s := b.current.State()
	if b.waiting {
		s.RequeueAfter = min(cmp.Or(s.RequeueAfter, TargetPollInterval), TargetPollInterval)
	}
	return s
}

// Observe implements TargetObserver. It returns the current backend's observations, except that a draining
// target is not drained until the proxies confirm it too.
func (b *withProxies) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entryOf func(*v1alpha1.Target) *TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	observeCurrent, err := b.current.Observe(ctx, g, entryOf)
	if err != nil {
		return nil, err
	}
	observeProxies, err := b.proxies.Observe(ctx, g, entryOf)
	if err != nil {
		return nil, err
	}
	pending := map[int]targetstate.TargetObservation{}
	for at := range g.Spec.Targets {
		if !g.IsDraining(at) {
			continue
		}
		if s := observeProxies(at); !s.Drained {
			pending[at], b.waiting = s, true
		}
	}
	return func(at int) targetstate.TargetObservation {
		s := observeCurrent(at)
		proxies, waits := pending[at]
		switch {
		case !waits:
			return s
		case s.Drained:
			return proxies
		}
		s.WaitReason = strings.TrimSuffix(s.WaitReason, ".") + "; also waiting for proxies: " + proxystate.FormatWaiting(proxies.PendingProxies)
		return s
	}, nil
}
