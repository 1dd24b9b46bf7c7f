package check

import (
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// defaultEnvoyMemory is the limit in Envoy's manifest and systemd unit.
	defaultEnvoyMemory = 2 << 30
	// overloadPercent is the part of its limit at which Envoy starts to shed load.
	overloadPercent = 60
)

// checkRouteMemory warns about each pool whose tenants can together overload Envoy within their quotas.
func (r *Report) checkRouteMemory(f *Facts) {
	limit := f.EnvoyMemory
	source := "memory limit"
	if limit == 0 {
		limit = defaultEnvoyMemory
		source = "default memory limit"
	}

	byPool := namespacesWithRoutes(f)
	for _, pool := range slices.Sorted(maps.Keys(byPool)) {
		var total int64
		for namespace := range byPool[pool] {
			total += translate.RouteMemory(f.TenantOf(namespace))
		}
		if total <= limit*overloadPercent/100 {
			continue
		}

		const format = "the Routes of %s can grow to %d MiB, but Envoy sheds the load of all tenants from %d%% of its %s of %d MiB"
		r.warnLoosened("Proxy pool "+pool,
			fmt.Sprintf(format, output.Count(len(byPool[pool]), "namespace"), total>>20, overloadPercent, source, limit>>20),
			"Lower spec.quota.routeMemoryMiB of the Tenants, raise Envoy's memory limit, or move Tenants to another pool.")
	}
}

// namespacesWithRoutes returns the hub namespaces that have Routes, by the pool of proxies that serves them.
// checkRouteMemory adds up their quotas, to see whether they can together overload that pool's Envoy.
func namespacesWithRoutes(f *Facts) map[string]sets.Set[string] {
	byPool := map[string]sets.Set[string]{}
	for _, route := range f.Routes {
		class := f.RouteClass(route)
		if class == nil || class.Spec.Proxy == nil {
			continue
		}

		pool := class.Spec.Proxy.Pool
		if byPool[pool] == nil {
			byPool[pool] = sets.New[string]()
		}
		byPool[pool].Insert(route.Namespace)
	}
	return byPool
}
