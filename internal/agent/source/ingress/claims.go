package ingress

// A hostname belongs to the first namespace that uses it. The age of an Ingress does not prove that,
// because an old Ingress can be edited. The agent therefore records the owner in the Route, which the
// cluster's users cannot write. This file finds the owner, and ownership.go applies the result.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// claimIndex indexes Routes by the result of routeClaims.
const claimIndex = "claims"

// claim identifies something that a namespace can own.
type claim string

// claimOn returns the claim on a host. A hostname has one owner in all classes, because they share
// DNS. The unlisted hosts, "", have one owner for each address.
func claimOn(host string, at placement) claim {
	if host == "" {
		return claim("unlisted/" + at.address())
	}
	return claim(host)
}

// routeClaims is the index function for claimIndex. It returns a key (claim) for each hostname in the Route of
// an Ingress. A hostname belongs to the first namespace that uses it, and the agent finds that namespace by
// looking up these Routes.
func routeClaims(o client.Object) []string {
	route := o.(*v1alpha1.Route)
	if _, ok := ingressOf(route); !ok {
		return nil
	}

	var claims []string
	for _, host := range route.Spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			claims = append(claims, string(claimOn(name, placementOf(&route.Spec))))
		}
	}
	return claims
}

// ownedClaims returns the hosts that route records as owned by the namespace of its Ingress. It omits the hosts that
// the Ingress only shares with their owner.
func ownedClaims(route *v1alpha1.Route) []claim {
	origin, _ := ingressOf(route)

	var claims []claim
	for _, host := range route.Spec.VirtualHosts {
		if host.Owner != origin.Namespace {
			continue
		}
		for _, name := range routespec.Hostnames(host) {
			claims = append(claims, claimOn(name, placementOf(&route.Spec)))
		}
	}
	return claims
}

// extendReservations renews the namespace's reservation of the hosts that route owns, so that no other namespace can
// take them while the Ingress is being recreated. It must run before the agent changes or deletes route, which may be
// nil.
func (r *adapter) extendReservations(ing *networkingv1.Ingress, route *v1alpha1.Route) {
	if !r.owns(ing, route) {
		return
	}
	for _, c := range ownedClaims(route) {
		r.reservations.reserve(c, ing.Namespace)
	}
}

// consents reports whether one of the owner's Ingresses lets namespace use its hosts.
func consents(owners []*networkingv1.Ingress, namespace string) bool {
	return slices.ContainsFunc(owners, func(ing *networkingv1.Ingress) bool {
		names := ing.Annotations[v1alpha1.AnnotationSharingNamespaces]
		return commalist.Has(names, namespace) || commalist.Has(names, "*")
	})
}

// arbiter finds the owners of the hosts of one Ingress.
type arbiter struct {
	*adapter
	tenant  *v1alpha1.Tenant
	classes classList
	// at is the placement of the Ingress.
	at placement

	// These keep the work for an Ingress from being repeated for each of its hosts.
	listedHosts          memo[sets.Set[string]]
	coveredHosts         memo[map[string][]string]
	restrictions         memo[bool]
	neighborRestrictions memo[bool]
}

// withMemos returns a copy of a that remembers its results for each Ingress.
func (a arbiter) withMemos() arbiter {
	a.listedHosts = memo[sets.Set[string]]{}
	a.coveredHosts = memo[map[string][]string]{}
	a.restrictions = memo[bool]{}
	a.neighborRestrictions = memo[bool]{}
	return a
}

// memo holds a result for each Ingress during one reconcile. A nil memo remembers nothing.
type memo[T any] map[client.ObjectKey]T

// get returns compute(ing), and remembers the result for the rest of one reconcile. Deciding which namespace
// owns a host examines the same Ingresses repeatedly.
func (m memo[T]) get(ing *networkingv1.Ingress, compute func(*networkingv1.Ingress) T) T {
	if m == nil {
		return compute(ing)
	}

	key := client.ObjectKeyFromObject(ing)
	if _, known := m[key]; !known {
		m[key] = compute(ing)
	}
	return m[key]
}

func (a arbiter) listHosts(ing *networkingv1.Ingress) sets.Set[string] {
	return sets.New(ingressnginx.ListedHosts(ing, ing.Name+"."+a.at.domain)...)
}

// generatedFor returns the name of the Ingresses whose generated name is host, or "".
func (a arbiter) generatedFor(host string) string {
	name, ok := strings.CutSuffix(host, "."+a.at.domain)
	if !ok || a.at.domain == "" {
		return ""
	}
	return name
}

// claimants returns the served Ingresses that use host, from the oldest to the newest. They compete for it,
// because a hostname belongs to one namespace, and the owner's Ingresses can consent to sharing it. It omits
// canaries, which use the hosts of their main Ingress. namespace is "" for all namespaces.
func (a arbiter) claimants(ctx context.Context, host, namespace string) ([]*networkingv1.Ingress, error) {
	inNamespace := client.InNamespace(namespace)
	listing, err := a.listServed(ctx, a.classes, inNamespace, client.MatchingFields{referenceIndex: hostReference(host)})
	if err != nil {
		return nil, err
	}

	var found []*networkingv1.Ingress
	for _, ing := range listing {
		uses, err := a.uses(ctx, ing, host)
		if err != nil {
			return nil, err
		}
		if uses {
			found = append(found, ing)
		}
	}

	if name := a.generatedFor(host); name != "" {
		namesakes, err := a.listServed(ctx, a.classes, inNamespace, client.MatchingFields{referenceIndex: nameReference(name)})
		if err != nil {
			return nil, err
		}
		found = append(found, slices.DeleteFunc(namesakes, ingressnginx.IsCanary)...)
	}

	slices.SortFunc(found, byAge)
	return found, nil
}

// uses reports whether ing, which the index lists under host, really competes for it. The index cannot know whether a
// wildcard applies with the cluster's domain, or, for the unlisted hosts (""), whether ing is served at the same
// address.
func (a arbiter) uses(ctx context.Context, ing *networkingv1.Ingress, host string) (bool, error) {
	if lb.IsWildcard(host) {
		return a.listedHosts.get(ing, a.listHosts).Has(host), nil
	}
	if host != "" {
		return true, nil
	}
	return a.hasSameAddress(ctx, ing)
}

// hasSameAddress reports whether ing is served at the address of the arbiter's Ingress.
func (a arbiter) hasSameAddress(ctx context.Context, ing *networkingv1.Ingress) (bool, error) {
	class := a.classes.of(ing)
	if class == nil {
		return false, nil
	}
	route, err := a.routeOf(ctx, a.Hub, ing)
	if err != nil {
		return false, err
	}
	at := class.place(ing.Annotations, route, a.tenant, a.Defaults)
	return at.address() == a.at.address() && a.classes.checkPlacement(class, at, a.tenant, a.Defaults) == nil, nil
}

// routesWith returns the Routes that serve host, from the oldest Ingress to the newest.
func (a arbiter) routesWith(ctx context.Context, host string) ([]v1alpha1.Route, error) {
	list := &v1alpha1.RouteList{}
	withClaim := client.MatchingFields{claimIndex: string(claimOn(host, a.at))}
	if err := a.Hub.List(ctx, list, client.InNamespace(a.Namespace), withClaim); err != nil {
		return nil, fmt.Errorf("listing Routes: %w", err)
	}

	slices.SortFunc(list.Items, func(x, y v1alpha1.Route) int { return strings.Compare(x.Spec.Precedence, y.Spec.Precedence) })
	return list.Items, nil
}

// servingNamespaces returns the namespaces of the tenant cluster whose Ingresses already have host in their
// Routes in the hub. It includes those that only share the host, which keep it when its owner leaves.
func (a arbiter) servingNamespaces(ctx context.Context, host string) (sets.Set[string], error) {
	routes, err := a.routesWith(ctx, host)
	if err != nil {
		return nil, err
	}

	namespaces := sets.New[string]()
	for i := range routes {
		origin, _ := ingressOf(&routes[i])
		namespaces.Insert(origin.Namespace)
	}
	return namespaces, nil
}

// currentOwner returns the namespace that owns host according to the reservations in memory or, failing that, the
// Routes in the hub. Unlike owner, it chooses none, and returns the zero value instead.
func (a arbiter) currentOwner(ctx context.Context, host string) (reservation, error) {
	c := claimOn(host, a.at)
	if reserved := a.reservations.get(c); reserved.namespace != "" {
		return reserved, nil
	}

	routes, err := a.routesWith(ctx, host)
	if err != nil {
		return reservation{}, err
	}
	for i := range routes {
		if slices.Contains(ownedClaims(&routes[i]), c) {
			origin, _ := ingressOf(&routes[i])
			return a.reservations.reserve(c, origin.Namespace), nil
		}
	}

	// The owner's Route may have been deleted since the first lookup.
	return a.reservations.get(c), nil
}

// owner returns the namespace that owns host. Other namespaces need its consent to use the name. If there is no
// owner yet, it reserves host for the namespace of the oldest eligible Ingress. The result is the zero value if
// no Ingress lists host, or if another namespace's wildcard excludes all that do.
func (a arbiter) owner(ctx context.Context, host string) (reservation, error) {
	current, err := a.currentOwner(ctx, host)
	if err != nil || current.namespace != "" {
		return current, err
	}

	candidates, err := a.claimants(ctx, host, "")
	if err != nil {
		return reservation{}, err
	}
	serving, err := a.servingNamespaces(ctx, host)
	if err != nil {
		return reservation{}, err
	}

	// A namespace that already serves the host, such as a guest of the previous owner, comes first.
	c := claimOn(host, a.at)
	for _, ing := range candidates {
		if serving.Has(ing.Namespace) {
			return a.assign(ctx, host, ing)
		}
	}

	candidates, err = a.admittedByWildcard(ctx, host, candidates)
	if err != nil {
		return reservation{}, err
	}
	if len(candidates) == 0 {
		return a.reservations.get(c), nil // A concurrent reconcile may have assigned it.
	}
	return a.assign(ctx, host, candidates[0])
}

// assign gives host to the namespace of winner, unless a concurrent reconcile was faster.
func (a arbiter) assign(ctx context.Context, host string, winner *networkingv1.Ingress) (reservation, error) {
	if lb.IsWildcard(host) {
		if err := a.assignOlderHosts(ctx, host, winner); err != nil {
			return reservation{}, err
		}
	}
	return a.reservations.reserve(claimOn(host, a.at), winner.Namespace), nil
}

// assignOlderHosts runs before the namespace of winner gets a wildcard hostname, which keeps other namespaces
// from taking names under it. It first chooses the owners of the names that older Ingresses already list.
// Otherwise, the result of the agent's first start would depend on the order of the reconciles.
func (a arbiter) assignOlderHosts(ctx context.Context, wildcard string, winner *networkingv1.Ingress) error {
	covered, err := a.listServed(ctx, a.classes, client.MatchingFields{referenceIndex: coveredReference(wildcard)})
	if err != nil {
		return err
	}

	for _, ing := range covered {
		if ing.Namespace == winner.Namespace || byAge(ing, winner) > 0 {
			continue
		}
		for _, host := range a.coveredHosts.get(ing, hostsByWildcard)[wildcard] {
			if _, err := a.owner(ctx, host); err != nil {
				return err
			}
		}
	}
	return nil
}

func hostsByWildcard(ing *networkingv1.Ingress) map[string][]string {
	hosts := map[string][]string{}
	for _, host := range ingressnginx.ListedHosts(ing, "") {
		wildcard := routespec.WildcardOver(host)
		hosts[wildcard] = append(hosts[wildcard], host)
	}
	return hosts
}

// admittedByWildcard filters the Ingresses that compete for host. If another namespace has the wildcard over it, such
// as *.example.com for a.example.com, a candidate would take requests from that namespace. It then needs consent,
// unless host is its generated name, or it is older than a wildcard that has no owner yet.
func (a arbiter) admittedByWildcard(ctx context.Context, host string, candidates []*networkingv1.Ingress) ([]*networkingv1.Ingress, error) {
	wildcard := routespec.WildcardOver(host)
	if wildcard == "" {
		return candidates, nil
	}

	owner, err := a.currentOwner(ctx, wildcard)
	if err != nil {
		return nil, err
	}
	holders, err := a.claimants(ctx, wildcard, owner.namespace)
	if err != nil {
		return nil, err
	}

	if owner.namespace != "" {
		return slices.DeleteFunc(candidates, func(ing *networkingv1.Ingress) bool {
			return !a.wildcardAdmits(ing, host, owner.namespace, holders)
		}), nil
	}
	if len(holders) == 0 {
		return candidates, nil
	}

	// While the wildcard has no owner, its oldest Ingress excludes only newer ones.
	oldest := holders[0]
	holders = slices.DeleteFunc(holders, func(ing *networkingv1.Ingress) bool { return ing.Namespace != oldest.Namespace })
	return slices.DeleteFunc(candidates, func(ing *networkingv1.Ingress) bool {
		return byAge(ing, oldest) >= 0 && !a.wildcardAdmits(ing, host, oldest.Namespace, holders)
	}), nil
}

// wildcardAdmits reports whether ing may use host although namespace has the wildcard over it. holders
// are the Ingresses of that namespace that list the wildcard.
func (a arbiter) wildcardAdmits(ing *networkingv1.Ingress, host, namespace string, holders []*networkingv1.Ingress) bool {
	// A wildcard over the cluster's domain must not deprive all Ingresses of their generated names.
	isGenerated := ing.Name == a.generatedFor(host)
	return ing.Namespace == namespace || isGenerated || consents(holders, ing.Namespace)
}
