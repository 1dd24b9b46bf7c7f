package dns

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/policy"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withoutForeignNames returns the claims that the delegations allow, and reports the others in events.
func (p *planner) withoutForeignNames(ctx context.Context, claims []claim) (allowed []claim, err error) {
	for _, c := range claims {
		foreign, err := hasForeignHost(ctx, p.m.Client, c)
		if err != nil {
			return nil, err
		}
		if foreign {
			p.events.Event(c.object, corev1.EventTypeWarning, v1alpha1.ReasonHostnameNotAllowed, foreignName(c.Host))
		} else {
			allowed = append(allowed, c)
		}
	}
	return allowed, nil
}

// hasForeignHost reads the arguments for isForeign from the cache.
func hasForeignHost(ctx context.Context, cache client.Reader, c claim) (bool, error) {
	tenant, err := kube.TenantOf(ctx, cache, c.Source.Namespace)
	if err != nil {
		return false, err
	}
	delegations, err := overlap.Delegations(ctx, cache, []string{c.Host})
	if err != nil {
		return false, err
	}
	return isForeign(c, tenant, delegations), nil
}

// isForeign reports whether the record for a claim would answer for a hostname of another Tenant.
// tenant is nil if the claim's namespace has none.
func isForeign(c claim, tenant *v1alpha1.Tenant, delegations policy.Delegations) bool {
	namespace := c.Source.Namespace
	if namespace == v1alpha1.SystemNamespace || delegations.Owner(c.Host) == namespace {
		return false
	}
	// Delegating a wildcard must not remove the names of the control planes in the hub.
	if c.Source.Kind == "LoadBalancer" && tenant == nil {
		return false
	}
	return delegations.BelongsToOther(c.Host, namespace) || delegations.CoversOther(c.Host, namespace)
}

// hasForeignName reports whether the endpoint of l is delegated to another Tenant. It only selects a
// message, so it logs errors.
func (c *checker) hasForeignName(ctx context.Context, l *clusterv1.LoadBalancer) bool {
	claims := claimsOf(l)
	i := slices.IndexFunc(claims, func(request claim) bool { return request.Host == endpointName(l) })
	if i < 0 {
		return false
	}

	foreign, err := hasForeignHost(ctx, c.m.Client, claims[i])
	if err != nil {
		c.m.Logger.Error("failed to read the cache", "err", err)
	}
	return foreign
}

// affectedByTenant returns the LoadBalancers and Routes for which t can change the result of isForeign.
func affectedByTenant(ctx context.Context, m *setup.Manager, t *v1alpha1.Tenant) []client.Object {
	balancers, balancersErr := overlap.LoadBalancers(ctx, m.Client, t)
	routes, routesErr := overlap.Routes(ctx, m.Client, t)
	if err := errors.Join(balancersErr, routesErr); err != nil {
		m.Logger.Error("failed to read the cache", "err", err)
	}

	objects := list(ctx, m, &clusterv1.LoadBalancerList{}, client.InNamespace(t.NamespaceName()))
	for _, l := range balancers {
		objects = append(objects, l)
	}
	for _, route := range routes {
		objects = append(objects, route)
	}
	return objects
}

func foreignName(host string) string {
	return fmt.Sprintf("%s is not published because it, or a name that it covers, is delegated to another Tenant. "+
		"Use another name, or ask the hub administrator to add it to this Tenant's spec.hostnames.", host)
}
