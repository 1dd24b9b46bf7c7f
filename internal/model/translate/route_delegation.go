package translate

import (
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// checkDelegation reports whether the Route may serve a hostname, and records a problem if not. A name
// that is not delegated to any Tenant can be used on the tenant's own address.
func (c *routeConverter) checkDelegation(field, name string) bool {
	switch {
	case c.shared && c.delegations().Owner(name) != c.in.Namespace:
		c.degrade(field, v1alpha1.ReasonHostnameNotAllowed,
			"hostname %s is not served because it is not delegated to this cluster; "+
				"ask the hub administrator to add it to the Tenant's spec.hostnames", name)
		return false
	case c.delegations().BelongsToOther(name, c.in.Namespace):
		c.degrade(field, v1alpha1.ReasonHostnameNotAllowed,
			"hostname %s is not served because it is delegated to another cluster; "+
				"use another name, or ask the hub administrator to move it to this Tenant's spec.hostnames", name)
		return false
	}
	return true
}

// allowDefaultCertificate lets a host use the hub's default certificate if it cannot match the names of other
// tenants, or if the hub administrator accepts that. That certificate can cover the names of all tenants, so a
// tenant that served it for another's name could impersonate the owner.
func (c *routeConverter) allowDefaultCertificate(host lb.VirtualHost, in *v1alpha1.VirtualHost) {
	scope := &c.out.DefaultCertificate
	switch {
	case c.in.Namespace == v1alpha1.SystemNamespace || c.tenant != nil && c.tenant.Spec.DefaultCertificateForAllHosts:
		scope.AllHosts = true
	case host.Name != "" && c.delegations().Owner(host.Name) == c.in.Namespace:
		scope.Hosts = append(scope.Hosts, host.Name)
	default:
		return
	}

	if in.ExpectsDefaultCertificate && host.Name != "" {
		scope.Expected = append(scope.Expected, host.Name)
	}
}

// reserveForeignNames keeps a tenant's wildcard from matching the hostnames of other tenants.
func (c *routeConverter) reserveForeignNames(host lb.VirtualHost) {
	if lb.IsWildcard(host.Name) && c.in.Namespace != v1alpha1.SystemNamespace {
		c.out.Reserved = append(c.out.Reserved, c.delegations().Foreign(host.Name, c.in.Namespace)...)
	}
}

// classDomain returns the domain under which a class generates hostnames, or "". class can be nil.
func classDomain(class *v1alpha1.LoadBalancerClass) string {
	if class == nil || class.Spec.Ingress == nil {
		return ""
	}
	return class.Spec.Ingress.Domain
}
