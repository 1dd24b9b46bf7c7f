package routespec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/utils/ptr"
)

// hostScope holds what determines the requests of a virtual host, besides its hostnames.
type hostScope struct {
	listener v1alpha1.ListenerReference
	depth    v1alpha1.WildcardDepth
}

func scopeOf(host v1alpha1.VirtualHost) hostScope {
	return hostScope{listener: ptr.Deref(host.Listener, v1alpha1.ListenerReference{}), depth: host.WildcardDepth}
}

func (s hostScope) refusal() v1alpha1.VirtualHost {
	host := v1alpha1.VirtualHost{WildcardDepth: s.depth, Rules: []v1alpha1.RouteRule{{DenyHost: true}}}
	if s.listener != (v1alpha1.ListenerReference{}) {
		host.Listener = &s.listener
	}
	return host
}

type hostKey struct {
	scope hostScope
	name  string
}

// match identifies a rule of a host across the versions of a Route.
type match struct {
	wholeHost, canary, lastResort bool
	path                          v1alpha1.PathMatch
	// conditions describes the method, headers and query parameters.
	conditions string
}

// matchOf returns the conditions under which rule applies, as a map key. Compare uses it to find the same rule in the
// old and the new version of a Route.
func matchOf(rule *v1alpha1.RouteRule) match {
	if rule.DenyHost {
		return match{wholeHost: true}
	}
	return match{
		canary:     rule.Canary,
		lastResort: rule.LastResort,
		path:       ptr.Deref(rule.Path, v1alpha1.PathMatch{}),
		conditions: fmt.Sprintln(rule.Method, rule.Headers, rule.QueryParams),
	}
}

// mayOverlap returns false only if no request has both matches.
func (m match) mayOverlap(other match) bool {
	a, b := m.path, other.path
	if a.Type == v1alpha1.PathRegularExpression || b.Type == v1alpha1.PathRegularExpression {
		return true
	}
	return strings.HasPrefix(a.Value, b.Value) || strings.HasPrefix(b.Value, a.Value)
}

// indexedHost holds what all virtual hosts of a Route say about one hostname.
type indexedHost struct {
	aliasOf       string
	passesThrough bool
	block         *v1alpha1.Block
	cipherSuites  []string
	// rules holds the first rule with each match, because later ones get no requests.
	rules map[match]*v1alpha1.RouteRule
	// order holds the keys of rules, in the order of the Route.
	order []*match
}

func (h indexedHost) isRefused() bool { return h.rules[match{wholeHost: true}] != nil }

// indexHosts groups the rules and settings of a Route by hostname, so that Compare can compare two versions of the
// Route even if they divide the hostnames among virtual hosts differently.
func indexHosts(spec *v1alpha1.RouteSpec) map[hostKey]indexedHost {
	index := map[hostKey]indexedHost{}
	for _, host := range spec.VirtualHosts {
		matches := make([]match, len(host.Rules))
		for i := range host.Rules {
			matches[i] = matchOf(&host.Rules[i])
		}

		for _, name := range Hostnames(host) {
			key := hostKey{scopeOf(host), name}
			entry, known := index[key]
			if !known {
				entry.rules = map[match]*v1alpha1.RouteRule{}
			}
			entry.aliasOf = cmp.Or(entry.aliasOf, host.AliasOf)
			entry.block = cmp.Or(entry.block, host.Block)
			entry.passesThrough = entry.passesThrough || slices.ContainsFunc(host.Passthrough, isValidShare)
			if len(entry.cipherSuites) == 0 {
				entry.cipherSuites = host.CipherSuites
			}
			for i, m := range matches {
				if entry.rules[m] == nil {
					entry.rules[m] = &host.Rules[i]
					entry.order = append(entry.order, &matches[i])
				}
			}
			index[key] = entry
		}
	}
	return index
}
