package ingress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxClaims limits the hosts of one Ingress to as many as a Route can refuse. The others are not used.
const maxClaims = routespec.MaxVirtualHosts * routespec.MaxHostnames

// hostDecision says whether a namespace may use a host.
type hostDecision struct {
	allowed bool
	// owner has the host, or the wildcard that excludes the namespace.
	owner reservation

	// The remaining fields are set only if the host is not allowed.

	// holder is the owner's oldest Ingress for the host, or nil.
	holder *networkingv1.Ingress
	// restricted is true if another Ingress of the excluded namespace restricts access to the host.
	restricted bool
}

// recordOwners stores in each virtual host the namespace that owns its hostnames, if they all have the same owner.
// The Route then proves who used a host first, even after the agent restarts.
func (b *builder) recordOwners(hosts []v1alpha1.VirtualHost) {
	for i := range hosts {
		owners := sets.New[string]()
		for _, name := range routespec.Hostnames(hosts[i]) {
			owners.Insert(b.hostDecisions[name].owner.namespace)
		}

		hosts[i].Owner = ""
		if owners.Len() == 1 {
			hosts[i].Owner = owners.UnsortedList()[0]
		}
	}
}

// allowedHosts removes the hostnames that the Ingress may not use, typically because another namespace owns
// them, and drops the virtual hosts that have none left. Even a rule that only refuses requests would otherwise
// affect the owner's traffic.
func allowedHosts(a ingressnginx.Access, hosts []v1alpha1.VirtualHost) []v1alpha1.VirtualHost {
	var kept []v1alpha1.VirtualHost
	for _, host := range hosts {
		remaining := slices.DeleteFunc(slices.Clone(routespec.Hostnames(host)), a.Denies)
		if len(remaining) == 0 {
			continue
		}
		if len(host.Hostnames) > 0 {
			host.Hostnames = remaining
		}
		kept = append(kept, host)
	}
	return kept
}

// hostsOfSpec returns the hostnames of spec, with "" for the unlisted hosts.
func hostsOfSpec(spec *v1alpha1.RouteSpec) []string {
	var names []string
	for _, host := range spec.VirtualHosts {
		names = append(names, routespec.Hostnames(host)...)
	}
	return names
}

// claimHosts decides which of its hostnames the Ingress may serve. A hostname belongs to the first namespace that
// uses it, and others need that namespace's consent. It stores the decisions in b.hostDecisions and in.Access, sets the
// generated name in in.Hostname, and reports the conflicts.
func (b *builder) claimHosts(ctx context.Context, in *ingressnginx.Input, mainRoute *v1alpha1.Route, a arbiter) error {
	hostname, err := a.generatedHostname(ctx, in.Main, mainRoute)
	if err != nil {
		return err
	}
	in.Hostname = hostname

	wanted := ingressnginx.ListedHosts(in.Main, hostname)
	if in.SharedByTenants {
		wanted = slices.DeleteFunc(wanted, func(host string) bool { return host == "" })
	}
	if hostname != "" && !slices.Contains(wanted, hostname) {
		wanted = slices.Insert(wanted, 0, hostname)
	}
	if len(wanted) > maxClaims {
		wanted = wanted[:maxClaims]
		ingressnginx.ReportExcess(&b.problems, "hosts")
	}

	// The current hosts stay in the hub if it rejects the update, so they need a decision too.
	var current []string
	if b.route != nil {
		current = hostsOfSpec(&b.route.Spec)
	}

	b.conflicts.remove(b.key)
	b.hostDecisions = map[string]hostDecision{}
	in.Access = ingressnginx.Access{}
	if err := b.checkHosts(ctx, in, a, slices.Concat(wanted, current)); err != nil {
		return err
	}
	b.reportConflicts(wanted)
	return nil
}

// checkHosts decides whether the Ingress's namespace may use each of hosts, and adds the results to b.hostDecisions and
// in.Access. It skips the hosts that are already decided.
func (b *builder) checkHosts(ctx context.Context, in *ingressnginx.Input, a arbiter, hosts []string) error {
	for _, host := range hosts {
		if _, known := in.Access[host]; known {
			continue
		}
		v, err := a.checkHost(ctx, in.Main, host)
		if err != nil {
			return err
		}
		b.hostDecisions[host] = v
		in.Access[host] = ingressnginx.HostAccess{Allowed: v.allowed, Restricted: v.restricted}

		// No watch event announces the end of a reservation.
		if v.owner.namespace != b.key.Namespace {
			b.set.RequeueAfter = syncer.Soonest(b.set.RequeueAfter, max(time.Until(v.owner.until), time.Second))
		}
	}

	return nil
}

// generatedHostname returns the name of ing under its domain, or "". It has a hash if another namespace
// owns the plain name.
func (a arbiter) generatedHostname(ctx context.Context, ing *networkingv1.Ingress, route *v1alpha1.Route) (string, error) {
	preferred := generatedHostname(ing, a.at.domain, nil, route)
	hashed := hashedHostname(ing, a.at.domain)
	if preferred == hashed {
		return hashed, nil
	}

	owner, err := a.owner(ctx, preferred)
	if err != nil {
		return "", err
	}
	if owner.namespace != ing.Namespace {
		return hashed, nil
	}
	return preferred, nil
}

// checkHost decides whether ing may use host. It may if its namespace owns the host or has the owner's consent. A
// host without an owner is reserved for that namespace, unless another namespace's wildcard covers it.
func (a arbiter) checkHost(ctx context.Context, ing *networkingv1.Ingress, host string) (hostDecision, error) {
	owner, err := a.owner(ctx, host)
	if err != nil {
		return hostDecision{}, err
	}
	if owner.namespace == "" {
		refusal, err := a.refusalByWildcard(ctx, ing, host)
		if err != nil {
			return hostDecision{}, err
		}
		if refusal != nil {
			return *refusal, nil
		}
		owner = a.reservations.reserve(claimOn(host, a.at), ing.Namespace)
	}
	if owner.namespace == ing.Namespace {
		return hostDecision{allowed: true, owner: owner}, nil
	}

	holders, err := a.claimants(ctx, host, owner.namespace)
	if err != nil {
		return hostDecision{}, err
	}
	allowed, err := a.admits(ctx, host, owner.namespace, holders, ing.Namespace)
	if err != nil {
		return hostDecision{}, err
	}
	if allowed {
		return hostDecision{allowed: true, owner: owner}, nil
	}
	return a.deny(ctx, ing, host, owner, holders)
}

// admits reports whether namespace may use a host that belongs to owner. holders are the owner's Ingresses for it.
func (a arbiter) admits(ctx context.Context, host, owner string, holders []*networkingv1.Ingress, namespace string) (bool, error) {
	if a.tenant.Spec.MergeIngressNamespaces || namespace == owner {
		return true, nil
	}
	if len(holders) > 0 {
		return consents(holders, namespace), nil
	}

	// The guests stay while the owner recreates its Ingress, or hands the host over to them.
	serving, err := a.servingNamespaces(ctx, host)
	return serving.Has(namespace), err
}

// refusalByWildcard returns the decision for a host without an owner if the wildcard of another namespace
// covers it, and otherwise nil.
func (a arbiter) refusalByWildcard(ctx context.Context, ing *networkingv1.Ingress, host string) (*hostDecision, error) {
	wildcard := routespec.WildcardOver(host)
	if wildcard == "" || host == hashedHostname(ing, a.at.domain) {
		return nil, nil
	}

	owner, err := a.owner(ctx, wildcard)
	if err != nil {
		return nil, err
	}
	if owner.namespace == "" || owner.namespace == ing.Namespace {
		return nil, nil
	}

	holders, err := a.claimants(ctx, wildcard, owner.namespace)
	if err != nil {
		return nil, err
	}
	refusal, err := a.deny(ctx, ing, host, owner, holders)
	return &refusal, err
}

// deny returns the decision that refuses ing a host which another namespace owns. holders are that namespace's
// Ingresses for the host, oldest first. It also records the conflict, so that ing is reconciled again when another
// Ingress of its own namespace changes.
func (a arbiter) deny(
	ctx context.Context, ing *networkingv1.Ingress, host string, owner reservation, holders []*networkingv1.Ingress,
) (hostDecision, error) {
	// This comes first, so that a concurrent change of a neighbor causes another reconcile.
	a.conflicts.add(client.ObjectKeyFromObject(ing))

	neighbors, err := a.claimants(ctx, host, ing.Namespace)
	if err != nil {
		return hostDecision{}, err
	}

	v := hostDecision{owner: owner}
	if len(holders) > 0 {
		v.holder = holders[0]
	}
	v.restricted = slices.ContainsFunc(neighbors, func(other *networkingv1.Ingress) bool {
		return other.Name != ing.Name && a.restrictions.get(other, ingressnginx.RestrictsAccess)
	})
	return v, nil
}

// reportConflicts warns about the wanted hostnames that the Ingress cannot serve because another namespace owns
// them. It also prepares an event for the owner's Ingress, which says how to share them. The messages reveal
// only the namespace and name of the other side.
func (b *builder) reportConflicts(wanted []string) {
	hostsOf := map[string][]string{}
	decisionOf := map[string]hostDecision{}
	for _, host := range wanted {
		v := b.hostDecisions[host]
		if v.allowed {
			continue
		}
		other := v.owner.namespace
		if v.holder != nil {
			other += "/" + v.holder.Name
		}
		hostsOf[other] = append(hostsOf[other], cmp.Or(host, "unlisted hosts"))
		decisionOf[other] = v
	}

	b.hasConflict = len(hostsOf) > 0
	b.notices = map[string]syncer.Event{}
	for _, other := range slices.Sorted(maps.Keys(hostsOf)) {
		hosts := diagnostic.List(hostsOf[other], 3)
		holder := decisionOf[other].holder
		if holder == nil {
			const format = "This Ingress does not serve %s because namespace %s used them first and still has a reservation; " +
				"use other hosts, or wait until %d minutes after that namespace stopped serving them"
			b.problems.Add(feedback.ReasonHostnameConflict, format, hosts, other, int(reservationPeriod.Minutes()))
			continue
		}

		const format = "This Ingress does not serve %s because Ingress %s in another namespace was there first; " +
			"use another host, or ask its owner to add %s to its annotation %s"
		problem := *diagnostic.Problemf(feedback.ReasonHostnameConflict, format, hosts, other, b.key.Namespace, v1alpha1.AnnotationSharingNamespaces)
		b.problems = append(b.problems, problem)

		const notice = "Ingress %s requests %s and is refused, so this Ingress is not affected; " +
			"to allow it, add %s to the annotation %s"
		b.notices[problem.Message] = syncer.Event{
			About:   objectReference(holder),
			Warning: true,
			Reason:  feedback.ReasonHostnameConflict,
			Note:    fmt.Sprintf(notice, b.key, hosts, b.key.Namespace, v1alpha1.AnnotationSharingNamespaces),
		}
	}
}

// hostReference finds the Ingresses that list a host, or with "" those that serve unlisted hosts.
func hostReference(host string) string { return "host/" + host }

// coveredReference finds the Ingresses that list a hostname that a wildcard matches.
func coveredReference(wildcard string) string { return "covered/" + wildcard }

// hostReferences returns the referenceIndex values for the hostnames of ing, and for the wildcards over them.
// With these, the agent finds the Ingresses that share or compete for a hostname. A canary has none, because it
// uses the hosts of its main Ingress.
func hostReferences(ing *networkingv1.Ingress) []string {
	if ingressnginx.IsCanary(ing) {
		return nil
	}

	refs := sets.New[string]()
	for _, host := range ingressnginx.ListedHosts(ing, "") {
		refs.Insert(hostReference(host))
		if wildcard := routespec.WildcardOver(host); wildcard != "" {
			refs.Insert(coveredReference(wildcard))
		}
	}
	return refs.UnsortedList()
}

// affectedByClaims returns the Ingresses whose decisions depend on a changed Ingress: those that its
// consent may apply to, and the neighbors with a conflict, whose aliases depend on its restrictions.
func (r *adapter) affectedByClaims(ctx context.Context, e syncer.WatchEvent[*networkingv1.Ingress]) []syncer.Key {
	keys := r.conflicts.in(e.Object.Namespace)
	for _, ing := range []*networkingv1.Ingress{e.Old, e.Object} {
		if ing != nil && ing.Annotations[v1alpha1.AnnotationSharingNamespaces] != "" {
			keys = append(keys, r.possibleGuests(ctx, ing)...)
		}
	}
	return keys
}

// keepsClaims reports whether e is an update of nothing that a decision depends on, such as the status.
func keepsClaims(e syncer.WatchEvent[*networkingv1.Ingress]) bool {
	return e.Type == syncer.Updated &&
		e.Object.DeletionTimestamp == nil &&
		maps.Equal(e.Old.Annotations, e.Object.Annotations) &&
		equality.Semantic.DeepEqual(e.Old.Spec, e.Object.Spec)
}

// possibleGuests returns the Ingresses of other namespaces that list a host of ing, or a host under one of its
// wildcards. They may depend on its sharing-namespaces annotation, so they are reconciled when ing changes.
func (r *adapter) possibleGuests(ctx context.Context, ing *networkingv1.Ingress) []syncer.Key {
	hosts := ingressnginx.ListedHosts(ing, "")

	// The Route adds the generated name.
	route, err := r.routeOf(ctx, r.Hub, ing)
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to read the Route of a changed Ingress", "err", err)
	}
	hosts = append(hosts, hostnames(route)...)

	var keys []syncer.Key
	for host := range sets.New(hosts...) {
		keys = append(keys, r.referring(ctx, hostReference(host))...)
		if lb.IsWildcard(host) {
			keys = append(keys, r.referring(ctx, coveredReference(host))...)
		}
	}
	return slices.DeleteFunc(keys, func(key syncer.Key) bool { return key.Namespace == ing.Namespace })
}

// conflicts holds the Ingresses that are denied a host. It is safe for concurrent use.
type conflicts struct {
	mu          sync.Mutex
	byNamespace map[string]sets.Set[syncer.Key]
}

// add remembers that an Ingress was denied a host that another namespace owns, so that it is reconciled again
// when another Ingress of its own namespace changes.
func (c *conflicts) add(key syncer.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byNamespace == nil {
		c.byNamespace = map[string]sets.Set[syncer.Key]{}
	}
	if c.byNamespace[key.Namespace] == nil {
		c.byNamespace[key.Namespace] = sets.New[syncer.Key]()
	}
	c.byNamespace[key.Namespace].Insert(key)
}

func (c *conflicts) remove(key syncer.Key) {
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(c.byNamespace[key.Namespace], key)
	if len(c.byNamespace[key.Namespace]) == 0 {
		delete(c.byNamespace, key.Namespace)
	}
}

func (c *conflicts) in(namespace string) []syncer.Key {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byNamespace[namespace].UnsortedList()
}
