package routespec

// Only the proxies enforce access restrictions, but a node port accepts every host that reaches the Nodes.

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
)

// ExcludesSources reports whether an allow list excludes any client. That of cert-manager's solvers does not.
func ExcludesSources(ranges []string) bool {
	return tenancy.NarrowsSources([]string{"0.0.0.0/0", "::/0"}, ranges)
}

// SelectsClients reports whether rule serves some clients and refuses others.
func SelectsClients(rule v1alpha1.RouteRule) bool {
	if !ExcludesSources(rule.SourceRanges) {
		rule.SourceRanges = nil
	}
	return translate.Restricted(&rule) && !translate.RefusesAll(&rule)
}

// Recipients returns the names of the backends that get the requests of rule, or copies of them.
func Recipients(rule *v1alpha1.RouteRule) []string {
	names := Destinations(rule)
	for _, mirror := range rule.Mirrors {
		names = append(names, mirror.Backend)
	}
	return names
}

// ChallengeSolvers returns the names of the backends that hosts use only for ACME HTTP-01 challenges, at least
// once without a login. Callers exempt them from the rule that a restricted backend should have no node port:
// cert-manager gives them a Service of type NodePort, and their answers are public anyway.
func ChallengeSolvers(hosts []v1alpha1.VirtualHost) sets.Set[string] {
	solvers, others := sets.New[string](), sets.New[string]()
	for _, host := range hosts {
		for _, rule := range host.Rules {
			isLiteral := rule.Path != nil && rule.Path.Type != v1alpha1.PathRegularExpression
			rewrites := rule.RewritePath != "" || rule.RewritePrefix != ""
			isChallenge := isLiteral && strings.HasPrefix(rule.Path.Value, lb.ACMEChallengePath) && !rewrites
			switch {
			case !isChallenge:
				others.Insert(Recipients(&rule)...)
			case rule.BasicAuth == nil && rule.ExternalAuth == nil:
				solvers.Insert(Destinations(&rule)...)
			}
		}
	}
	return solvers.Difference(others)
}

// NodePortBypass returns the warning for Services that are behind access restrictions, and have a node
// port of their own or a companion. It returns nil if there are none.
func NodePortBypass(services sets.Set[string]) *diagnostic.Problem {
	if len(services) == 0 {
		return nil
	}
	return diagnostic.Problemf(feedback.ReasonNodePortBypass,
		"Hosts that reach the Nodes can bypass authentication and source ranges through a node port of Service %s; "+
			"use a ClusterIP Service with %s=Pod or with join --tunnel, or admit only the proxies with a firewall rule",
		diagnostic.List(sets.List(services), 3), v1alpha1.AnnotationTargetType)
}
