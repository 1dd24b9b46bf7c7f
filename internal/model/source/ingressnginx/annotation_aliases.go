package ingressnginx

import (
	"net/http"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
)

// parseAliases only validates the annotations; see annotatedHosts.
func (p *parser) parseAliases() {
	p.takeBool("from-to-www-redirect", false)
	if _, ok := serverAliases(p.take("server-alias")); !ok {
		p.ignore("server-alias", "up to 256 DNS names separated by commas")
	}
}

// serverAliases returns no names unless all are valid.
func serverAliases(text string) (names []string, ok bool) {
	names = strings.Fields(strings.ToLower(strings.ReplaceAll(text, ",", " ")))
	isInvalid := func(name string) bool { return !isRouteHostname(name) }
	if len(names) > maxItems || slices.ContainsFunc(names, isInvalid) {
		return nil, false
	}
	return names, true
}

// HasAliases reports whether the other Ingresses of a host of ing can inherit names from it.
func HasAliases(ing *networkingv1.Ingress) bool {
	return annotationValue(ing, "server-alias") != "" || annotationIsTrue(ing, "from-to-www-redirect")
}

func isRouteHostname(name string) bool {
	return len(name) <= validation.DNS1123SubdomainMaxLength && len(validation.IsDNS1123Subdomain(strings.TrimPrefix(name, "*."))) == 0
}

// annotatedHosts returns the extra hostnames that the annotations server-alias and from-to-www-redirect give an
// Ingress, without their paths.
func annotatedHosts(ing *networkingv1.Ingress) []hostPlan {
	aliases, _ := serverAliases(annotationValue(ing, "server-alias")) // parseAliases reports an invalid value.
	www := annotationIsTrue(ing, "from-to-www-redirect")
	if len(aliases) == 0 && !www {
		return nil
	}

	hosts := RuleHosts(ing)
	if len(hosts) == 0 {
		return nil
	}

	var plans []hostPlan
	seen := sets.New(hosts...)
	add := func(plan hostPlan) {
		if !seen.Has(plan.name) && isRouteHostname(plan.name) {
			plans = append(plans, plan)
		}
		seen.Insert(plan.name)
	}
	// ingress-nginx gives the aliases to every host, and nginx uses the first of its sorted servers.
	original := slices.Min(hosts)
	for _, alias := range aliases {
		add(hostPlan{name: alias, aliasOf: original})
	}
	for _, host := range hosts {
		if www && !lb.IsWildcard(host) {
			add(hostPlan{name: wwwCounterpart(host), redirectTo: host})
		}
	}
	return plans
}

func wwwCounterpart(host string) string {
	if bare, ok := strings.CutPrefix(host, "www."); ok {
		return bare
	}
	return "www." + host
}

// planAnnotatedHosts returns the extra hostnames from server-alias and from-to-www-redirect, with their paths. They
// include those that other Ingresses add to the same hosts, because ingress-nginx applies them to the whole host. It
// omits the hostname that Fairlead generates for the Ingress.
func planAnnotatedHosts(in Input, pathsByHost map[string][]entry) []hostPlan {
	plans := annotatedHosts(in.Main)
	for _, host := range RuleHosts(in.Main) {
		for _, alias := range in.Hosts[host].aliases {
			if alias.redirects {
				plans = append(plans, hostPlan{name: alias.Name, redirectTo: host, inherited: true})
			} else {
				plans = append(plans, hostPlan{name: alias.Name, aliasOf: host, inherited: true})
			}
		}
	}

	plans = slices.DeleteFunc(plans, func(plan hostPlan) bool { return plan.name == in.Hostname })
	for i, plan := range plans {
		if plan.aliasOf != "" {
			plans[i].paths = pathsByHost[plan.aliasOf]
		}
	}
	return plans
}

// hostRedirect returns a rule that redirects to host. It has no path, so other Ingresses keep their requests.
func hostRedirect(host string) v1alpha1.RouteRule {
	target := v1alpha1.Template("${scheme}://" + host + "${uri}")
	return v1alpha1.RouteRule{Response: &v1alpha1.Response{StatusCode: http.StatusPermanentRedirect, Location: target}}
}
