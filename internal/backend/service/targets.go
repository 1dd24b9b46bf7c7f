package service

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/translate"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// targetObserver derives the state of targets from EndpointSlices. A Service does not report open
// connections, so a target counts as drained once it has not been ready in any slice for the drain
// timeout. The slices are read from the API server. They include those of other controllers,
// because the Service routes to all of them.
type endpoints struct {
	of      types.NamespacedName
	service string
	settle  time.Duration
	now     func() time.Time
	list    func(context.Context) ([]discoveryv1.EndpointSlice, error)

	slices []discoveryv1.EndpointSlice
	read   bool
	next   time.Duration
}

// Targets implements backend.Backend.
func (s *Services) Targets(req backend.TargetRequest) backend.TargetObserver {
	l, class := req.LoadBalancer, req.Class
	e := &endpoints{of: client.ObjectKeyFromObject(l), service: NameOf(l.Name), settle: settle(l, class), now: s.Now}
	e.list = func(ctx context.Context) ([]discoveryv1.EndpointSlice, error) {
		list := &discoveryv1.EndpointSliceList{}
		if err := s.Reader.List(ctx, list, client.InNamespace(l.Namespace), client.MatchingLabels{discoveryv1.LabelServiceName: e.service}); err != nil {
			return nil, fmt.Errorf("listing the EndpointSlices of Service %s/%s: %w", l.Namespace, e.service, err)
		}
		return list.Items, nil
	}
	return e
}

// effectiveDrainTimeout returns the drain timeout of l, or the Machine hooks' maxWait if the
// timeout is unlimited.
func settle(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) time.Duration {
	if d := translate.DrainTimeout(l, class); d > 0 {
		return d
	}
	return machines.Held(translate.KindOf(l), l).MaxWait
}

func (e *endpoints) State() backend.ObserverState { return backend.ObserverState{RequeueAfter: e.next} }

func (e *endpoints) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entered func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) lifecycle.Sight, error) {
	if !e.read {
		var err error
		if e.slices, err = e.list(ctx); err != nil {
			return nil, err
		}
		e.read = true
	}
	out := make([]lifecycle.Sight, len(g.Spec.Targets))
	for at := range g.Spec.Targets {
		t := &g.Spec.Targets[at]
		entry := entered(t)
		if g.Drains(at) {
			out[at] = e.leaves(t, entry)
		} else {
			out[at] = e.serves(g, t)
		}
	}
	return func(at int) lifecycle.Sight { return out[at] }, nil
}

func (e *endpoints) leaves(t *v1alpha1.Target, entry *backend.TargetEntry) lifecycle.Sight {
	s := lifecycle.Sight{By: "Service " + e.service}
	_, ready := e.find(t, func(*discoveryv1.EndpointSlice) bool { return true })
	if ready != "" {
		entry.IdleSince = time.Time{}
		s.Waits = fmt.Sprintf("the target is still ready in EndpointSlice %s", ready)
		return s
	}
	if entry.IdleSince.IsZero() {
		entry.IdleSince = e.now()
	}
	since := entry.IdleSince
	left := e.settle - e.now().Sub(since)
	if left <= 0 {
		s.Gone = true
		return s
	}
	if e.next == 0 || left < e.next {
		e.next = left
	}
	s.Waits = fmt.Sprintf("the target gets no new connections, and existing ones have until %s to finish", since.Add(e.settle).UTC().Format(time.RFC3339))
	return s
}

// observeServing reports a target as healthy if it is ready in one of the LoadBalancer's own
// EndpointSlices.
func (e *endpoints) serves(g *v1alpha1.TargetGroup, t *v1alpha1.Target) lifecycle.Sight {
	s := lifecycle.Sight{By: "Service " + e.service, Live: 1}
	listed, ready := e.find(t, func(s *discoveryv1.EndpointSlice) bool { return LoadBalancerOf(s) == e.of.Name })
	switch {
	case ready != "":
		s.Healthy = 1
		return s
	case listed == "":
		s.Why = "no EndpointSlice lists the target; only targets with an IP address are supported"
	case t.Ready != nil && !*t.Ready && g.Labels[v1alpha1.LabelGeneratedFrom] == string(lifecycle.Nodes):
		s.Why = "the Node is not ready"
	case t.Ready != nil && !*t.Ready:
		s.Why = "the Machine is not ready; see the conditions APIServerPodHealthy and NodeReady"
	default:
		s.Why = fmt.Sprintf("the target is not ready in EndpointSlice %s", listed)
	}
	s.Unhealthy = 1
	return s
}

// find returns the name of the first matching EndpointSlice that lists t, and of the first in which
// t is ready. Either may be empty.
func (e *endpoints) find(t *v1alpha1.Target, which func(*discoveryv1.EndpointSlice) bool) (listed, ready string) {
	var own []netip.Addr
	for _, a := range t.Addresses {
		if ip, err := netip.ParseAddr(a); err == nil {
			own = append(own, ip.Unmap())
		}
	}
	for i := range e.slices {
		s := &e.slices[i]
		if !which(s) {
			continue
		}
		for _, x := range s.Endpoints {
			if !slices.ContainsFunc(x.Addresses, func(a string) bool {
				ip, err := netip.ParseAddr(a)
				return err == nil && slices.Contains(own, ip.Unmap())
			}) {
				continue
			}
			if listed == "" {
				listed = s.Name
			}
			if r := x.Conditions.Ready; ready == "" && (r == nil || *r) { // A nil condition means ready.
				ready = s.Name
			}
		}
	}
	return listed, ready
}
