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
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withoutForeignNames drops the claims on names that are delegated to another Tenant, for example through its
// spec.hostnames, and records a warning event for each.
func (p *planner) withoutForeignNames(ctx context.Context, claims []claim) (allowed []claim, err error) {
	delegations, err := delegationsOf(ctx, p.m.Client, claims)
	if err != nil {
		return nil, err
	}

	tenants := map[string]*v1alpha1.Tenant{}
	for _, c := range claims {
		namespace := c.Source.Namespace
		if _, known := tenants[namespace]; !known {
			tenants[namespace], err = kube.TenantOf(ctx, p.m.Client, namespace)
			if err != nil {
				return nil, err
			}
		}

		if isForeign(c, tenants[namespace], delegations) {
			p.events.Event(c.object, corev1.EventTypeWarning, v1alpha1.ReasonHostnameNotAllowed, foreignName(c.Host))
		} else {
			allowed = append(allowed, c)
		}
	}
	return allowed, nil
}

// delegationsOf reads which Tenants own the claimed hosts. The result is valid only for those hosts.
func delegationsOf(ctx context.Context, cache client.Reader, claims []claim) (tenancy.Delegations, error) {
	hosts := sets.New[string]()
	for _, c := range claims {
		hosts.Insert(c.Host)
	}
	return overlap.Delegations(ctx, cache, hosts.UnsortedList())
}

// isForeign reports whether the DNS record for a claim, which is an object's request to publish a name, would
// answer for a hostname of another Tenant. Such a name is not published, because it would take that Tenant's
// traffic. tenant is nil if the claim's namespace has none.
func isForeign(c claim, tenant *v1alpha1.Tenant, delegations tenancy.Delegations) bool {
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

	tenant, tenantErr := kube.TenantOf(ctx, c.m.Client, l.Namespace)
	delegations, delegationsErr := delegationsOf(ctx, c.m.Client, claims)
	if err := errors.Join(tenantErr, delegationsErr); err != nil {
		c.m.Logger.Error("failed to read the cache", "err", err)
		return false
	}
	return isForeign(claims[i], tenant, delegations)
}

// affectedByTenant returns the LoadBalancers and Routes whose DNS names may become allowed or forbidden when
// the hostnames delegated to t change (see isForeign). The caller reconciles their DNSRecords.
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
