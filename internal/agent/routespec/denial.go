package routespec

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// EmptySpec returns a spec that attaches where spec does, and serves nothing. It stands for the current
// version of a Route that does not exist yet.
func EmptySpec(spec *v1alpha1.RouteSpec) *v1alpha1.RouteSpec {
	return &v1alpha1.RouteSpec{
		ClassName:    spec.ClassName,
		LoadBalancer: spec.LoadBalancer,
		Precedence:   spec.Precedence,
	}
}

// Refusals returns the virtual hosts to add to current if the hub rejects desired. They refuse each host
// for which desired has a restricted rule whose match current lacks, because another Route would serve
// those requests. They copy nothing from the rule, which may be what the hub rejects.
func Refusals(current, desired *v1alpha1.RouteSpec, restricted func(*v1alpha1.RouteRule) bool) []v1alpha1.VirtualHost {
	existing := Matches(current)
	var scopes []hostScope
	names := map[hostScope]sets.Set[string]{}
	for _, host := range desired.VirtualHosts {
		scope := scopeOf(host)
		for _, name := range Hostnames(host) {
			isNew := func(rule v1alpha1.RouteRule) bool {
				return !existing.Has(matchOf(scope, name, &rule)) && restricted(&rule)
			}
			refused := existing.Has(matchOf(scope, name, &v1alpha1.RouteRule{DenyHost: true}))
			if refused || !slices.ContainsFunc(host.Rules, isNew) {
				continue
			}
			if names[scope] == nil {
				names[scope] = sets.New[string]()
				scopes = append(scopes, scope)
			}
			names[scope].Insert(name)
		}
	}

	var refusals []v1alpha1.VirtualHost
	for _, scope := range scopes {
		refusals = append(refusals, RepeatHost(scope.refusal(), names[scope])...)
	}
	return refusals
}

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

// Match identifies the requests that a rule applies to.
type Match struct {
	scope     hostScope
	hostname  string
	wholeHost bool
	path      v1alpha1.PathMatch
	// conditions describes the method, headers and query parameters.
	conditions string
}

func matchOf(scope hostScope, hostname string, rule *v1alpha1.RouteRule) Match {
	return Match{
		scope:      scope,
		hostname:   hostname,
		wholeHost:  rule.DenyHost,
		path:       ptr.Deref(rule.Path, v1alpha1.PathMatch{}),
		conditions: fmt.Sprintln(rule.Method, rule.Headers, rule.QueryParams),
	}
}

// Matches returns the matches of all rules of spec.
func Matches(spec *v1alpha1.RouteSpec) sets.Set[Match] {
	matches := sets.New[Match]()
	for _, host := range spec.VirtualHosts {
		for _, name := range Hostnames(host) {
			for i := range host.Rules {
				matches.Insert(matchOf(scopeOf(host), name, &host.Rules[i]))
			}
		}
	}
	return matches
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
