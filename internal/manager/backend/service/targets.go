package service

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// targetObserver derives the state of targets from EndpointSlices. A Service does not report open
// connections, so a target counts as drained once it has not been ready in any slice for the drain
// timeout. The slices are read from the API server. They include those of other controllers,
// because the Service routes to all of them.
type targetObserver struct {
	loadBalancer types.NamespacedName
	service      string
	drainTimeout time.Duration
	now          func() time.Time
	list         func(context.Context) ([]discoveryv1.EndpointSlice, error)

	slices []discoveryv1.EndpointSlice
	read   bool
	next   time.Duration
}

// Targets implements backend.Backend.
func (s *Backend) Targets(req backend.TargetRequest) backend.TargetObserver {
	l, class := req.LoadBalancer, req.Class
	e := &targetObserver{loadBalancer: client.ObjectKeyFromObject(l), service: NameOf(l.Name), drainTimeout: effectiveDrainTimeout(l, class), now: s.Now}
	e.list = func(ctx context.Context) ([]discoveryv1.EndpointSlice, error) {
		list := &discoveryv1.EndpointSliceList{}
		if err := s.Reader.List(ctx, list, client.InNamespace(l.Namespace), client.MatchingLabels{discoveryv1.LabelServiceName: e.service}); err != nil {
			return nil, fmt.Errorf("listing the EndpointSlices of Service %s/%s: %w", l.Namespace, e.service, err)
		}
		return list.Items, nil
	}
	return e
}

// effectiveDrainTimeout returns the drain timeout of l. If that is unlimited, it returns the
// longest time that a Machine's deletion may be delayed.
func effectiveDrainTimeout(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) time.Duration {
	if d := translate.DrainTimeout(l, class); d > 0 {
		return d
	}
	return machines.HookPolicy(translate.KindOf(l), l).MaxWait
}

func (e *targetObserver) State() backend.ObserverState {
	return backend.ObserverState{RequeueAfter: e.next}
}

// Observe implements backend.TargetObserver. It reads from the hub's EndpointSlices whether each target of g
// is healthy or, if it is draining, has finished. It lists the EndpointSlices only once for all groups.
func (e *targetObserver) Observe(ctx context.Context, g *v1alpha1.TargetGroup, entryOf func(*v1alpha1.Target) *backend.TargetEntry) (func(at int) targetstate.TargetObservation, error) {
	if !e.read {
		var err error
		if e.slices, err = e.list(ctx); err != nil {
			return nil, err
		}
		e.read = true
	}
	out := make([]targetstate.TargetObservation, len(g.Spec.Targets))
	for at := range g.Spec.Targets {
		t := &g.Spec.Targets[at]
		entry := entryOf(t)
		if g.IsDraining(at) {
			out[at] = e.observeDraining(t, entry)
		} else {
			out[at] = e.observeServing(g, t)
		}
	}
	return func(at int) targetstate.TargetObservation { return out[at] }, nil
}

// observeDraining reports a target as drained once it has not been ready in any EndpointSlice for the drain
// timeout. It records the start of that period in entry, and requests another check at its end.
func (e *targetObserver) observeDraining(t *v1alpha1.Target, entry *backend.TargetEntry) targetstate.TargetObservation {
	s := targetstate.TargetObservation{Observer: "Service " + e.service}
	_, ready := e.find(t, func(*discoveryv1.EndpointSlice) bool { return true })
	if ready != "" {
		entry.IdleSince = time.Time{}
		s.WaitReason = fmt.Sprintf("the target is still ready in EndpointSlice %s", ready)
		return s
	}
	if entry.IdleSince.IsZero() {
		entry.IdleSince = e.now()
	}
	since := entry.IdleSince
	left := e.drainTimeout - e.now().Sub(since)
	if left <= 0 {
		s.Drained = true
		return s
	}
	if e.next == 0 || left < e.next {
		e.next = left
	}
	s.WaitReason = fmt.Sprintf("the target gets no new connections, and existing ones have until %s to finish", since.Add(e.drainTimeout).UTC().Format(time.RFC3339))
	return s
}

// observeServing reports a target as healthy if it is ready in one of the LoadBalancer's own
// EndpointSlices.
func (e *targetObserver) observeServing(g *v1alpha1.TargetGroup, t *v1alpha1.Target) targetstate.TargetObservation {
	s := targetstate.TargetObservation{Observer: "Service " + e.service, Live: 1}
	listed, ready := e.find(t, func(s *discoveryv1.EndpointSlice) bool { return LoadBalancerOf(s) == e.loadBalancer.Name })
	switch {
	case ready != "":
		s.Healthy = 1
		return s
	case listed == "":
		s.UnhealthyReason = "no EndpointSlice lists the target; only targets with an IP address are supported"
	case t.Ready != nil && !*t.Ready && g.Labels[v1alpha1.LabelGeneratedFrom] == string(targetstate.Nodes):
		s.UnhealthyReason = "the Node is not ready"
	case t.Ready != nil && !*t.Ready:
		s.UnhealthyReason = "the Machine is not ready; see the conditions APIServerPodHealthy and NodeReady"
	default:
		s.UnhealthyReason = fmt.Sprintf("the target is not ready in EndpointSlice %s", listed)
	}
	s.Unhealthy = 1
	return s
}

// find returns the name of the first matching EndpointSlice that lists t, and of the first in which t is
// ready. Either may be empty. This backend has no health checks or connection counts, so the result decides
// whether a target is healthy, and when its drain starts.
func (e *targetObserver) find(t *v1alpha1.Target, match func(*discoveryv1.EndpointSlice) bool) (listed, ready string) {
	var addrs []netip.Addr
	for _, a := range t.Addresses {
		if ip, err := netip.ParseAddr(a); err == nil {
			addrs = append(addrs, ip.Unmap())
		}
	}
	for i := range e.slices {
		s := &e.slices[i]
		if !match(s) {
			continue
		}
		for _, x := range s.Endpoints {
			if !slices.ContainsFunc(x.Addresses, func(a string) bool {
				ip, err := netip.ParseAddr(a)
				return err == nil && slices.Contains(addrs, ip.Unmap())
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
