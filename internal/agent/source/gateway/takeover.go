package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// delayTakeovers finds the previous cluster's LoadBalancers and Routes that must stay as they are, because this
// cluster cannot serve them yet. A change that restricts access does not wait.
func (rec *reconciliation) delayTakeovers(ctx context.Context) {
	for _, g := range rec.model.Gateways {
		next := rec.desired.loadBalancers[g.HubID()]
		if next == nil || !rec.FromPreviousCluster(g.Current) || restrictsClients(g, next) {
			continue
		}
		rec.delayTakeover(next, cmp.Or(whyPortLosesRoute(g), rec.whyNotServable(ctx, g.Current, next)))
	}

	for id, next := range rec.desired.routes {
		current := graph.FindOwn(rec.model.hubState.routes, id)
		if rec.FromPreviousCluster(current) && !routespec.Compare(current, routespec.AssumeBackends(&next.Spec)).Tightens {
			rec.delayTakeover(next, cmp.Or(rec.whyNotServable(ctx, current, next), routing.WhyTargetsAreWithheld(next)))
		}
	}
}

// delayTakeover withholds the write of next, unless cause is empty.
func (rec *reconciliation) delayTakeover(next client.Object, cause string) {
	if cause == "" {
		return
	}
	wait := rec.DelayTakeover(cause)
	rec.desired.takeovers[next] = &wait.Problem
	rec.forObject(ownerOf(next)).outcome.requeue(wait.RequeueAfter)
}

// whyNotServable returns why a backend of a desired LoadBalancer or Route cannot get traffic in this cluster, or "".
// current is the previous cluster's object.
func (rec *reconciliation) whyNotServable(ctx context.Context, current, next client.Object) string {
	// All backends are checked, so that their node ports are probed at the same time.
	var first string
	for _, b := range rec.desired.bindings[next] {
		if b.Unresolved != nil && !syncer.HasIdleBackends(current) {
			first = cmp.Or(first, b.Unresolved.Message)
		}
		for _, name := range slices.Sorted(maps.Keys(b.Backends)) {
			port := rec.ports.of(b.Backends[name].Port)
			backend := port.Readiness()
			backend.Name = "Service " + keyOf(port.Service).String()
			first = cmp.Or(first, rec.WhyNotServable(ctx, current, backend))
		}
	}
	return first
}

// restrictsClients reports whether next refuses connections that the Gateway's current LoadBalancer forwards, for
// another cause than a missing route or backend.
func restrictsClients(g *graph.Gateway, next *clusterv1.LoadBalancer) bool {
	isClosed := func(l *graph.Listener) bool { return l.Invalid != nil || l.Closed != nil }
	return g.IsLosingLoadBalancer() ||
		syncer.RestrictsClients(&g.Current.Spec, &next.Spec) ||
		slices.ContainsFunc(layer4Listeners(g), isClosed)
}

// whyPortLosesRoute describes a TCP or UDP listener that has no route although its port forwards connections now.
// It returns "" if there is none.
func whyPortLosesRoute(g *graph.Gateway) string {
	for _, l := range layer4Listeners(g) {
		forwards := func(port clusterv1.Port) bool {
			return l.Socket() == graph.Socket{Protocol: port.Protocol, Port: port.Port} && refusingBackends(port) < len(port.Backends)
		}
		if len(l.Routes) == 0 && slices.ContainsFunc(g.Current.Spec.Ports, forwards) {
			return fmt.Sprintf("listener %s has no route in this cluster", l.Name)
		}
	}
	return ""
}

func layer4Listeners(g *graph.Gateway) (listeners []*graph.Listener) {
	for _, parent := range g.AllParents() {
		for _, l := range parent.Listeners {
			if l.HasPort() && l.IsLayer4() {
				listeners = append(listeners, l)
			}
		}
	}
	return listeners
}

// isOnlyInPreviousCluster reports whether an obsolete Route must stay, because the previous cluster serves it and
// this cluster lacks its origin or its Gateway.
func (rec *reconciliation) isOnlyInPreviousCluster(current *v1alpha1.Route) bool {
	origin := originOf(current)
	parent := rec.model.hubState.LoadBalancers[current.Spec.LoadBalancer]
	if !rec.FromPreviousCluster(current) || parent == nil {
		return false
	}

	lacksOrigin := rec.model.Configuration[origin] == nil && rec.model.Routes[origin] == nil
	lacksGateway := rec.FromPreviousCluster(parent) && rec.desired.loadBalancers[graph.HubIDOf(parent)] == nil
	return lacksOrigin || lacksGateway
}
