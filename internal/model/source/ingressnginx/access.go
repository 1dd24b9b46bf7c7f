package ingressnginx

import "fairlead.dev/fairlead/api/fairlead/v1alpha1"

// HostAccess says whether the namespace of an Ingress may use a host.
type HostAccess struct {
	Allowed bool
	// Restricted is true if another Ingress of the namespace restricts access to a host that is not allowed.
	Restricted bool
}

// Access holds the HostAccess of each host of an Ingress, by name. nil allows all hosts.
type Access map[string]HostAccess

// Denies reports whether the namespace may not use host.
func (a Access) Denies(host string) bool { return a != nil && !a[host].Allowed }

// filter removes the planned hosts that belong to other namespaces. It also removes the aliases of such a host, such
// as the names in server-alias, if they would bypass that host's restrictions.
func (a Access) filter(plans []hostPlan) []hostPlan {
	var kept []hostPlan
	for _, plan := range plans {
		if a.Denies(plan.name) {
			continue
		}

		original, known := a[originalOf(plan)]
		if plan.aliasOf != "" && known && !original.Allowed {
			// The proxies do not learn the restrictions on a host that is not served, so the alias would
			// be a way around them.
			if original.Restricted {
				continue
			}
			plan.foreignOriginal = plan.aliasOf
			plan.aliasOf = "" // The owner of the original must not be able to close the alias.
		}
		kept = append(kept, plan)
	}
	return kept
}

func originalOf(alias hostPlan) string {
	if alias.aliasOf == v1alpha1.AliasOfUnlistedHosts {
		return ""
	}
	return alias.aliasOf
}
