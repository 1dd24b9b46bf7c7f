package check

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/util/sets"
)

// checkKeyAccess warns about each proxy pool that can read the TLS keys and password files of Tenants that do
// not use it, which exposes them if one of its hosts is compromised. A pool has that access if the Tenant
// allows one of its classes, or if its proxies are Pods in the hub, which share one identity with other pools.
func (r *Report) checkKeyAccess(f *Facts) {
	classes := tenancy.ClassesByPool(slices.Values(f.Classes))
	pools, poolsInHub := sets.New[string](), sets.New[string]()
	var classesInHub []string
	for _, proxy := range f.Proxies {
		pools.Insert(proxy.Spec.Pool)
		if proxy.Annotations[v1alpha1.AnnotationNode] != "" {
			poolsInHub.Insert(proxy.Spec.Pool)
			classesInHub = append(classesInHub, classes[proxy.Spec.Pool]...)
		}
	}

	used := classesOfNamespacesWithKeys(f)
	for _, pool := range sets.List(pools) {
		var byClass, byIdentity []string
		for _, t := range f.Tenants {
			own, hasKeys := used[t.NamespaceName()]
			switch {
			case !hasKeys || own.HasAny(classes[pool]...):
			case slices.ContainsFunc(classes[pool], t.AllowsClass):
				byClass = append(byClass, t.Name)
			case poolsInHub.Has(pool) && slices.ContainsFunc(classesInHub, t.AllowsClass):
				byIdentity = append(byIdentity, t.Name)
			}
		}
		r.warnKeyAccess(pool, byClass, "List only the classes that each of these Tenants needs in its spec.classes.")
		r.warnKeyAccess(pool, byIdentity, "Run this pool's proxies with join tokens, because Pods in the hub share one identity.")
	}
}

// checkKeysAtRest reminds the administrator to encrypt RouteCertificates at rest, if any Route uses one. It cannot
// verify that, because the API does not show how the hub stores objects.
func (r *Report) checkKeysAtRest(f *Facts) {
	if len(classesOfNamespacesWithKeys(f)) == 0 {
		return
	}
	r.add(Result{
		Area:    areaSecurity,
		Object:  "RouteCertificates",
		State:   output.Skipped,
		Message: "they hold the tenants' TLS keys and password hashes, and this command cannot tell whether the hub encrypts them at rest",
		Fix:     "Make sure that the API server's encryption configuration lists routecertificates.fairlead.dev.",
	})
}

func (r *Report) warnKeyAccess(pool string, tenants []string, fix string) {
	if len(tenants) == 0 {
		return
	}
	slices.Sort(tenants)
	const message = "its proxies can read the TLS keys and password hashes of Tenants that do not use it: "
	r.warnLoosened("Proxy pool "+pool, message+diagnostic.List(tenants, output.MaxListedNames), fix)
}

// classesOfNamespacesWithKeys returns the LoadBalancerClasses in use in each hub namespace that has TLS keys or
// password files (RouteCertificates). checkKeyAccess derives from them which proxy pools need those keys.
func classesOfNamespacesWithKeys(f *Facts) map[string]sets.Set[string] {
	used := map[string]sets.Set[string]{}
	for _, route := range f.Routes {
		if len(routespec.Certificates(route)) > 0 {
			used[route.Namespace] = sets.New[string]()
		}
	}

	for _, route := range f.Routes {
		if classes, hasKeys := used[route.Namespace]; hasKeys {
			classes.Insert(route.Spec.ClassName)
		}
	}
	for _, l := range f.LoadBalancers {
		if classes, hasKeys := used[l.Namespace]; hasKeys {
			name, _ := f.ClassOf(l)
			classes.Insert(name)
		}
	}
	return used
}
