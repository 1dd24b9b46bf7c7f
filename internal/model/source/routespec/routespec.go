// Package routespec holds the limits of a Route, and the pure functions on its spec that Ingresses and
// Gateways share. [Compare] decides whether an edit tightens access, and what to write if the hub rejects it.
package routespec

import (
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
)

// These are limits of the Route schema.
const (
	MaxVirtualHosts = 256
	// MaxHostnames applies to one virtual host.
	MaxHostnames = 16
)

// MaxRulesBytes limits the encoded size of the virtual hosts of one Route. The rest of the hub's limit for
// an object is left for backends and metadata.
const MaxRulesBytes = 1 << 20

// Hostnames returns the hostnames of a virtual host, where "" stands for all unlisted hosts.
func Hostnames(host v1alpha1.VirtualHost) []string {
	if len(host.Hostnames) == 0 {
		return []string{""}
	}
	return host.Hostnames
}

// RepeatHost returns as few copies of template as possible that together have the given hostnames. A virtual
// host can list only MaxHostnames, and "", which stands for all unlisted hosts, needs a copy of its own.
func RepeatHost(template v1alpha1.VirtualHost, names sets.Set[string]) (hosts []v1alpha1.VirtualHost) {
	if names.Has("") {
		template.Hostnames = nil
		hosts = append(hosts, template)
	}
	for chunk := range slices.Chunk(sets.List(names.Clone().Delete("")), MaxHostnames) {
		template.Hostnames = chunk
		hosts = append(hosts, template)
	}
	return hosts
}

// IsDNSName reports whether name is a valid hostname in lower case, without a wildcard.
func IsDNSName(name string) bool {
	// IsDNS1123Subdomain does not limit the length of a label.
	for label := range strings.SplitSeq(name, ".") {
		if len(label) > validation.DNS1123LabelMaxLength {
			return false
		}
	}
	return len(validation.IsDNS1123Subdomain(name)) == 0
}

// WildcardOver returns the wildcard that matches a hostname, or "" if host is not a hostname with a domain.
func WildcardOver(host string) string {
	_, domain, ok := strings.Cut(host, ".")
	if !ok || lb.IsWildcard(host) {
		return ""
	}
	return "*." + domain
}

// RefusedHosts returns the sorted names of the hosts that refuse all requests.
func RefusedHosts(hosts []v1alpha1.VirtualHost) []string {
	names := sets.New[string]()
	for _, host := range hosts {
		if slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.DenyHost }) {
			names.Insert(Hostnames(host)...)
		}
	}
	return sets.List(names)
}

// Closed returns a rule that answers the requests of rule with status 503. It replaces a rule that cannot be
// served safely, because omitting that would let a less specific one serve its requests. It keeps the settings
// that apply to the whole host.
func Closed(rule *v1alpha1.RouteRule) v1alpha1.RouteRule {
	return v1alpha1.RouteRule{
		Path:        rule.Path,
		Method:      rule.Method,
		Headers:     rule.Headers,
		QueryParams: rule.QueryParams,
		Percent:     rule.Percent,
		Canary:      rule.Canary,
		ToMain:      rule.ToMain,
		LastResort:  rule.LastResort,
		DenyHost:    rule.DenyHost,
		ClientAuth:  rule.ClientAuth,
	}
}

// IsOutage reports whether a reason of the Degraded condition shows that a route with these backends does
// not work. The other reasons are warnings.
func IsOutage(reason string, backends []v1alpha1.RouteBackend) bool {
	switch reason {
	case clusterv1.ReasonNoHealthyTargets, clusterv1.ReasonTargetsUnreachable, clusterv1.ReasonRequestsRefused,
		clusterv1.ReasonNotAnnounced, clusterv1.ReasonAllClientsBlocked, clusterv1.ReasonTunnelDown:
		return true
	case clusterv1.ReasonNoTargets: // One of several backends may be scaled to zero on purpose.
		hasOtherTargets := func(b v1alpha1.RouteBackend) bool { return !maps.Equal(b.Selector, backends[0].Selector) }
		return len(backends) > 0 && !slices.ContainsFunc(backends, hasOtherTargets)
	}
	return false
}
