package routespec

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/util/sets"
)

// RemainingHosts returns the virtual hosts of current without the hostnames and matches that desired lacks.
// A rule that restricts access stays as long as its hostname does.
func RemainingHosts(current, desired *v1alpha1.RouteSpec) (hosts []v1alpha1.VirtualHost) {
	wantedMatches := Matches(desired)
	wantedNames := map[hostScope]sets.Set[string]{}
	for _, host := range desired.VirtualHosts {
		scope := scopeOf(host)
		wantedNames[scope] = sets.New(Hostnames(host)...).Union(wantedNames[scope])
	}

	for _, host := range current.VirtualHosts {
		scope := scopeOf(host)
		names := slices.DeleteFunc(slices.Clone(Hostnames(host)), func(name string) bool { return !wantedNames[scope].Has(name) })
		if len(names) == 0 {
			continue
		}
		if len(host.Hostnames) > 0 {
			host.Hostnames = names
		}

		host.Rules = slices.DeleteFunc(slices.Clone(host.Rules), func(rule v1alpha1.RouteRule) bool {
			removed := slices.ContainsFunc(names, func(name string) bool { return !wantedMatches.Has(matchOf(scope, name, &rule)) })
			return removed && !translate.Restricted(&rule)
		})
		hosts = append(hosts, host)
	}
	return hosts
}
