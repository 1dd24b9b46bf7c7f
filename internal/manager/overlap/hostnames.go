package overlap

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxLabels bounds the keys and lookups that a tenant can cause with one hostname. A longer name is treated
// as a wildcard for its last maxLabels labels. That can add false matches, but loses no true ones.
const maxLabels = 8

// maxHostnames bounds the keys and lookups that a tenant can cause with one object. An object with more
// names has only keyMany, and counts as overlapping every hostname.
const maxHostnames = 32

// AllDelegations returns all of the hub's delegations, which say which Tenant may use which hostnames. It
// reads every Tenant.
func AllDelegations(ctx context.Context, c client.Reader) (tenancy.Delegations, error) {
	classes, err := listClasses(ctx, c)
	if err != nil {
		return nil, err
	}

	tenants, err := allTenants(ctx, c)
	if err != nil {
		return nil, err
	}
	return tenancy.Delegate(tenants, classes), nil
}

// Delegations is like AllDelegations, but reads only the Tenants whose hostnames overlap the given names
// and wildcards. The result is correct only for those names and wildcards.
func Delegations(ctx context.Context, c client.Reader, hostnames []string) (tenancy.Delegations, error) {
	if len(hostnames) == 0 {
		return nil, nil
	}
	classes, err := listClasses(ctx, c)
	if err != nil {
		return nil, err
	}

	tenants, err := tenantsByHostname(ctx, c, classes, hostnames)
	if err != nil {
		return nil, err
	}
	return tenancy.Delegate(tenants, classes), nil
}

// HostnameStatus returns which of the hostnames that a Tenant claims it may use, given the claims of other
// Tenants.
func HostnameStatus(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) (tenancy.HostnameStatus, error) {
	classes, err := listClasses(ctx, c)
	if err != nil {
		return tenancy.HostnameStatus{}, err
	}

	tenants, err := tenantsByHostname(ctx, c, classes, tenancy.ClaimedHostnames(t, classes))
	if err != nil {
		return tenancy.HostnameStatus{}, err
	}
	return tenancy.HostnameStatuses(tenants, classes)[t.Name], nil
}

// Tenants returns the Tenants whose hostnames overlap those of t.
func Tenants(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) ([]*v1alpha1.Tenant, error) {
	classes, err := listClasses(ctx, c)
	if err != nil {
		return nil, err
	}

	tenants, err := tenantsByHostname(ctx, c, classes, tenancy.ClaimedHostnames(t, classes))
	if err != nil {
		return nil, err
	}
	return slices.Collect(tenants), nil
}

// Routes returns the Routes, in any namespace, whose hostnames overlap those of t.
func Routes(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) ([]*v1alpha1.Route, error) {
	return usersOfHostnames[*v1alpha1.Route](ctx, c, &v1alpha1.RouteList{}, t)
}

// LoadBalancers returns the LoadBalancers, in any namespace, whose endpoints overlap the hostnames of t.
func LoadBalancers(ctx context.Context, c client.Reader, t *v1alpha1.Tenant) ([]*clusterv1.LoadBalancer, error) {
	return usersOfHostnames[*clusterv1.LoadBalancer](ctx, c, &clusterv1.LoadBalancerList{}, t)
}

// usersOfHostnames returns the objects whose hostnames overlap those that t claims. empty determines their
// kind.
func usersOfHostnames[T client.Object](ctx context.Context, c client.Reader, empty client.ObjectList, t *v1alpha1.Tenant) ([]T, error) {
	classes, err := listClasses(ctx, c)
	if err != nil {
		return nil, err
	}

	found := objectSet[T]{}
	err = found.addIndexed(ctx, c, empty, byHostname, lookupKeys(tenancy.ClaimedHostnames(t, classes)))
	return slices.Collect(maps.Values(found)), err
}

func listClasses(ctx context.Context, c client.Reader) (iter.Seq[*v1alpha1.LoadBalancerClass], error) {
	list := &v1alpha1.LoadBalancerClassList{}
	if err := c.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	return tenancy.Items(list.Items), nil
}

func allTenants(ctx context.Context, c client.Reader) (iter.Seq[*v1alpha1.Tenant], error) {
	list := &v1alpha1.TenantList{}
	if err := c.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}
	return tenancy.Items(list.Items), nil
}

// tenantsByHostname returns the Tenants whose requested or generated names overlap any of hostnames.
func tenantsByHostname(
	ctx context.Context, c client.Reader, classes iter.Seq[*v1alpha1.LoadBalancerClass], hostnames []string,
) (iter.Seq[*v1alpha1.Tenant], error) {
	if len(hostnames) > maxHostnames {
		return allTenants(ctx, c)
	}
	subdomains, coversDomain := subdomainsOfClasses(hostnames, classes)
	if coversDomain {
		return allTenants(ctx, c)
	}

	found := objectSet[*v1alpha1.Tenant]{}
	if err := found.addIndexed(ctx, c, &v1alpha1.TenantList{}, byHostname, lookupKeys(hostnames)); err != nil {
		return nil, err
	}
	err := found.addIndexed(ctx, c, &v1alpha1.TenantList{}, bySubdomain, lookupKeys(subdomains))
	return maps.Values(found), err
}

// subdomainsOfClasses returns the hostnames that lie in the spec.ingress.domain of a class, without that
// domain. For the domain example.com, app.prod.example.com becomes app.prod. If a wildcard such as
// *.example.com covers a whole domain, and thus the generated names of all Tenants, it returns only
// coversDomain. Tenants are indexed by their generated names without the domain, so the caller looks them up
// with the result.
func subdomainsOfClasses(hostnames []string, classes iter.Seq[*v1alpha1.LoadBalancerClass]) (subdomains []string, coversDomain bool) {
	for class := range classes {
		if class.Spec.Ingress == nil || class.Spec.Ingress.Domain == "" {
			continue
		}

		suffix := "." + class.Spec.Ingress.Domain
		for _, name := range hostnames {
			if strings.HasPrefix(name, "*.") && strings.HasSuffix(suffix, name[1:]) {
				return nil, true
			}
			if subdomain, isInDomain := strings.CutSuffix(name, suffix); isInDomain {
				subdomains = append(subdomains, subdomain)
			}
		}
	}
	return subdomains, false
}

// Hostnames returns the names and wildcards that a Route serves, a LoadBalancer publishes, or a Tenant
// requests. They are in lower case, and have no trailing dot.
func Hostnames(o client.Object) (names []string) {
	switch o := o.(type) {
	case *v1alpha1.Tenant:
		return tenancy.RequestedHostnames(o)
	case *v1alpha1.Route:
		for i := range o.Spec.VirtualHosts {
			names = append(names, o.Spec.VirtualHosts[i].Hostnames...)
		}
	case *clusterv1.LoadBalancer:
		if o.Spec.Endpoint != nil && o.Spec.Endpoint.Host != "" {
			names = append(names, o.Spec.Endpoint.Host)
		}
		for _, endpoint := range o.Spec.AlternateEndpoints {
			names = append(names, endpoint.Host)
		}
	}

	for i, name := range names {
		names[i] = strings.ToLower(strings.TrimSuffix(name, "."))
	}
	return names
}

func hostnameKeysOf(o client.Object) []string { return indexKeys(Hostnames(o)) }

func subdomainKeysOf(o client.Object) []string {
	return indexKeys([]string{o.GetName(), "*." + o.GetName()})
}

// indexKeys returns the keys under which an object with the given hostnames is indexed. For example, the
// keys for a.example.com include "=a.example.com" and "<*.example.com".
func indexKeys(hostnames []string) []string {
	if len(hostnames) > maxHostnames {
		return []string{keyMany}
	}

	keys := sets.New[string]()
	for _, name := range hostnames {
		name = shorten(name)
		keys.Insert(keyEqual + name)
		for _, wildcard := range tenancy.WildcardsAbove(name) {
			keys.Insert(keyInside + wildcard)
		}
	}
	return keys.UnsortedList()
}

// lookupKeys returns the keys of the objects whose hostnames equal, cover or lie under the given ones.
func lookupKeys(hostnames []string) []string {
	if len(hostnames) == 0 {
		return nil
	}

	keys := sets.New(keyMany)
	for _, name := range hostnames {
		name = shorten(name)
		keys.Insert(keyEqual + name)
		for _, wildcard := range tenancy.WildcardsAbove(name) {
			keys.Insert(keyEqual + wildcard)
		}
		if strings.HasPrefix(name, "*.") {
			keys.Insert(keyInside + name)
		}
	}
	return keys.UnsortedList()
}

// shorten replaces a name that has more than maxLabels labels with a wildcard for its last maxLabels
// labels.
func shorten(name string) string {
	labels := strings.Split(name, ".")
	if len(labels) <= maxLabels {
		return name
	}
	return "*." + strings.Join(labels[len(labels)-maxLabels:], ".")
}
