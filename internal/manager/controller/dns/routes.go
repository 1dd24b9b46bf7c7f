package dns

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns/controller"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// maxListedNames limits the hostnames in one condition.
const maxListedNames = 3

// routeReporter maintains the DNSFailed condition of Routes, which agents pass on to their users. The
// condition exists only while it is true, so a published name costs no write.
type routeReporter struct {
	client client.Client
}

// setupRouteReporter adds the controller that tells users, in a Route's DNSFailed condition, why its
// hostnames are not published in DNS. That also depends on DNSZones, DNSRecords, classes and the hostnames of
// other Tenants, so it watches those too.
func setupRouteReporter(m *setup.Manager) error {
	routes := func(ctx context.Context, options ...client.ListOption) (out []reconcile.Request) {
		for _, o := range list(ctx, m, &v1alpha1.RouteList{}, options...) {
			out = append(out, setup.Request(o.GetNamespace(), o.GetName()))
		}
		return out
	}
	all := func(ctx context.Context, _ client.Object) []reconcile.Request { return routes(ctx) }
	hasZone := func(ctx context.Context) bool { return len(list(ctx, m, &v1alpha1.DNSZoneList{})) > 0 }
	allIfZoneExists := func(ctx context.Context, _ client.Object) []reconcile.Request {
		if !hasZone(ctx) {
			return nil
		}
		return routes(ctx)
	}
	ofTenant := func(ctx context.Context, o client.Object) []reconcile.Request {
		if !hasZone(ctx) {
			return nil
		}
		tenant := o.(*v1alpha1.Tenant)
		overlapping, err := overlap.Routes(ctx, m.Client, tenant)
		if err != nil {
			m.Logger.Error("failed to find the Routes with a Tenant's hostnames", "tenant", tenant.Name, "err", err)
		}

		requests := routes(ctx, client.InNamespace(tenant.NamespaceName()))
		for _, route := range overlapping {
			requests = append(requests, setup.Request(route.Namespace, route.Name))
		}
		return requests
	}
	claimants := func(ctx context.Context, record client.Object) []reconcile.Request {
		return routes(ctx, client.MatchingFields{byRecord: record.GetName()})
	}

	return m.AddController("dnsroute", &routeReporter{client: m.Client}, 2,
		m.Kind(&v1alpha1.Route{}, nil),
		m.Kind(&v1alpha1.DNSRecord{}, claimants),
		m.Kind(&v1alpha1.DNSZone{}, all, setup.AfterInitialList),
		m.Kind(&v1alpha1.Tenant{}, ofTenant, setup.DelegationsChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.LoadBalancerClass{}, allIfZoneExists, setup.ContentChanged, setup.AfterInitialList),
	)
}

// Reconcile sets the DNSFailed condition of a Route if the hub does not publish one of its hostnames in DNS,
// and otherwise removes it. The agent passes the condition on to its users.
func (r *routeReporter) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	route := &v1alpha1.Route{}
	if err := r.client.Get(ctx, req.NamespacedName, route, client.UnsafeDisableDeepCopy); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	problem, err := r.problemOf(ctx, route)
	if err != nil {
		return reconcile.Result{}, err
	}
	if problem == nil && meta.FindStatusCondition(route.Status.Conditions, v1alpha1.ConditionDNSFailed) == nil {
		return reconcile.Result{}, nil
	}

	next := route.DeepCopy()
	if problem != nil {
		conditions.Set(&next.Status.Conditions, route.Generation, v1alpha1.ConditionDNSFailed, metav1.ConditionTrue,
			problem.Reason, problem.Message)
	} else {
		meta.RemoveStatusCondition(&next.Status.Conditions, v1alpha1.ConditionDNSFailed)
	}
	if _, err := kube.PatchStatusWithLock(ctx, r.client, route, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("updating Route %s: %w", req, err)
	}
	return reconcile.Result{}, nil
}

// problemOf returns why hostnames of a Route are not published, or nil. It reports the first cause that it
// finds, with the hostnames that share it. Names outside all DNSZones are not Fairlead's to publish, and are
// ignored.
func (r *routeReporter) problemOf(ctx context.Context, route *v1alpha1.Route) (*diagnostic.Problem, error) {
	zones := &v1alpha1.DNSZoneList{}
	if err := r.client.List(ctx, zones, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing DNSZones: %w", err)
	}
	if len(zones.Items) == 0 {
		return nil, nil
	}

	claims := claimsOf(route)
	owners, err := r.readOwners(ctx, route.Namespace, claims)
	if err != nil {
		return nil, err
	}

	var found *diagnostic.Problem
	var hosts []string
	for _, c := range claims {
		zone := controller.ZoneOf(zones.Items, c.Host)
		if zone == nil || len(c.Targets) == 0 {
			continue
		}
		name, err := r.read(ctx, c, zone, owners)
		if err != nil {
			return nil, err
		}

		problem := name.problem()
		if found == nil {
			found = problem
		}
		if problem != nil && *problem == *found && !slices.Contains(hosts, c.Host) {
			hosts = append(hosts, c.Host)
		}
	}
	if found == nil {
		return nil, nil
	}
	return diagnostic.Problemf(found.Reason, "The hub does not publish %s in DNS because %s.", diagnostic.List(hosts, maxListedNames), found.Message), nil
}

// routeName holds what decides whether one hostname of a Route is published.
type routeName struct {
	claim
	zone *v1alpha1.DNSZone
	// record is nil if the name has none.
	record *v1alpha1.DNSRecord
	// foreign is the result of isForeign.
	foreign bool
	// generated is true if the name is in the domain of the generated hostnames.
	generated bool
}

// nameOwners holds what decides who may use the hostnames of one Route.
type nameOwners struct {
	// tenant is nil if the Route's namespace has none.
	tenant      *v1alpha1.Tenant
	delegations tenancy.Delegations
	// generatedDomains lists the domains in which Fairlead generates hostnames.
	generatedDomains []string
}

// readOwners reads what decides whether a Route may use its hostnames: its Tenant, the assignments of those
// names to Tenants (delegations), and the domains in which Fairlead generates names. problemOf uses the
// result to explain why a hostname is not published in DNS.
func (r *routeReporter) readOwners(ctx context.Context, namespace string, claims []claim) (nameOwners, error) {
	classes := &v1alpha1.LoadBalancerClassList{}
	classesErr := r.client.List(ctx, classes, client.UnsafeDisableDeepCopy)
	tenant, tenantErr := kube.TenantOf(ctx, r.client, namespace)
	delegations, delegationsErr := delegationsOf(ctx, r.client, claims)
	if err := errors.Join(classesErr, tenantErr, delegationsErr); err != nil {
		return nameOwners{}, fmt.Errorf("reading the owners of hostnames: %w", err)
	}

	owners := nameOwners{tenant: tenant, delegations: delegations}
	if tenant != nil && tenant.Spec.Domain != "" {
		owners.generatedDomains = append(owners.generatedDomains, tenant.Spec.Domain)
	}
	for class := range tenancy.Items(classes.Items) {
		if class.Spec.Ingress != nil && class.Spec.Ingress.Domain != "" {
			owners.generatedDomains = append(owners.generatedDomains, class.Spec.Ingress.Domain)
		}
	}
	return owners, nil
}

// read collects what decides whether one hostname of a Route is published in DNS, so that the DNSFailed
// condition can give the cause. It checks who owns the name only if the Route's namespace does not already
// have its DNSRecord.
func (r *routeReporter) read(ctx context.Context, c claim, zone *v1alpha1.DNSZone, owners nameOwners) (routeName, error) {
	name := routeName{claim: c, zone: zone}
	record := &v1alpha1.DNSRecord{}
	err := r.client.Get(ctx, client.ObjectKey{Name: recordName(c.Host)}, record)
	if client.IgnoreNotFound(err) != nil {
		return name, fmt.Errorf("reading the DNSRecord of %s: %w", c.Host, err)
	}
	if err == nil && record.DeletionTimestamp == nil {
		name.record = record
		if record.Spec.Source.Namespace == c.Source.Namespace {
			return name, nil // The planner has allowed the name.
		}
	}

	name.foreign = isForeign(c, owners.tenant, owners.delegations)
	name.generated = slices.ContainsFunc(owners.generatedDomains, func(domain string) bool { return strings.HasSuffix(c.Host, "."+domain) })
	return name, nil
}

// problem returns the cause and the fix, or nil if the name is published or about to be. The message
// is for a tenant's user, so it names no hub object and does not quote the DNS server.
func (n routeName) problem() *diagnostic.Problem {
	allowed := allows(n.zone, n.Source.Namespace, n.Host)
	var published metav1.Condition
	if n.record != nil {
		published = ptr.Deref(meta.FindStatusCondition(n.record.Status.Conditions, v1alpha1.ConditionPublished), published)
	}

	switch {
	case !allowed && n.generated:
		return nil // The hub administrator's wildcard record covers these names.
	case !allowed:
		return diagnostic.Problemf(v1alpha1.ReasonDNSNameNotAllowed,
			"this cluster has no permission for that; ask the hub administrator to allow it, unless DNS is managed elsewhere")
	case n.foreign:
		return diagnostic.Problemf(v1alpha1.ReasonHostnameNotAllowed,
			"that would affect a name that is delegated to another cluster; use another name")
	case n.record != nil && n.losesTo(&n.record.Spec):
		return diagnostic.Problemf(v1alpha1.ReasonDNSNameInUse, "another namespace or cluster uses the name; choose another one")
	case published.Status == metav1.ConditionTrue:
		return nil
	case published.Reason == v1alpha1.ReasonDNSRecordNotOwned:
		return diagnostic.Problemf(v1alpha1.ReasonDNSRecordNotOwned,
			"the DNS server has records that Fairlead does not own; have them deleted, or use another name")
	case published.Reason == v1alpha1.ReasonDNSUpdateFailed, meta.IsStatusConditionFalse(n.zone.Status.Conditions, v1alpha1.ConditionReady):
		return diagnostic.Problemf(v1alpha1.ReasonDNSUpdateFailed,
			"it cannot update the DNS server; it keeps trying, so contact the hub administrator if this persists")
	}
	return nil
}
