package ingress

import (
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// As in ingress-nginx, TLS, regular expressions, aliases and server snippets are properties of a host. This file
// finds the other Ingresses of a host, for ingressnginx.MergeHosts.

// readNeighbors finds the other Ingresses that list the same hosts (neighbors), and merges their host-wide settings,
// such as TLS and aliases, into in.Hosts. It also warns if an Ingress of another controller has further paths on a
// host, because requests to Fairlead's address bypass those.
func (b *builder) readNeighbors(ctx context.Context, in *ingressnginx.Input, a arbiter) error {
	hosts := ingressnginx.RuleHosts(in.Main)
	if ingressnginx.ServesUnlistedHosts(in.Main) {
		hosts = append(hosts, "")
	}
	hosts = slices.DeleteFunc(hosts, in.Access.Denies)

	neighbors := map[string][]*networkingv1.Ingress{}
	leftBehind := sets.New[string]()
	for _, host := range hosts[:min(len(hosts), routespec.MaxVirtualHosts)] { // The others are not served.
		served, foreign, err := b.ingressesOfHost(ctx, host, b.classes)
		if err != nil {
			return err
		}
		if host != "" {
			leftBehind.Insert(ingressnginx.WithOtherPaths(foreign, served, host)...)
		}

		neighbors[host], err = a.contributors(ctx, in.Main, host, b.hostDecisions[host].owner.namespace, served)
		if err != nil {
			return err
		}
	}
	in.Hosts = ingressnginx.MergeHosts(in.Main, neighbors)

	if leftBehind.Len() > 0 && in.Canary == nil {
		b.problems.Add(feedback.ReasonHostSplit, "Requests to this address bypass the paths and access restrictions of Ingress %s, "+
			"which has the same host and another IngressClass; move all Ingresses of a host together", diagnostic.List(sets.List(leftBehind), 3))
	}

	if in.Access == nil {
		return nil
	}
	return b.checkInheritedAliases(ctx, in, a)
}

// checkInheritedAliases decides whether the Ingress may serve the server aliases that it inherits from other
// Ingresses of the same host. Both its own namespace and the one that declares the alias must be allowed to use that
// name. Otherwise, a namespace that may share one host could add that host's paths, denials and headers to every
// other host of the owner. The declaring Ingress reports any conflict.
func (b *builder) checkInheritedAliases(ctx context.Context, in *ingressnginx.Input, a arbiter) error {
	var names []string
	for _, alias := range in.Hosts.InheritedAliases() {
		if alias.Neighbor.Namespace != in.Main.Namespace && alias.Name != in.Hostname {
			v, err := a.checkHost(ctx, alias.Neighbor, alias.Name)
			if err != nil {
				return err
			}
			if !v.allowed {
				in.Access[alias.Name] = ingressnginx.HostAccess{}
				continue
			}
		}
		names = append(names, alias.Name)
	}
	return b.checkHosts(ctx, in, a, names)
}

// ingressesOfHost returns the Ingresses that list host, except canaries: the agent's own, and the others.
func (r *adapter) ingressesOfHost(
	ctx context.Context, host string, classes classList,
) (served, foreign []*networkingv1.Ingress, err error) {
	list := &networkingv1.IngressList{}
	if err := r.Tenant.List(ctx, list, client.MatchingFields{referenceIndex: hostReference(host)}); err != nil {
		return nil, nil, fmt.Errorf("listing Ingresses: %w", err)
	}

	for i := range list.Items {
		ing := &list.Items[i]
		if own := classes.serve(ing); own != nil {
			served = append(served, own)
		} else if ing.DeletionTimestamp == nil && classes.of(ing) == nil {
			foreign = append(foreign, ing)
		}
	}
	return served, foreign, nil
}

// contributors returns the other Ingresses whose host-wide settings, such as TLS, also apply to main on host. They
// must be allowed to use the host, and be served at the same address. served holds all served Ingresses that list
// host, and owner is the namespace that owns it.
func (a arbiter) contributors(
	ctx context.Context, main *networkingv1.Ingress, host, owner string, served []*networkingv1.Ingress,
) ([]*networkingv1.Ingress, error) {
	holders := slices.DeleteFunc(slices.Clone(served), func(ing *networkingv1.Ingress) bool { return ing.Namespace != owner })

	var found []*networkingv1.Ingress
	for _, ing := range served {
		if !ingressnginx.AffectsNeighbors(ing) || client.ObjectKeyFromObject(ing) == client.ObjectKeyFromObject(main) {
			continue
		}
		mayUseHost, err := a.admits(ctx, host, owner, holders, ing.Namespace)
		if err != nil {
			return nil, err
		}
		if !mayUseHost {
			continue
		}

		sameAddress, err := a.hasSameAddress(ctx, ing)
		if err != nil {
			return nil, err
		}
		if sameAddress {
			found = append(found, ing)
		}
	}
	return found, nil
}

// affectedByNeighbor returns the Ingresses to reconcile when another Ingress with one of their hosts (a
// neighbor) changes. As in ingress-nginx, settings such as TLS and server aliases apply to a whole host, so the
// change can affect their rules or warnings. It includes the canaries of those hosts.
func (r *adapter) affectedByNeighbor(ctx context.Context, e syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key {
	// After an error, no Ingress counts as served, which only causes more reconciles.
	classes, _ := r.ingressClasses(ctx)

	var keys []syncer.Key
	for _, ing := range []*networkingv1.Ingress{e.Old, e.Object} {
		if ing == nil {
			continue
		}
		shares := ing.Annotations[v1alpha1.AnnotationSharingNamespaces] != ""
		if classes.of(ing) != nil && !ingressnginx.AffectsNeighbors(ing) && !shares {
			continue
		}

		hosts := ingressnginx.ListedHosts(ing, "")
		hosts = hosts[:min(len(hosts), routespec.MaxVirtualHosts)]
		if shares {
			hosts = append(hosts, r.originalsOf(ctx, hosts)...)
		}
		for _, host := range hosts {
			keys = append(keys, r.referring(ctx, hostReference(host))...)
		}
		keys = append(keys, r.canariesOf(ctx, hosts)...)
	}
	return keys
}

// originalsOf returns the rule hosts of the Ingresses that have server aliases and list one of names, or a host under
// a wildcard among names. Other Ingresses of those hosts inherit the aliases without listing them, so they must also
// be reconciled when the sharing of names changes.
func (r *adapter) originalsOf(ctx context.Context, names []string) []string {
	originals := sets.New[string]()
	seen := sets.New[client.ObjectKey]()
	for _, name := range names {
		for _, reference := range []string{hostReference(name), coveredReference(name)} {
			list := &networkingv1.IngressList{}
			if err := r.Tenant.List(ctx, list, client.MatchingFields{referenceIndex: reference}); err != nil && ctx.Err() == nil {
				r.Log.Warn("failed to list the Ingresses of a shared host", "err", err)
			}

			for i := range list.Items {
				ing := &list.Items[i]
				if key := client.ObjectKeyFromObject(ing); ingressnginx.HasAliases(ing) && !seen.Has(key) {
					seen.Insert(key)
					originals.Insert(ingressnginx.RuleHosts(ing)...)
				}
			}
		}
	}
	return sets.List(originals)
}
