package ingressnginx

import (
	"cmp"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

// ingress-nginx merges all Ingresses of a host into one nginx server. Several annotations belong to that server,
// so they also change the paths of the other Ingresses. Fairlead keeps one Route for each Ingress, which lets an
// invalid Ingress fail alone. MergeHosts therefore decides what is common to a host, and the translation of each
// Ingress applies the result to its own paths. Ranks then give the rules of all Routes the order of nginx.
//
// The Routes are written one by one, so nothing that decides about access may rely on two of them agreeing. The
// proxies make those decisions; see lb.HostVariant.

// Hosts holds the merged settings of the hosts of one Ingress, by name. "" stands for the unlisted hosts.
type Hosts map[string]mergedHost

// mergedHost holds the settings of a host that depend on all of its Ingresses.
type mergedHost struct {
	// ownRegex is true if the Ingress turns all paths of the host into regular expressions, whatever their pathType.
	ownRegex bool

	// regex is true if any Ingress does. It may not affect what current proxies serve.
	regex bool

	// The remaining fields hold only what the neighbors add. The translation knows the Ingress's own settings.

	// tls is true if a neighbor has the host in spec.tls, and withSecret if it also names a Secret.
	tls, withSecret bool

	// clientAuth holds the settings of the neighbors that ask for client certificates.
	clientAuth []clientAuthSettings

	// aliases holds further names under which the host is served.
	aliases []InheritedAlias

	// headers holds the header changes in server snippets, from the oldest Ingress to the newest.
	headers []serverHeaders
}

// InheritedAlias is a name that an annotation of a neighbor adds to a host.
type InheritedAlias struct {
	Name     string
	Neighbor *networkingv1.Ingress

	// redirects is true for the name of from-to-www-redirect, and false for those of server-alias.
	redirects bool
}

// member is an Ingress with the parts that it contributes to its hosts. It is parsed once for all of them.
type member struct {
	*networkingv1.Ingress
	paths      map[string][]entry
	aliases    map[string][]InheritedAlias
	clientAuth clientAuthSettings
	headers    serverHeaders
}

// newMember groups the paths and extra hostnames of ing by host, for MergeHosts.
func newMember(ing *networkingv1.Ingress) *member {
	m := &member{Ingress: ing, paths: map[string][]entry{}, aliases: map[string][]InheritedAlias{}}
	for _, e := range entries(ing) {
		if !e.isDefaultBackend() {
			m.paths[e.host] = append(m.paths[e.host], e)
		}
	}
	for _, plan := range annotatedHosts(ing) {
		host := cmp.Or(plan.aliasOf, plan.redirectTo)
		m.aliases[host] = append(m.aliases[host], InheritedAlias{Name: plan.name, Neighbor: ing, redirects: plan.redirectTo != ""})
	}
	return m
}

// MergeHosts returns the settings that main shares with the other Ingresses of its hosts. ingress-nginx merges them
// into one server, so an annotation such as use-regex or server-alias affects them all. neighbors holds those other
// Ingresses by host, in any order and without canaries. All Ingresses already have the defaults of their class.
func MergeHosts(main *networkingv1.Ingress, neighbors map[string][]*networkingv1.Ingress) Hosts {
	own := newMember(main)
	parsed := map[types.NamespacedName]*member{}
	hosts := Hosts{}
	taken := sets.New(ListedHosts(main, "")...)
	withCertificate := hostsWithSecret(main)
	inheritedAliases := 0

	for _, name := range append(RuleHosts(main), "") {
		var others []*member
		for _, ing := range slices.SortedFunc(slices.Values(neighbors[name]), compareAge) {
			key := types.NamespacedName{Namespace: ing.Namespace, Name: ing.Name}
			if parsed[key] == nil {
				parsed[key] = newMember(ing)
				parsed[key].clientAuth = clientAuthOf(ing)
				parsed[key].headers = inheritableHeaders(ing, main)
			}
			others = append(others, parsed[key])
		}

		host := mergeHost(name, own, others)
		for _, other := range namespaceFirst(others, main.Namespace) {
			for _, alias := range other.aliases[name] {
				if alias.redirects && !withCertificate.HasAny(alias.Name, routespec.WildcardOver(alias.Name)) {
					continue // The neighbor serves the redirect, and can only lack its certificate.
				}
				if !taken.Has(alias.Name) && inheritedAliases < maxItems {
					taken.Insert(alias.Name)
					host.aliases = append(host.aliases, alias)
					inheritedAliases++
				}
			}
		}
		hosts[name] = host

		for _, alias := range slices.Concat(own.aliases[name], host.aliases) {
			var aliased mergedHost
			aliased.addTLS(alias.Name, others)
			hosts[alias.Name] = aliased
		}
	}
	return hosts
}

// hostsWithSecret returns the names and wildcards for which spec.tls names a Secret. MergeHosts uses them to
// decide whether ing can supply the certificate for another Ingress's www redirect.
func hostsWithSecret(ing *networkingv1.Ingress) sets.Set[string] {
	names := sets.New[string]()
	for _, tls := range boundedTLS(ing) {
		if tls.SecretName != "" {
			names.Insert(tls.Hosts...)
		}
	}
	return names
}

// namespaceFirst returns the Ingresses of a host with those of namespace at the start. An Ingress inherits only
// a limited number of extra hostnames (server-alias) from them, in this order, so another namespace cannot
// displace those of its own.
func namespaceFirst(members []*member, namespace string) []*member {
	var own, foreign []*member
	for _, m := range members {
		if m.Namespace == namespace {
			own = append(own, m)
		} else {
			foreign = append(foreign, m)
		}
	}
	return append(own, foreign...)
}

// mergeHost combines what the Ingress own and the other Ingresses of the host name (neighbors) say about that host:
// regular expressions, TLS, client certificates and header changes. MergeHosts adds the aliases.
func mergeHost(name string, own *member, neighbors []*member) mergedHost {
	needsExpressions := func(m *member) bool {
		return slices.ContainsFunc(m.paths[name], func(e entry) bool { return needsRegex(m.Ingress, e.path) })
	}
	host := mergedHost{ownRegex: needsExpressions(own)}
	host.regex = host.ownRegex || slices.ContainsFunc(neighbors, needsExpressions)
	if name == "" {
		return host
	}

	host.addTLS(name, neighbors)
	for _, m := range neighbors {
		if m.clientAuth.enabled {
			host.clientAuth = append(host.clientAuth, m.clientAuth)
		}
		if !m.headers.isEmpty() && len(host.headers) < maxInheritedSnippets {
			host.headers = append(host.headers, m.headers)
		}
	}
	return host
}

func (h *mergedHost) addTLS(name string, neighbors []*member) {
	for _, m := range neighbors {
		for _, tls := range tlsEntries(m.Ingress, name) {
			h.tls = true
			h.withSecret = h.withSecret || tls.SecretName != ""
		}
	}
}

// needsRegex reports whether a path of ing turns all paths of its host into regular expressions.
func needsRegex(ing *networkingv1.Ingress, path string) bool {
	target := annotationValue(ing, "rewrite-target")
	return annotationIsTrue(ing, "use-regex") || (target != "" && target != path)
}

// enablesRegex is a cheap equivalent of settings.regex.
func enablesRegex(ing *networkingv1.Ingress) bool {
	return annotationIsTrue(ing, "use-regex") || annotationValue(ing, "rewrite-target") != ""
}

func compareAge(a, b *networkingv1.Ingress) int {
	return cmp.Or(
		a.CreationTimestamp.Compare(b.CreationTimestamp.Time),
		cmp.Compare(a.Namespace, b.Namespace),
		cmp.Compare(a.Name, b.Name),
	)
}

// AffectsNeighbors reports whether a change of ing can change the rules or warnings of the other Ingresses of its hosts.
// It is false for most Ingresses, so that adding one to a large host does not reconcile the others.
func AffectsNeighbors(ing *networkingv1.Ingress) bool {
	return len(ing.Spec.TLS) > 0 || enablesRegex(ing) || clientAuthOf(ing).enabled ||
		HasAliases(ing) || annotationValue(ing, "server-snippet") != ""
}

// InheritedAliases returns the names under which neighbors also serve the hosts, in alphabetical order.
func (h Hosts) InheritedAliases() []InheritedAlias {
	var aliases []InheritedAlias
	for _, host := range h {
		aliases = append(aliases, host.aliases...)
	}
	slices.SortFunc(aliases, func(a, b InheritedAlias) int { return cmp.Compare(a.Name, b.Name) })
	return aliases
}

// verifiesClients reports whether a neighbor asks for client certificates on any host.
func (h Hosts) verifiesClients() bool {
	for _, host := range h {
		if len(host.clientAuth) > 0 {
			return true
		}
	}
	return false
}

// withoutGrowth returns a copy of h without the aliases and header changes of other Ingresses. limitNeighbors uses
// it if those would make a Route too large.
func (h Hosts) withoutGrowth() Hosts {
	reduced := maps.Clone(h)
	for name, host := range reduced {
		host.aliases = nil
		host.headers = nil
		reduced[name] = host
	}
	return reduced
}
