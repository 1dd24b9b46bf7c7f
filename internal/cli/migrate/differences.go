package migrate

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// differenceFinding returns the finding for a deliberate difference from ingress-nginx.
func differenceFinding(object string, id ingressnginx.DifferenceID) Finding {
	d := ingressnginx.LookUpDifference(id)
	finding := Finding{
		State:      Changes,
		Object:     object,
		Message:    fmt.Sprintf("%s: ingress-nginx %s, but Fairlead %s; %s", d.Title, d.Nginx, d.Fairlead, d.Reason),
		Difference: id,
	}
	if d.Impact == ingressnginx.ImpactNote {
		finding.State = Note
	}
	return finding
}

// recordRules collects the rules of the Route that Ingress c would become, by host and class.
// Several Ingresses can share a host, and checkDifferences needs all of its rules. For example, if
// its paths differ in limits or error pages, Fairlead redirects requests with repeated slashes.
func (h *hostCheck) recordRules(c *candidate, spec v1alpha1.RouteSpec) {
	for _, host := range spec.VirtualHosts {
		for _, name := range routespec.Hostnames(host) {
			if name == "" {
				name = unlistedHosts
			}
			key := hostKey{host: name, class: c.class.result.Name}
			h.rules[key] = append(h.rules[key], host.Rules...)
		}
	}
}

// checkDifferences reports where Fairlead would treat a host differently from ingress-nginx because of the
// combination of its Ingresses. It runs after checkIngress has seen all of them.
func (h *hostCheck) checkDifferences() {
	for key, result := range h.results {
		ids := ingressnginx.HostDifferences(h.rules[key])

		class := h.byHost[key.host]
		class = slices.DeleteFunc(slices.Clone(class), func(c *candidate) bool { return c.class.result.Name != key.class })
		if len(class) > 0 {
			ids = append(ids, h.mergeDifferences(class[0], key)...)
		}

		for _, id := range ids {
			result.add(differenceFinding("Host "+key.host, id))
		}
	}
}

// mergeDifferences returns the ways in which Fairlead combines the Ingresses of a host differently from
// ingress-nginx: for several server snippets or alias lists, an alias that is also a host, and the fallback to a
// wildcard host. oldest is the host's oldest Ingress in the class.
func (h *hostCheck) mergeDifferences(oldest *candidate, key hostKey) (ids []ingressnginx.DifferenceID) {
	byHost := h.neighbors[oldest.class]
	listing := byHost[key.host]

	if len(ownValues(listing, oldest.class, "server-snippet")) > 1 {
		ids = append(ids, ingressnginx.DifferenceSeveralServerSnippets)
	}

	aliasLists := ownValues(listing, oldest.class, "server-alias")
	if len(aliasLists) > 1 {
		ids = append(ids, ingressnginx.DifferenceSeveralAliasLists)
	}
	for list := range aliasLists {
		isListedElsewhere := func(alias string) bool {
			return slices.ContainsFunc(byHost[alias], func(ing *networkingv1.Ingress) bool { return !slices.Contains(listing, ing) })
		}
		if slices.ContainsFunc(commalist.Split(strings.ToLower(list)), isListedElsewhere) {
			ids = append(ids, ingressnginx.DifferenceAliasOfListedHost)
		}
	}

	inNamespace := func(ing *networkingv1.Ingress) bool { return ing.Namespace == oldest.ing.Namespace }
	wildcard := routespec.WildcardOver(key.host)
	hasWildcard := wildcard != "" && slices.ContainsFunc(byHost[wildcard], inNamespace)
	hasRoot := slices.ContainsFunc(h.rules[key], func(rule v1alpha1.RouteRule) bool {
		return rule.Path != nil && ingressnginx.MatchesAllPaths(rule)
	})
	if len(listing) > 0 && hasWildcard && !hasRoot {
		ids = append(ids, ingressnginx.DifferenceWildcardFallback)
	}
	return ids
}

// ownValues returns the distinct values that the Ingresses have for an annotation, apart from the default of c.
func ownValues(ingresses []*networkingv1.Ingress, c *class, name string) sets.Set[string] {
	values := sets.New[string]()
	for _, ing := range ingresses {
		values.Insert(annotation(ing, name))
	}
	return values.Delete("", strings.TrimSpace(c.spec.DefaultAnnotations[nginxPrefix+name]))
}
