package dns

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
)

// exposure orders addresses by how many clients can reach them.
type exposure int

const (
	exposureInternal exposure = iota
	exposurePrivate
	exposurePublic
)

// exposure says how widely the addresses behind a requested DNS name are reachable. If a cluster's Ingresses
// have the same host in an internal and a public class, preferExternal publishes the widest. A target that is
// a hostname counts as public.
func (c claim) exposure() exposure {
	isPublic := func(target string) bool {
		ip, err := netip.ParseAddr(target)
		return err != nil || !ip.IsPrivate()
	}
	switch {
	case c.internal:
		return exposureInternal
	case slices.ContainsFunc(c.Targets, isPublic):
		return exposurePublic
	}
	return exposurePrivate
}

// markInternal marks the claims of the Routes that use their Tenant's spec.internalClass. A claim is an
// object's request to publish a DNS name. If a cluster's Ingresses claim a name in both the internal and
// another class, preferExternal then publishes the addresses of the other class.
func (p *planner) markInternal(ctx context.Context, claims []claim) error {
	for i, c := range claims {
		route, ok := c.object.(*v1alpha1.Route)
		if !ok || route.Spec.ClassName == "" {
			continue
		}
		tenant, err := kube.TenantOf(ctx, p.m.Client, route.Namespace)
		if err != nil {
			return fmt.Errorf("reading the Tenant of namespace %s: %w", route.Namespace, err)
		}
		claims[i].internal = tenant != nil && tenant.Spec.InternalClass == route.Spec.ClassName
	}
	return nil
}

// preferExternal handles a cluster whose Ingresses have the same host in several classes, such as an internal
// and a public one. Among each cluster's Ingresses, it keeps only the claims whose addresses the most clients
// can reach. This cannot move the name to another namespace of the cluster, because the agent gives a host the
// same owner in all classes. It modifies claims.
func preferExternal(claims []claim) []claim {
	isIngress := func(c claim) bool { return v1alpha1.OriginOf(c.object).Kind == v1alpha1.OriginIngress }

	widest := map[string]exposure{}
	for _, c := range claims {
		if isIngress(c) {
			widest[c.Source.Namespace] = max(widest[c.Source.Namespace], c.exposure())
		}
	}
	return slices.DeleteFunc(claims, func(c claim) bool { return isIngress(c) && c.exposure() < widest[c.Source.Namespace] })
}
