package ingressnginx

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// hostPlan lists the entries that one virtual host serves.
type hostPlan struct {
	// name is "" for the host that stands for all unlisted hostnames.
	name  string
	paths []entry
	// aliasOf is set if the paths are those of another host. See v1alpha1.VirtualHost.AliasOf.
	aliasOf string
	// foreignOriginal replaces aliasOf if that host belongs to another namespace.
	foreignOriginal string
	// redirectTo is set if the host has no paths, and redirects to that host.
	redirectTo string
	// inherited is true if an annotation of another Ingress adds the name.
	inherited bool
}

// original returns the host whose settings the plan has.
func (p hostPlan) original() string {
	original := cmp.Or(p.aliasOf, p.foreignOriginal)
	if original == "" || original == v1alpha1.AliasOfUnlistedHosts {
		return p.name
	}
	return original
}

// planHosts returns the virtual hosts of an Ingress: the hosts of its rules, its generated name, and
// the hosts that only its rules without a host and its default backend serve. It omits the hosts of
// other namespaces.
func planHosts(in Input) []hostPlan {
	pathsByHost := map[string][]entry{}
	var defaultBackend []entry
	for _, e := range entries(in.Main) {
		if e.isDefaultBackend() {
			defaultBackend = append(defaultBackend, e)
		} else {
			pathsByHost[e.host] = append(pathsByHost[e.host], e)
		}
	}

	plans := planNamedHosts(RuleHosts(in.Main), in.Hostname, pathsByHost)
	plans = append(plans, planAnnotatedHosts(in, pathsByHost)...)
	if ServesUnlistedHosts(in.Main) {
		plans = appendUnlistedHosts(plans, in, pathsByHost[""])
	}

	for i := range plans {
		if plans[i].redirectTo == "" {
			plans[i].paths = slices.Concat(plans[i].paths, defaultBackend)
		}
	}
	return in.Access.filter(plans)
}

// planNamedHosts assigns paths to the hosts in spec.rules, and to generated, the hostname that Fairlead gives
// the Ingress, unless that is "". The generated name serves the paths without a host, or else repeats those of
// the first host.
func planNamedHosts(hosts []string, generated string, pathsByHost map[string][]entry) []hostPlan {
	hostless := pathsByHost[""]

	var plans []hostPlan
	for _, host := range hosts {
		plan := hostPlan{name: host, paths: pathsByHost[host]}
		if host == generated {
			plan = withHostless(plan, hostless)
		}
		plans = append(plans, plan)
	}
	if generated == "" || slices.Contains(hosts, generated) {
		return plans
	}

	alias := hostPlan{name: generated, paths: hostless, aliasOf: v1alpha1.AliasOfUnlistedHosts}
	if len(hostless) == 0 && len(hosts) > 0 {
		alias.paths = pathsByHost[hosts[0]]
		alias.aliasOf = hosts[0]
	}
	return append(plans, alias)
}

// withHostless adds the paths without a host to a named host.
func withHostless(plan hostPlan, hostless []entry) hostPlan {
	if len(hostless) > 0 {
		plan.paths = slices.Concat(plan.paths, hostless)
		plan.aliasOf = v1alpha1.AliasOfUnlistedHosts
	}
	return plan
}

// ServesUnlistedHosts reports whether ing has a path without a host, or a default backend and no host. The default
// backend of any other Ingress applies only to the hosts of its rules.
func ServesUnlistedHosts(ing *networkingv1.Ingress) bool {
	hasHost := slices.ContainsFunc(ing.Spec.Rules, func(rule networkingv1.IngressRule) bool { return rule.Host != "" })
	return slices.ContainsFunc(entries(ing), func(e entry) bool { return e.host == "" && !(e.isDefaultBackend() && hasHost) })
}

// appendUnlistedHosts adds the virtual hosts for an Ingress whose paths without a host, or default backend, apply to
// any hostname: one for each name that only spec.tls lists, and one for all remaining names.
func appendUnlistedHosts(plans []hostPlan, in Input, hostless []entry) []hostPlan {
	// A host that only spec.tls lists needs a virtual host to get its certificate.
	for _, tls := range in.Main.Spec.TLS {
		for _, host := range tls.Hosts {
			coversPlan := func(plan hostPlan) bool { return lb.HostCovers(host, lb.OneLabel, plan.name) }
			if !slices.ContainsFunc(plans, coversPlan) {
				plans = append(plans, withHostless(hostPlan{name: host}, hostless))
			}
		}
	}

	// On a shared address, the other hostnames may belong to other tenants.
	if !in.SharedByTenants {
		plans = append(plans, hostPlan{paths: hostless})
	}
	return plans
}

// certificateFor returns the RouteCertificate for host, or "". An exact entry in spec.tls is
// preferred to a wildcard, that to a certificate that has the name, and that to an entry without hosts.
// Among equals, the first usable one wins.
func certificateFor(in Input, host string) string {
	isGenerated := host != "" && host == in.Hostname
	coversHost := func(pattern string) bool { return lb.HostCovers(pattern, lb.OneLabel, host) }

	var exact, wildcard, named, others string
	for _, tls := range boundedTLS(in.Main) {
		certificate, usable := in.Certificates[tls.SecretName]
		if !usable {
			continue
		}
		switch {
		case slices.Contains(tls.Hosts, host):
			exact = cmp.Or(exact, certificate)
		case slices.ContainsFunc(tls.Hosts, coversHost):
			wildcard = cmp.Or(wildcard, certificate)
		case !isGenerated && named == "" && in.certifies(tls.SecretName, host):
			named = certificate
		case len(tls.Hosts) == 0 && !isGenerated:
			others = cmp.Or(others, certificate)
		}
	}

	return cmp.Or(exact, wildcard, named, others)
}

// ListedHosts returns the hostnames that ing would serve, with "" for its rules without a host. The agent uses
// them to decide which namespace owns each host, and to index Ingresses by host. Unlike planHosts, it builds no
// paths. generated is the hostname that Fairlead gives ing, or "". It is in the result only if ing lists it.
func ListedHosts(ing *networkingv1.Ingress, generated string) []string {
	var hosts []string
	seen := sets.New("")
	// covering holds the entries of spec.tls that need no virtual host of their own.
	covering := sets.New(generated, routespec.WildcardOver(generated))
	add := func(host string) {
		if !seen.Has(host) {
			hosts = append(hosts, host)
		}
		seen.Insert(host)
		covering.Insert(routespec.WildcardOver(host))
	}

	for _, rule := range ing.Spec.Rules {
		add(rule.Host)
	}
	for _, plan := range annotatedHosts(ing) {
		add(plan.name)
	}
	if !ServesUnlistedHosts(ing) {
		return hosts
	}

	for _, tls := range ing.Spec.TLS {
		for _, host := range tls.Hosts {
			if !covering.Has(host) {
				add(host)
			}
		}
	}
	return slices.Insert(hosts, 0, "")
}
