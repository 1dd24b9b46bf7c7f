package ingress

// A canary can be in another namespace than its main Ingress. Its Route then has the hosts, certificates
// and restrictions of that Ingress, like the Route of any other canary.

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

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

// foreignMainCandidates serves a canary, b.ingress, that has no main Ingress in its own namespace. A canary
// takes some of the requests of its main Ingress. The result holds the Ingresses that list one of its hosts and
// consent to that. No consent is needed if the Tenant merges namespaces.
func (b *builder) foreignMainCandidates(ctx context.Context, tenant *v1alpha1.Tenant) ([]*networkingv1.Ingress, error) {
	var candidates []*networkingv1.Ingress
	seen := sets.New[syncer.Key]()
	for _, host := range ingressnginx.RuleHosts(b.ingress) {
		listing, err := b.classmates(ctx, client.MatchingFields{referenceIndex: hostReference(host)})
		if err != nil {
			return nil, err
		}

		for _, ing := range listing {
			key := client.ObjectKeyFromObject(ing)
			if seen.Has(key) {
				continue
			}
			seen.Insert(key)
			if tenant.Spec.MergeIngressNamespaces {
				candidates = append(candidates, ing)
				continue
			}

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

// acceptsCanary reports whether b.ingress, a canary in another namespace, may take some of the requests of
// main. main must consent, and its namespace must own all hosts that both list. Otherwise, any namespace could
// list a host, and get the canary's backend under its own generated name.
func (b *builder) acceptsCanary(ctx context.Context, main *networkingv1.Ingress) (bool, error) {
	if !consents([]*networkingv1.Ingress{main}, b.key.Namespace) {
		return false, nil
	}
	route, err := b.routeOf(ctx, b.hub, main)
	if err != nil || route == nil {
		return false, err
	}

	owned := sets.New(ownedClaims(route)...)
	listed := sets.New(ingressnginx.ListedHosts(main, "")...)
	for _, host := range ingressnginx.RuleHosts(b.ingress) {
		if listed.Has(host) && !owned.Has(claimOn(host, placementOf(&route.Spec))) {
			return false, nil
		}
	}
	return true, nil
}
