package ingressnginx

// A rule that is missing from a Route is not harmless: another Ingress with the same host then
// serves its requests, without its access restrictions. This file decides what replaces such a rule.

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// intendedRule returns what all rules of the Ingress have in common. It has a backend unless the
// Ingress is rejected, so that a missing Service does not count as an access restriction.
func (s *settings) intendedRule() *v1alpha1.RouteRule {
	rule := s.rule
	if !s.rejected {
		rule.Backend = placeholderBackend
	}
	return &rule
}

// denial returns the replacement for a rule that the Route cannot hold. It is empty if the rules of
// the Ingress can be omitted.
func (s *settings) denial() []v1alpha1.RouteRule {
	if !s.rule.Canary && s.deniesLocations() {
		return []v1alpha1.RouteRule{{DenyHost: true}}
	}
	return translate.Unmatchable(s.intendedRule())
}

// RestrictsAccess reports whether omitting a rule of ing could allow requests that it refuses.
func RestrictsAccess(ing *networkingv1.Ingress) bool {
	s := parseAnnotations(ing.Annotations)
	return len(s.denial()) > 0
}

// AccessChange says how the annotations of two versions of an Ingress differ in the clients that they admit.
type AccessChange struct {
	// Loosens and Tightens can both be true.
	Loosens, Tightens bool
	// Closes is true if only the next version refuses all requests, for example because of an invalid annotation.
	Closes bool
}

// CompareAccess compares the access restrictions in the annotations of two Ingresses.
func CompareAccess(old, next *networkingv1.Ingress) AccessChange {
	oldSettings, nextSettings := parseAnnotations(old.Annotations), parseAnnotations(next.Annotations)
	before, after := oldSettings.intendedRule(), nextSettings.intendedRule()
	return AccessChange{
		Loosens:  translate.Narrows(after, before),
		Tightens: translate.Narrows(before, after),
		Closes:   nextSettings.rejected && !oldSettings.rejected,
	}
}

// CanRestrictNeighbors reports whether the other Ingresses of a host may serve further requests while ing is missing.
func CanRestrictNeighbors(ing *networkingv1.Ingress) bool {
	return enablesRegex(ing) || RestrictsAccess(ing)
}

// invalidPath describes a path that no rule can match.
type invalidPath struct {
	quoted string
	// why completes a sentence about the path, and ends with the fix.
	why string
}

// dropPath reports a path of host that cannot become a rule. If the Ingress restricts access, it returns a rule
// that refuses the host, because another Ingress could otherwise serve that path unrestricted.
func (t *translation) dropPath(host string, path *invalidPath) []v1alpha1.RouteRule {
	denial := t.denial()
	if len(denial) == 0 {
		t.problems.Add(clusterv1.ReasonInvalid, "The path %s is ignored because it %s", path.quoted, path.why)
		return nil
	}
	ReportRefusal(&t.problems, []string{host}, "its path "+path.quoted+" "+path.why)
	return denial
}

// dropExcessRules reports that host has more rules than a Route can hold. If the Ingress restricts access, it returns
// a rule that refuses the host, because other Ingresses could serve the omitted paths unrestricted.
func (t *translation) dropExcessRules(host string) []v1alpha1.RouteRule {
	denial := t.denial()
	if len(denial) == 0 {
		ReportExcess(&t.problems, "paths of a host")
		return nil
	}
	ReportRefusal(&t.problems, []string{host}, fmt.Sprintf("has more than %d paths for one host; move some to another Ingress", maxItems))
	return denial
}

// dropExcessHosts makes the virtual hosts fit into a Route, and reports those that are not served.
func (t *translation) dropExcessHosts() {
	if len(t.hosts) <= maxItems {
		return
	}

	t.hosts = limitHosts(t.hosts, t.denial())
	refused := routespec.RefusedHosts(t.hosts)
	if len(refused) == 0 {
		ReportExcess(&t.problems, "hosts")
		return
	}
	ReportRefusal(&t.problems, refused, fmt.Sprintf("has more than %d hosts; move some to another Ingress", maxItems))
}

// ReportExcess reports that the Ingress has more items of some kind than a Route can hold.
func ReportExcess(p *feedback.Problems, items string) {
	p.Add(clusterv1.ReasonNotSupported, "Only the first %d %s are served; move the others to another Ingress", maxItems, items)
}

// ReportRefusal reports that all requests for hosts are refused. why states the cause and the fix.
func ReportRefusal(p *feedback.Problems, hosts []string, why string) {
	names := slices.Clone(hosts)
	if i := slices.Index(names, ""); i >= 0 {
		names[i] = "unlisted hosts"
	}
	const format = "All requests for %s are refused with status 503, including those for other Ingresses, " +
		"because this Ingress restricts access and %s"
	p.Add(feedback.ReasonIngressRejected, format, diagnostic.List(names, 3), why)
}

// limitHosts cuts hosts to the maxItems that a Route can hold. If the Ingress restricts access, the omitted hosts get
// the refusing rules in denial, so that other Ingresses do not serve their requests. Those need room too, so fewer of
// the original hosts remain.
func limitHosts(hosts []v1alpha1.VirtualHost, denial []v1alpha1.RouteRule) []v1alpha1.VirtualHost {
	if len(hosts) <= maxItems {
		return hosts
	}

	for kept := maxItems; kept >= 0; {
		refusals := refuseHosts(hostsWithRules(hosts[kept:]), denial)
		if kept+len(refusals) <= maxItems {
			return slices.Concat(hosts[:kept], refusals)
		}
		kept = maxItems - len(refusals)
	}
	// Not even the denials fit.
	return refuseHosts(hostsWithRules(hosts), denial)[:maxItems]
}

// refuseHosts returns as few virtual hosts as possible that apply denial to all names. It returns
// nil if denial is empty.
func refuseHosts(names sets.Set[string], denial []v1alpha1.RouteRule) []v1alpha1.VirtualHost {
	if len(denial) == 0 {
		return nil
	}
	return routespec.RepeatHost(v1alpha1.VirtualHost{Rules: denial}, names)
}

func hostsWithRules(hosts []v1alpha1.VirtualHost) sets.Set[string] {
	names := sets.New[string]()
	for _, host := range hosts {
		if len(host.Rules) > 0 {
			names.Insert(routespec.Hostnames(host)...)
		}
	}
	return names
}
