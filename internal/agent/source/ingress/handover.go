package ingress

// One edit can add or remove several Ingresses of a host: its owner can admit or exclude those of other namespaces
// (guests), and an IngressClass can move all of them to another address. Their Routes are then written one by one. In
// between, an open path of one Ingress could serve what another restricts. So an Ingress first holds the host, with
// rules that refuse its requests, until the others have followed.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// holdInterval is the time between checks of a held host. No watch reports the Routes of other Ingresses.
	holdInterval = 250 * time.Millisecond
	// maxJoinWait ends the wait for an Ingress that gets no Route, for example because the hub refuses it.
	maxJoinWait = 30 * time.Second
)

// holdSharedHosts returns desired with the hosts held that the Ingress gains or loses with others. desired is nil if
// the Ingress needs no Route, and so is the result unless it holds a host.
func (b *builder) holdSharedHosts(ctx context.Context, a arbiter, desired *v1alpha1.Route) (*v1alpha1.Route, error) {
	if desired != nil {
		if err := b.holdGainedHosts(ctx, a, desired.Spec.VirtualHosts); err != nil {
			return nil, err
		}
	}
	if b.route == nil || !b.isDeniedAnyHost() {
		return desired, nil
	}

	// The aliases of a denied host are lost with it.
	kept := sets.New[string]()
	if desired != nil {
		kept.Insert(hostsOfSpec(&desired.Spec)...)
	}
	isExcluded := func(key syncer.Key, host string) (bool, error) {
		allowed, err := a.mayUse(ctx, key.Namespace, host)
		return err == nil && !allowed, err
	}

	for _, host := range b.route.Spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			if kept.Has(name) {
				continue
			}
			holds, err := b.outlastsOthers(ctx, a, name, isExcluded)
			if err != nil {
				return nil, err
			}
			if !holds {
				continue
			}

			if desired == nil {
				desired = b.newRoute(a.at)
			}
			names := slices.DeleteFunc([]string{name}, func(name string) bool { return name == "" })
			desired.Spec.VirtualHosts = append(desired.Spec.VirtualHosts, b.hold(host, names))
		}
	}
	return desired, nil
}

func (b *builder) isDeniedAnyHost() bool {
	for _, v := range b.hostDecisions {
		if !v.allowed {
			return true
		}
	}
	return false
}

// holdGainedHosts replaces the elements of hosts that wait for other Ingresses.
func (b *builder) holdGainedHosts(ctx context.Context, a arbiter, hosts []v1alpha1.VirtualHost) error {
	waitsForAny := false
	for i, host := range hosts {
		waits, err := b.awaitsNeighbors(ctx, a, host)
		if err != nil {
			return err
		}
		if waits && b.joinWaits.Start(b.key) < maxJoinWait {
			hosts[i] = b.hold(host, host.Hostnames)
		}
		waitsForAny = waitsForAny || waits
	}

	if !waitsForAny {
		b.joinWaits.Stop(b.key)
	}
	return nil
}

// hold returns a virtual host that refuses the requests of host for the given names, and schedules another reconcile.
func (b *builder) hold(host v1alpha1.VirtualHost, names []string) v1alpha1.VirtualHost {
	b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, holdInterval)

	held := v1alpha1.VirtualHost{
		Hostnames:           names,
		AliasOf:             host.AliasOf,
		Owner:               host.Owner,
		Inherited:           host.Inherited,
		PathsAreExpressions: host.PathsAreExpressions,
		Rejected:            true,
	}
	for _, rule := range host.Rules {
		if !rule.Canary {
			held.Rules = append(held.Rules, routespec.Closed(&rule))
		}
	}
	return held
}

// awaitsNeighbors reports whether the Ingress starts to serve a host as a guest or at a new address, before another
// Ingress that can restrict some of its requests.
func (b *builder) awaitsNeighbors(ctx context.Context, a arbiter, host v1alpha1.VirtualHost) (bool, error) {
	name := routespec.Hostnames(host)[0] // Only a refusal has several.
	if !b.joinsWithOthers(a.at, name) || !servesRequests(host) {
		return false, nil
	}

	overlapping, err := a.overlappingHosts(ctx, name)
	if err != nil {
		return false, err
	}
	for _, name := range overlapping {
		claimants, err := a.claimants(ctx, name, "")
		if err != nil {
			return false, err
		}
		for _, other := range claimants {
			if client.ObjectKeyFromObject(other) == b.key || !a.restricts(other) {
				continue
			}
			if awaited, err := a.isAboutToServe(ctx, other, name); awaited || err != nil {
				return awaited, err
			}
		}
	}
	return false, nil
}

// joinsWithOthers reports whether the Ingress gains a host through an edit that can add other Ingresses too.
func (b *builder) joinsWithOthers(at placement, name string) bool {
	if b.route != nil && placementOf(&b.route.Spec).address() != at.address() {
		return true
	}

	owner := b.hostDecisions[name].owner.namespace
	isGuest := owner != "" && owner != b.key.Namespace
	isHeld := b.route != nil && slices.ContainsFunc(b.route.Spec.VirtualHosts, func(host v1alpha1.VirtualHost) bool {
		return host.Rejected && slices.Contains(routespec.Hostnames(host), name)
	})
	return (isGuest || isHeld) && !servesHost(b.route, name)
}

func (a arbiter) restricts(ing *networkingv1.Ingress) bool {
	return a.neighborRestrictions.get(ing, ingressnginx.CanRestrictNeighbors)
}

// isAboutToServe reports whether the Route of ing lacks a host that it will get at the arbiter's address.
func (a arbiter) isAboutToServe(ctx context.Context, ing *networkingv1.Ingress, host string) (bool, error) {
	route, err := a.routeOf(ctx, a.Hub, ing)
	if err != nil {
		return false, err
	}
	if route != nil && placementOf(&route.Spec).address() == a.at.address() && slices.Contains(hostsOfSpec(&route.Spec), host) {
		return false, nil
	}

	belongs, err := a.belongsAtAddress(ctx, ing)
	if err != nil || !belongs {
		return false, err
	}
	return a.mayUse(ctx, ing.Namespace, host)
}

// belongsAtAddress reports whether ing should be served at the arbiter's address.
func (a arbiter) belongsAtAddress(ctx context.Context, ing *networkingv1.Ingress) (bool, error) {
	if class := a.classes.of(ing); class == nil || !class.spec.AllowsNamespace(ing.Namespace) {
		return false, nil
	}
	return a.hasSameAddress(ctx, ing)
}

// mayUse reports whether a namespace may use a host. Unlike checkHost, it assigns no owner.
func (a arbiter) mayUse(ctx context.Context, namespace, host string) (bool, error) {
	owner, err := a.currentOwner(ctx, host)
	if err != nil {
		return false, err
	}
	if owner.namespace == "" {
		if wildcard := routespec.WildcardOver(host); wildcard != "" {
			return a.mayUse(ctx, namespace, wildcard)
		}
		return true, nil
	}

	holders, err := a.claimants(ctx, host, owner.namespace)
	if err != nil {
		return false, err
	}
	return a.admits(ctx, host, owner.namespace, holders, namespace)
}

// overlappingHosts returns host, and the names whose rules can get the same requests: the wildcard over it, or the
// hosts of Ingresses below it.
func (a arbiter) overlappingHosts(ctx context.Context, host string) ([]string, error) {
	hosts := sets.New(host)
	if wildcard := routespec.WildcardOver(host); wildcard != "" {
		hosts.Insert(wildcard)
	}
	if !lb.IsWildcard(host) {
		return sets.List(hosts), nil
	}

	covered, err := a.listServed(ctx, a.classes, client.MatchingFields{referenceIndex: coveredReference(host)})
	for _, ing := range covered {
		hosts.Insert(a.coveredHosts.get(ing, hostsByWildcard)[host]...)
	}
	return sets.List(hosts), err
}

// leavesFunc reports whether the Ingress with the given key will stop serving a host.
type leavesFunc func(key syncer.Key, host string) (bool, error)

// outlastsOthers reports whether another Ingress that leaves still serves requests that the rules for host can get.
func (b *builder) outlastsOthers(ctx context.Context, a arbiter, host string, leaves leavesFunc) (bool, error) {
	overlapping, err := a.overlappingHosts(ctx, host)
	if err != nil {
		return false, err
	}

	for _, name := range overlapping {
		routes, err := a.routesWith(ctx, name)
		if err != nil {
			return false, err
		}
		for i := range routes {
			origin, _ := ingressOf(&routes[i])
			isHere := placementOf(&routes[i].Spec).address() == a.at.address()
			if origin == b.key || !isHere || !servesHost(&routes[i], name) {
				continue
			}
			if waits, err := leaves(origin, name); waits || err != nil {
				return waits, err
			}
		}
	}
	return false, nil
}

// holdPreviousAddress orders the move of a host's Ingresses to another address. One that restricts access must leave
// last, or the others would serve its requests there. Until they have left, it returns a Route that refuses those
// requests at the previous address, and requeues the Ingress. Otherwise it returns desired, which may be nil.
func (b *builder) holdPreviousAddress(ctx context.Context, desired *v1alpha1.Route) (*v1alpha1.Route, error) {
	if b.route == nil {
		return desired, nil
	}
	previous := placementOf(&b.route.Spec)
	stays := desired != nil && placementOf(&desired.Spec).address() == previous.address()
	if stays || !ingressnginx.CanRestrictNeighbors(b.ingress) {
		return desired, nil
	}

	a := arbiter{adapter: b.adapter, tenant: b.Defaults.Tenant(), classes: b.classes, at: previous}.withMemos()
	leaves := func(key syncer.Key, _ string) (bool, error) {
		ing, err := syncer.Get[*networkingv1.Ingress](ctx, b.Tenant, key)
		if err != nil || ing == nil {
			return false, err // The Route of a missing Ingress may be retained.
		}
		withClassDefaults := cmp.Or(b.classes.serve(ing), ing)
		belongs, err := a.belongsAtAddress(ctx, withClassDefaults)
		return err == nil && !belongs, err
	}

	for _, host := range hostsOfSpec(&b.route.Spec) {
		holds, err := b.outlastsOthers(ctx, a, host, leaves)
		if err != nil {
			return nil, err
		}
		if holds {
			b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, holdInterval)
			b.edit = routespec.Edit{Tightens: true} // The write must not wait for backends.
			return b.closedRoute(), nil
		}
	}
	return desired, nil
}

// servesHost reports whether route, which may be nil, answers any request for a host with anything but a refusal.
func servesHost(route *v1alpha1.Route, name string) bool {
	return route != nil && slices.ContainsFunc(route.Spec.VirtualHosts, func(host v1alpha1.VirtualHost) bool {
		return slices.Contains(routespec.Hostnames(host), name) && servesRequests(host)
	})
}

// servesRequests ignores canaries, which the proxies omit without their main rule.
func servesRequests(host v1alpha1.VirtualHost) bool {
	return slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return !rule.Canary && !translate.RefusesAll(&rule) })
}
