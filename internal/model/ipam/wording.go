package ipam

import "fairlead.dev/fairlead/api/fairlead/v1alpha1"

// requesterName returns what the user must recreate to get a new LoadBalancer.
func (c *chooser) requesterName() string {
	switch {
	case c.OriginKind == v1alpha1.OriginIngresses:
		return "all Ingresses of the class"
	case c.OriginKind.HidesHub():
		return "the " + string(c.OriginKind)
	}
	return "the load balancer"
}

// deletableKinds returns what the user can delete to free an address or quota.
func (c *chooser) deletableKinds() string {
	if c.OriginKind.HidesHub() {
		return "Service, Ingress or Gateway"
	}
	return "load balancer"
}

// holderName describes another holder of an address. It reveals nothing about other tenants, and
// names a LoadBalancer only to a user who can see it.
func (c *chooser) holderName(h Holder) string {
	switch {
	case h.Namespace != c.Namespace:
		return "another tenant"
	case !c.OriginKind.HidesHub():
		return "LoadBalancer " + h.Name
	case h.Settings.ServiceNamespace != "":
		return "a Service or Gateway in namespace " + h.Settings.ServiceNamespace
	}
	return "another of your load balancers"
}
