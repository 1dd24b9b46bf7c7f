package ingress

// A new Ingress can take over requests that another one serves. They would fail until its node ports are
// open, so the agent delays the creation of its Route. syncer.NodePorts limits the delay.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/tenancy"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// delaysCreation reports whether to postpone a new Ingress's Route until its node ports are open. The Route could
// otherwise take over requests that another Ingress serves, and fail them. A Route that adds a restriction, or that
// other Ingresses rely on, does not wait. desired may be nil.
func (b *builder) delaysCreation(ctx context.Context, desired *v1alpha1.Route) (bool, error) {
	if desired == nil || b.route != nil || b.addressWait == 0 {
		return false, nil
	}
	if ingressnginx.IsCanary(b.ingress) {
		return true, nil // Its main Ingress serves the requests, with the same restrictions.
	}
	if b.edit.Tightens {
		return false, nil // The Ingress restricts access.
	}

	if b.class.spec.DefaultAnnotations[annotationAuthURL] != "" {
		return false, nil // The Ingress is exempt from the authenticator of its class, so it may be that authenticator.
	}

	a := arbiter{adapter: b.adapter, at: placementOf(&desired.Spec)}
	needed, err := a.isNeededByOthers(ctx, desired)
	if err != nil || needed {
		return false, err
	}
	return a.takesOverRequests(ctx, desired)
}

// takesOverRequests reports whether another Route at the same address may already serve requests for the hosts
// of the new Route desired, even through a wildcard or as a catch-all. If so, desired waits until its node
// ports are open, because it would fail requests that work now.
func (a arbiter) takesOverRequests(ctx context.Context, desired *v1alpha1.Route) (bool, error) {
	matching := sets.New("")
	for _, name := range hostsOfSpec(&desired.Spec) {
		matching.Insert(name, routespec.WildcardOver(name))
	}

	for name := range matching {
		served, err := a.virtualHostsNamed(ctx, name)
		if err != nil {
			return false, err
		}
		if len(served) > 0 {
			return true, nil
		}
	}
	return false, nil
}

// isNeededByOthers reports whether other Ingresses may already rely on the new Route desired, so that it must not be
// delayed: it may serve their authenticator, or it has the first certificate for their host.
func (a arbiter) isNeededByOthers(ctx context.Context, desired *v1alpha1.Route) (bool, error) {
	hasCertificate := func(host v1alpha1.VirtualHost) bool { return host.Certificate != "" }

	for _, host := range desired.Spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			// Without the rule for an authenticator, a shorter path would answer, and could admit any client.
			protected, err := a.servedIngresses(ctx, client.MatchingFields{referenceIndex: authenticatorReference(name)})
			if err != nil {
				return false, err
			}
			if len(protected) > 0 {
				return true, nil
			}

			// The other Ingresses of a host redirect to HTTPS as soon as one has spec.tls.
			served, err := a.virtualHostsNamed(ctx, name)
			if err != nil {
				return false, err
			}
			if hasCertificate(host) && len(served) > 0 && !slices.ContainsFunc(served, hasCertificate) {
				return true, nil
			}
		}
	}
	return false, nil
}

// virtualHostsNamed returns the virtual hosts with a hostname in the Routes at the arbiter's address.
func (a arbiter) virtualHostsNamed(ctx context.Context, name string) ([]v1alpha1.VirtualHost, error) {
	routes, err := a.routesWith(ctx, name)
	if err != nil {
		return nil, err
	}

	var found []v1alpha1.VirtualHost
	for i := range routes {
		spec := &routes[i].Spec
		for _, host := range spec.VirtualHosts {
			if placementOf(spec).address() == a.at.address() && slices.Contains(routespec.Hostnames(host), name) {
				found = append(found, host)
			}
		}
	}
	return found, nil
}

// authenticatorReference finds the Ingresses whose auth-url leads to host.
func authenticatorReference(host string) string { return "authenticator/" + host }

// affectedByAuthURL returns the Ingresses without an address that list a host in the auth-url of a changed
// Ingress. The Route of a new Ingress can be waiting for its node ports (see delaysCreation). It must stop
// waiting once it may serve an authenticator, because another rule would answer those requests meanwhile.
func (r *adapter) affectedByAuthURL(ctx context.Context, e syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key {
	var keys []syncer.Key
	for _, host := range ingressnginx.AuthenticatorHosts(e.Object) {
		// After an error, the delay ends with the next check of the node ports.
		listing, _ := r.servedIngresses(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
		for _, ing := range listing {
			if len(ingresspatch.ShownAddresses(ing)) == 0 {
				keys = append(keys, client.ObjectKeyFromObject(ing))
			}
		}
	}
	return keys
}

// writeOrDelayTakeover writes the Route, unless the previous cluster's must stay as it is, because this cluster
// cannot serve the Ingress yet. It then schedules the next check, and warns once the wait is long.
func (b *builder) writeOrDelayTakeover(ctx context.Context, desired, current *v1alpha1.Route) {
	var cause string
	if b.FromPreviousCluster(b.route) && !b.edit.Tightens {
		cause = cmp.Or(b.whyNotServable(ctx), routing.WhyTargetsAreWithheld(desired))
	}
	if cause == "" {
		b.writeRoute(desired, current)
		return
	}

	// The previous cluster's Pods answer the requests.
	b.problems = slices.DeleteFunc(b.problems, func(p diagnostic.Problem) bool { return p.Reason == feedback.ReasonNoReadyPods })
	b.served = true
	wait := b.DelayTakeover(cause)
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, wait.RequeueAfter)
	if !wait.Routine {
		b.problems = append(b.problems, wait.Problem)
	}
}

// whyNotServable returns why a backend of the Ingress cannot get requests in this cluster, or "".
func (b *builder) whyNotServable(ctx context.Context) string {
	isInvalidBackend := func(p diagnostic.Problem) bool { return p.Reason == feedback.ReasonInvalidBackend }
	if slices.ContainsFunc(b.problems, isInvalidBackend) && !syncer.HasIdleBackends(b.route) {
		return "a backend cannot be used; see the other warnings of the Ingress"
	}

	// All backends are checked, so that their node ports are probed at the same time.
	var first string
	for _, backend := range b.backends {
		first = cmp.Or(first, b.WhyNotServable(ctx, b.route, backend))
	}
	return first
}

// keepRangesForPreviousCluster keeps the shared LoadBalancer current, which may be nil, from admitting more clients
// while it leads to Ingresses of the previous cluster. Ranges that also exclude a client apply at once.
func (b *builder) keepRangesForPreviousCluster(ctx context.Context, current, desired *clusterv1.LoadBalancer) error {
	if current == nil {
		return nil
	}
	old, next := current.Spec.SourceRanges, desired.Spec.SourceRanges
	if !tenancy.NarrowsSources(next, old) || tenancy.NarrowsSources(old, next) {
		return nil
	}

	routes := &v1alpha1.RouteList{}
	if err := b.hub.List(ctx, routes, client.InNamespace(current.Namespace)); err != nil {
		return fmt.Errorf("listing Routes: %w", err)
	}
	for i := range routes.Items {
		if route := &routes.Items[i]; route.Spec.LoadBalancer == current.Name && b.FromPreviousCluster(route) {
			desired.Spec.SourceRanges = old
			b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, time.Minute) // Deleting that Route wakes no other Ingress.
			return nil
		}
	}
	return nil
}
