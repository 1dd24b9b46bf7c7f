package check

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/translate"
	appsv1 "k8s.io/api/apps/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// defaultEnvoyMemory is the limit in Envoy's manifest and systemd unit.
	defaultEnvoyMemory = 2 << 30
	// overloadPercent is the part of its limit at which Envoy starts to shed load.
	overloadPercent = 60
)

// collectEnvoyMemory returns the memory limit of the hub's Envoy DaemonSet in bytes, or 0 if it is unknown.
func collectEnvoyMemory(ctx context.Context, hub client.Reader) (int64, error) {
	envoy := &appsv1.DaemonSet{}
	err := hub.Get(ctx, client.ObjectKey{Namespace: "fairlead-hosts", Name: "fairlead-envoy"}, envoy)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("reading DaemonSet fairlead-envoy: %w", err)
	}
	return envoy.Spec.Template.Spec.Containers[0].Resources.Limits.Memory().Value(), nil
}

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
