package tenancy

import (
	"iter"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// PoolClasses lists the names of the LoadBalancerClasses of each proxy pool.
type PoolClasses map[string][]string

// ClassesByPool groups the classes that use proxies by their pool.
func ClassesByPool(classes iter.Seq[*v1alpha1.LoadBalancerClass]) PoolClasses {
	pools := PoolClasses{}
	for class := range classes {
		if proxy := class.Spec.Proxy; proxy != nil {
			pools[proxy.Pool] = append(pools[proxy.Pool], class.Name)
		}
	}
	return pools
}

// Allows reports whether a Tenant may use a class of a proxy pool. A nil Tenant may use all classes.
func (p PoolClasses) Allows(t *v1alpha1.Tenant, pool string) bool {
	return slices.ContainsFunc(p[pool], t.AllowsClass)
}
