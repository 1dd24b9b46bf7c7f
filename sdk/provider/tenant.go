package provider

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/sdk/contract"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// restrictToTenant returns candidates unchanged unless the object is in a Tenant's namespace. A
// tenant can write any LoadBalancer there, so only the object's owner counts, without the fields
// that are reserved for operators. It also loads the owner's class. If the Tenant may not use the
// object, restrictToTenant sets p.blocked.
func (p *scope) restrictToTenant(ctx context.Context, candidates []*clusterv1.LoadBalancer) ([]*clusterv1.LoadBalancer, error) {
	tenants := &v1alpha1.TenantList{}
	if err := p.client.List(ctx, tenants, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}
	p.tenant = tenancy.TenantOf(p.object.GetNamespace(), tenancy.Items(tenants.Items))
	if p.tenant == nil {
		return candidates, nil
	}
	i := slices.IndexFunc(candidates, func(l *clusterv1.LoadBalancer) bool { return ownedBy(p.object, l.Name) })
	if i < 0 { // An orphaned object must not keep serving, because the Tenant could be suspended.
		p.blocked = diagnostic.Problemf(contract.ReasonNoLoadBalancer, "This object is in a Tenant's namespace, but no LoadBalancer owns it. Delete it, and give the Tenant a class with spec.infrastructureTemplate.")
		return []*clusterv1.LoadBalancer{{}}, nil
	}
	l := candidates[i]
	if err := p.loadClass(ctx, l); err != nil {
		return nil, err
	}
	switch r, rejected := translate.Rejection(translate.Validate(l, p.class, p.tenant)); {
	case rejected && r.Reason == clusterv1.ReasonNotSupported:
		// A newer manager accepts l, so the tenant learns the cause only through this reason.
		p.blocked = diagnostic.Problemf(contract.ReasonNotSupported, "LoadBalancer %s: %s: %s.", l.Name, r.Field, r.Message)
	case rejected:
		p.blocked = diagnostic.Problemf(contract.ReasonNotAllowed, "LoadBalancer %s was rejected: %s: %s.", l.Name, r.Field, r.Message)
	case translate.CreatedForOtherClass(p.object, l): // The tenant can pause the manager, which would replace the object.
		p.blocked = diagnostic.Problemf(contract.ReasonNotAllowed, "LoadBalancer %s now has the class %s, but this object was created for another class. Delete this object.", l.Name, l.Spec.ClassName)
	}
	return []*clusterv1.LoadBalancer{translate.ForProvider(l, p.tenant)}, nil
}

// mayServe reports whether the load balancer may send traffic to an IP address or DNS name.
func (p *scope) mayServe(address string) bool {
	if p.tenant == nil {
		return true
	}
	ip, err := netip.ParseAddr(address) // A name could resolve to any address.
	return p.blocked == nil && err == nil && translate.TargetFilter(p.tenant)(ip)
}

// followPorts moves the endpoint of a Tenant's load balancer to its first port if its own port was
// removed. Unlike a control plane, a Service publishes only the host.
func (d *endpointDecision) followPorts(ports []clusterv1.Port) {
	if isSet(d.endpoint) && len(ports) > 0 && !slices.ContainsFunc(ports, func(p clusterv1.Port) bool { return p.Port == d.endpoint.Port }) {
		d.endpoint.Port = ports[0].Port
		d.endpointToWrite = new(d.endpoint)
	}
}
