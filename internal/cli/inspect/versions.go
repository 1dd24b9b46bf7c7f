package inspect

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/version"
)

// HubVersion returns the version of the leading manager, or "" if it is unknown.
func (o *Objects) HubVersion() string {
	lease := o.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease)
	if lease == nil {
		return ""
	}
	return lease.Annotations[v1alpha1.AnnotationVersion]
}

// UnsupportedVersion describes a proxy or agent that violates the skew policy. Report it only as a warning,
// because a tenant can claim any version.
type UnsupportedVersion struct{ Object, Message, Fix string }

// UnsupportedVersions returns the proxies and agents whose version the skew policy does not allow with the hub's
// version, sorted by object.
func UnsupportedVersions(o *Objects) (found []UnsupportedVersion) {
	hub := o.HubVersion()
	for _, p := range o.Proxies {
		err := version.CheckSkew(version.Proxy, p.Status.Version, hub)
		if err != nil && p.Status.Phase != v1alpha1.ProxyDecommissioned {
			found = append(found, UnsupportedVersion{
				Object:  "Proxy " + p.Name,
				Message: err.Error(),
				Fix:     "Install the hub's version on the proxy's host.",
			})
		}
	}
	for _, t := range o.Tenants {
		if err := version.CheckSkew(version.Agent, t.Status.AgentVersion, hub); err != nil {
			found = append(found, UnsupportedVersion{
				Object:  "Tenant " + t.Name,
				Message: "the agent's " + err.Error(),
				Fix:     "Install the hub's version with Helm, or run: fairlead join " + t.Name + " --tenant-context CONTEXT",
			})
		}
	}

	slices.SortFunc(found, func(a, b UnsupportedVersion) int { return cmp.Compare(a.Object, b.Object) })
	return found
}
