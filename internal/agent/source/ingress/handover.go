package ingress

// One edit of a host's owner can admit or exclude several Ingresses of other namespaces (guests), whose Routes are
// then written one by one. In between, an open path of one guest could serve what another restricts. So a guest first
// holds the host, with rules that refuse its requests, until the other guests have followed.

import (
	"context"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/ingressnginx"
	"fairlead.dev/fairlead/internal/agent/routespec"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// holdInterval is the time between checks of a held host. No watch reports the Routes of other Ingresses.
	holdInterval = 250 * time.Millisecond
	// maxGuestWait ends the wait for a guest that gets no Route, for example because its class is invalid.
	maxGuestWait = 30 * time.Second
)

// holdSharedHosts returns desired with the hosts held that the Ingress gains or loses as a guest. desired is nil if
// the Ingress needs no Route, and so is the result unless it holds a host.
func (b *builder) holdSharedHosts(ctx context.Context, a arbiter, desired *v1alpha1.Route) (*v1alpha1.Route, error) {
	if desired != nil {
		if err := b.holdGainedHosts(ctx, a, desired.Spec.VirtualHosts); err != nil {
			return nil, err
		}
	}
	if b.route == nil {
		return desired, nil
	}

	for _, host := range b.route.Spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			holds, err := b.outlastsOtherGuests(ctx, a, name)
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

// holdGainedHosts replaces the elements of hosts that wait for other guests.
func (b *builder) holdGainedHosts(ctx context.Context, a arbiter, hosts []v1alpha1.VirtualHost) error {
	waitsForAny := false
	for i, host := range hosts {
		waits, err := b.awaitsOtherGuests(ctx, a, host)
		if err != nil {
			return err
		}
		if waits && b.guestWaits.Start(b.key) < maxGuestWait {
			hosts[i] = b.hold(host, host.Hostnames)
		}
		waitsForAny = waitsForAny || waits
	}

	if !waitsForAny {
		b.guestWaits.Stop(b.key)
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

// awaitsOtherGuests reports whether the Ingress starts to serve a host as a guest, before another guest that can
// restrict some of its requests.
func (b *builder) awaitsOtherGuests(ctx context.Context, a arbiter, host v1alpha1.VirtualHost) (bool, error) {
	name := routespec.Hostnames(host)[0] // Only a refusal has several.
	owner := b.verdicts[name].owner.namespace
	if owner == "" || owner == b.key.Namespace || !servesRequests(host) || servesHost(b.route, name) {
		return false, nil
	}

	claimants, err := a.claimants(ctx, name, "")
	if err != nil {
		return false, err
	}
	holders := slices.DeleteFunc(slices.Clone(claimants), func(ing *networkingv1.Ingress) bool { return ing.Namespace != owner })
	for _, other := range claimants {
		if other.Namespace == owner || client.ObjectKeyFromObject(other) == b.key || !consents(holders, other.Namespace) {
			continue
		}

		route, err := a.routeOf(ctx, a.Hub, other)
		if err != nil {
			return false, err
		}
		isWritten := route != nil && slices.Contains(hostsOfSpec(&route.Spec), name)
		if !isWritten && ingressnginx.CanRestrictNeighbors(other) {
			return true, nil
		}
	}
	return false, nil
}

// outlastsOtherGuests reports whether the Ingress loses a host on which another excluded guest still serves requests.
func (b *builder) outlastsOtherGuests(ctx context.Context, a arbiter, host string) (bool, error) {
	v, known := b.verdicts[host]
	if !known || v.allowed {
		return false, nil
	}

	routes, err := a.routesWith(ctx, host)
	if err != nil {
		return false, err
	}
	holders, err := a.claimants(ctx, host, v.owner.namespace)
	if err != nil {
		return false, err
	}
	for i := range routes {
		origin, _ := ingressOf(&routes[i])
		if origin == b.key || !servesHost(&routes[i], host) {
			continue
		}
		allowed, err := a.admits(ctx, host, v.owner.namespace, holders, origin.Namespace)
		if err != nil || !allowed {
			return err == nil, err
		}
	}
	return false, nil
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
