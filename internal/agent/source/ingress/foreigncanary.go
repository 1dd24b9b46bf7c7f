package ingress

// A canary can be in another namespace than its main Ingress. Its Route then has the hosts, certificates
// and restrictions of that Ingress, like the Route of any other canary.

import (
	"context"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// borrowedPrefix starts the name of a backend that a canary copies from the Route of its main Ingress.
// Both namespaces can have a Service with the same name.
const borrowedPrefix = "main/"

// canaryHostReference finds the canaries with a rule for host, in all namespaces.
func canaryHostReference(host string) string { return "canary-host/" + host }

// canariesOf returns the canaries with a rule for one of hosts.
func (r *adapter) canariesOf(ctx context.Context, hosts []string) []syncer.Key {
	var keys []syncer.Key
	for _, host := range hosts {
		keys = append(keys, r.referring(ctx, canaryHostReference(host))...)
	}
	return keys
}

// foreignMainCandidates returns the Ingresses of other namespaces that list a host of the canary
// b.ingress, and that it may use as its main Ingress.
func (b *builder) foreignMainCandidates(ctx context.Context, tenant *v1alpha1.Tenant) ([]*networkingv1.Ingress, error) {
	var candidates []*networkingv1.Ingress
	for _, host := range ruleHosts(b.ingress) {
		listing, err := b.servedIngresses(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
		if err != nil {
			return nil, err
		}
		if tenant.Spec.MergeIngressNamespaces {
			candidates = append(candidates, listing...)
			continue
		}

		for _, ing := range listing {
			accepts, err := b.acceptsCanary(ctx, ing)
			if err != nil {
				return nil, err
			}
			if accepts {
				candidates = append(candidates, ing)
			}
		}
	}
	return candidates, nil
}

// acceptsCanary reports whether main consents to the canary b.ingress, and owns all hosts that both list.
// Otherwise, any namespace could list a host, and get the canary's backend under its own generated name.
func (b *builder) acceptsCanary(ctx context.Context, main *networkingv1.Ingress) (bool, error) {
	if !consents([]*networkingv1.Ingress{main}, b.key.Namespace) {
		return false, nil
	}
	route, err := b.routeOf(ctx, b.hub, main)
	if err != nil || route == nil {
		return false, err
	}

	owned := ownedClaims(route)
	listed := listedHosts(main, "")
	for _, host := range ruleHosts(b.ingress) {
		if slices.Contains(listed, host) && !slices.Contains(owned, claimOn(host, route.Spec.ClassName)) {
			return false, nil
		}
	}
	return true, nil
}

// useMainBackend is like useBackend, for a backend of in.main.
func (t *translation) useMainBackend(in input, backend networkingv1.IngressBackend) string {
	isForeign := in.canary != nil && in.canary.Namespace != in.main.Namespace
	if !isForeign || t.rejected || backend.Service == nil {
		return t.useBackend(backend)
	}

	name := backendName(backend.Service)
	t.borrowed.Insert(name)
	return borrowedPrefix + name
}

// borrowedBackends returns copies of the backends of mainRoute that t uses. mainRoute may be nil. The
// canary cannot resolve them itself, because it cannot own a companion Service in another namespace.
func (t *translation) borrowedBackends(mainRoute *v1alpha1.Route) []v1alpha1.RouteBackend {
	if mainRoute == nil {
		return nil
	}

	var backends []v1alpha1.RouteBackend
	for _, backend := range mainRoute.Spec.Backends {
		if t.borrowed.Has(backend.Name) {
			borrowed := *backend.DeepCopy()
			borrowed.Name = borrowedPrefix + backend.Name
			backends = append(backends, borrowed)
		}
	}
	return backends
}
