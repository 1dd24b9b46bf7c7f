package overlap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// countingCache counts its lists and the objects in them.
type countingCache struct {
	client.Reader
	lists, objects int
}

func (c *countingCache) List(ctx context.Context, list client.ObjectList, options ...client.ListOption) error {
	err := c.Reader.List(ctx, list, options...)
	c.lists++
	c.objects += meta.LenList(list)
	return err
}

func newCache(t *testing.T, objects ...client.Object) *countingCache {
	scheme := runtime.NewScheme()
	must(t, errors.Join(v1alpha1.AddToScheme(scheme), clusterv1.AddToScheme(scheme)))
	builder := fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...)
	for _, index := range Indexes() {
		builder.WithIndex(index.Object, index.Field, index.Keys)
	}
	return &countingCache{Reader: builder.Build()}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func classWithDomain(domain string) *v1alpha1.LoadBalancerClass {
	return &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: "edge"},
		Spec:       v1alpha1.LoadBalancerClassSpec{Ingress: &v1alpha1.ClassIngress{Domain: domain}},
	}
}

func routeFor(namespace, name, hostname string) *v1alpha1.Route {
	return &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
		Spec:       v1alpha1.RouteSpec{VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{hostname}}}},
	}
}

func TestCostOfTenantDoesNotGrowWithFleet(t *testing.T) {
	cost := func(size int) (lists, objects int) {
		fleet := []client.Object{classWithDomain("lb.example.com")}
		for i := range size {
			name := fmt.Sprint("t", i)
			tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}}
			tenant.Spec.Hostnames = []string{"*." + name + ".example.com"}
			tenant.Spec.TargetCIDRs = []string{"192.168.0.0/16", fmt.Sprintf("10.%d.0.0/16", i)}
			balancer := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: "api"}}
			balancer.Spec.Endpoint = &clusterv1.Endpoint{Host: "API." + name + ".example.com."}
			fleet = append(fleet, tenant, balancer, routeFor(name, "web", "web."+name+".lb.example.com"))
		}
		c, ctx, tenant := newCache(t, fleet...), t.Context(), fleet[1].(*v1alpha1.Tenant)

		_, delegationsErr := Delegations(ctx, c, []string{"web.t0.lb.example.com", "*.t0.example.com"})
		_, statusErr := HostnameStatus(ctx, c, tenant)
		_, narrowerErr := NarrowerTenants(ctx, c, tenant)
		_, broaderErr := BroaderTenants(ctx, c, tenant)
		tenants, tenantsErr := Tenants(ctx, c, tenant)
		routes, routesErr := Routes(ctx, c, tenant)
		balancers, balancersErr := LoadBalancers(ctx, c, tenant)
		must(t, errors.Join(delegationsErr, statusErr, narrowerErr, broaderErr, tenantsErr, routesErr, balancersErr))

		if len(tenants) != 1 || len(routes) != 1 || len(balancers) != 1 {
			t.Errorf("got %d Tenants, %d Routes and %d LoadBalancers, want one of each", len(tenants), len(routes), len(balancers))
		}
		return c.lists, c.objects
	}

	smallLists, smallObjects := cost(2)
	if lists, objects := cost(50); lists != smallLists || objects != smallObjects {
		t.Errorf("read %d objects in %d lists, want %d in %d as in a small fleet", objects, lists, smallObjects, smallLists)
	}
}

func TestLongHostnameHasFewKeys(t *testing.T) {
	names := []string{strings.Repeat("a.", 120) + "com"}
	if indexed, looked := len(indexKeys(names)), len(lookupKeys(names)); max(indexed, looked) > maxLabels+2 {
		t.Errorf("got %d keys and %d lookups", indexed, looked)
	}
}

func TestRouteWithManyHostnamesHasBoundedCost(t *testing.T) {
	route := routeFor("hostile", "many", "shop.example.com")
	host := &route.Spec.VirtualHosts[0]
	for i := range 4000 {
		host.Hostnames = append(host.Hostnames, fmt.Sprint("a.b.c.d.e.f.g.x", i))
	}
	owner := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "owner"}}
	owner.Spec.Hostnames = []string{"*.example.com"}
	c := newCache(t, owner, route)

	if keys := hostnameKeysOf(route); len(keys) != 1 {
		t.Errorf("the Route has %d keys, want 1", len(keys))
	}

	delegations, err := Delegations(t.Context(), c, Hostnames(route))
	must(t, err)
	if got := delegations.Owner("shop.example.com"); got != "owner" || c.lists > 2 {
		t.Errorf("got the owner %q after %d lists, want owner after 2", got, c.lists)
	}

	affected, err := Routes(t.Context(), c, owner)
	must(t, err)
	if !contains(affected, route) {
		t.Error("the Route was not found for the Tenant that owns one of its names")
	}
}

// randomHostname returns a name or wildcard from a set that is small enough for many overlaps.
func randomHostname(r *rand.Rand, domain string) string {
	name := domain
	for range r.IntN(4) {
		name = []string{"a.", "b."}[r.IntN(2)] + name
	}
	if r.IntN(2) == 0 {
		return "*." + name
	}
	return name
}

func randomTenants(r *rand.Rand, domain string) (tenants []*v1alpha1.Tenant) {
	for _, name := range []string{"a", "b", "a.b", "c", "d"} {
		t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}}
		for range r.IntN(3) {
			t.Spec.Hostnames = append(t.Spec.Hostnames, randomHostname(r, domain))
		}
		if r.IntN(2) == 0 {
			t.Status.Hostnames = t.Spec.Hostnames
		}
		t.Spec.HostnameExceptions = []string{randomHostname(r, domain)}
		t.Spec.TargetCIDRs = []string{fmt.Sprintf("10.%d.0.0/%d", r.IntN(4), 13+r.IntN(4))}
		tenants = append(tenants, t)
	}
	return tenants
}

// answers returns all that the manager asks about a hostname.
func answers(d tenancy.Delegations, hostname string) string {
	return fmt.Sprint(d.Owner(hostname), d.CoversOther(hostname, "a"), d.Foreign(hostname, "a"))
}

func TestOverlappingTenantsGiveSameResultsAsAll(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		domain := []string{"test", "1.2.3.4.5.6.test"}[seed%2] // Some names in the second exceed maxLabels.
		class, tenants := classWithDomain("a."+domain), randomTenants(r, domain)
		objects := []client.Object{class}
		for _, tenant := range tenants {
			objects = append(objects, tenant)
		}
		var routes []*v1alpha1.Route
		for i := range 6 {
			routes = append(routes, routeFor("a", fmt.Sprint("r", i), randomHostname(r, domain)))
			objects = append(objects, routes[i])
		}
		c, ctx := newCache(t, objects...), t.Context()

		// The results with all Tenants are compared with those without the first.
		classes := slices.Values([]*v1alpha1.LoadBalancerClass{class})
		all, others := slices.Values(tenants), slices.Values(tenants[1:])
		affectedRoutes, routesErr := Routes(ctx, c, tenants[0])
		affectedTenants, tenantsErr := Tenants(ctx, c, tenants[0])
		broader, broaderErr := BroaderTenants(ctx, c, tenants[0])
		must(t, errors.Join(routesErr, tenantsErr, broaderErr))

		for _, route := range routes {
			hostname := Hostnames(route)[0]
			part, err := Delegations(ctx, c, []string{hostname})
			must(t, err)

			want := answers(tenancy.Delegate(all, classes), hostname)
			if got := answers(part, hostname); got != want {
				t.Errorf("seed %d: got %s for %s, want %s", seed, got, hostname, want)
			}
			if want != answers(tenancy.Delegate(others, classes), hostname) && !contains(affectedRoutes, route) {
				t.Errorf("seed %d: the Route for %s is affected, but was not found", seed, hostname)
			}
		}

		for _, tenant := range tenants[1:] {
			status, statusErr := HostnameStatus(ctx, c, tenant)
			narrower, narrowerErr := NarrowerTenants(ctx, c, tenant)
			must(t, errors.Join(statusErr, narrowerErr))

			if want := tenancy.HostnameStatuses(all, classes)[tenant.Name]; !reflect.DeepEqual(status, want) {
				t.Errorf("seed %d: got %+v for Tenant %s, want %+v", seed, status, tenant.Name, want)
			}
			if !reflect.DeepEqual(status, tenancy.HostnameStatuses(others, classes)[tenant.Name]) && !contains(affectedTenants, tenant) {
				t.Errorf("seed %d: the hostnames of Tenant %s are affected, but it was not found", seed, tenant.Name)
			}

			excluded := tenancy.ExcludedTargetCIDRs(tenant, narrower, tenancy.HubNetworks{})
			if want := tenancy.ExcludedTargetCIDRs(tenant, all, tenancy.HubNetworks{}); !slices.Equal(excluded, want) {
				t.Errorf("seed %d: Tenant %s excludes %q, want %q", seed, tenant.Name, excluded, want)
			}
			if !slices.Equal(excluded, tenancy.ExcludedTargetCIDRs(tenant, others, tenancy.HubNetworks{})) && !contains(slices.Collect(broader), tenant) {
				t.Errorf("seed %d: the targets of Tenant %s are affected, but it was not found", seed, tenant.Name)
			}
		}
	}
}

func contains[T client.Object](objects []T, want T) bool {
	return slices.ContainsFunc(objects, func(o T) bool { return o.GetName() == want.GetName() })
}
