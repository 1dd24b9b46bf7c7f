package explain

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
)

// routeModel holds the Routes of some namespaces as the proxies serve them.
type routeModel struct {
	objects *inspect.Objects
	routes  map[*v1alpha1.Route]servedRoute
	// attached and merged are keyed by LoadBalancer. merged caches the hosts of each port.
	attached map[types.NamespacedName][]lb.Attachment
	merged   map[types.NamespacedName]map[uint16][]*lb.Host
}

// servedRoute holds the rules of a Route for display. Route is nil if it has none.
type servedRoute struct {
	*lb.Route
	// overBudget is the status message that says why the tenant's budget rejects the Route, or "".
	overBudget string
	// undelegated is true if the Route lacks hostnames that are not delegated to its Tenant.
	undelegated bool
}

// newRouteModel converts the Routes of the namespaces to the rules that proxies serve, which can differ from those
// in a Route's spec. Whether a Route is served comes from its status.
func newRouteModel(o *inspect.Objects, namespaces ...string) *routeModel {
	m := &routeModel{
		objects:  o,
		routes:   map[*v1alpha1.Route]servedRoute{},
		attached: map[types.NamespacedName][]lb.Attachment{},
		merged:   map[types.NamespacedName]map[uint16][]*lb.Host{},
	}
	delegations := tenancy.Delegate(slices.Values(o.Tenants), slices.Values(o.Classes))
	for _, namespace := range sets.List(sets.New(namespaces...)) {
		m.addNamespace(namespace, delegations)
	}

	for _, r := range o.Routes {
		if rules := m.routes[r].Route; rules != nil {
			parent := o.ParentOf(r)
			m.attached[parent] = append(m.attached[parent], lb.Attachment{Tenant: lb.TenantID(r.Namespace), Route: rules})
		}
	}
	return m
}

// addNamespace adds the Routes of one tenant, which can change how each other's paths are read.
func (m *routeModel) addNamespace(namespace string, delegations tenancy.Delegations) {
	var admitted, rejected []*lb.Route
	converted := map[*v1alpha1.Route]servedRoute{}
	for _, r := range m.objects.Routes {
		if r.Namespace != namespace {
			continue
		}
		served := m.convert(r, delegations)
		served.overBudget = budgetRejection(r)
		converted[r] = served

		switch {
		case served.Route == nil:
		case served.overBudget != "":
			rejected = append(rejected, served.Route)
		default:
			admitted = append(admitted, served.Route)
		}
	}

	variants := budget.Variants(admitted, rejected)
	for r, served := range converted {
		served.Route = variants[served.Route]
		m.routes[r] = served
	}
}

// convert returns the rules of r. It omits those that the class or the Tenant do not allow, unless the status of r
// says that all are served.
func (m *routeModel) convert(r *v1alpha1.Route, delegations tenancy.Delegations) servedRoute {
	o := m.objects
	if class := o.RouteClass(r); class != nil && !o.IsForbidden("tenants") {
		rules, problems := translate.Route(r, class, o.TenantOf(r.Namespace), func() tenancy.Delegations { return delegations })
		if len(problems) == 0 || inspect.RouteCondition(r).State != output.OK {
			isUndelegated := func(p lb.Problem) bool { return p.Reason == v1alpha1.ReasonHostnameNotAllowed }
			return servedRoute{Route: rules, undelegated: slices.ContainsFunc(problems, isUndelegated)}
		}
	}

	rules, _ := translate.PreviewRoute(r) // The status has the problems.
	return servedRoute{Route: rules}
}

// budgetRejection returns the status message of r if the tenant's budget rejects it, or else "". An admitted Route
// can have the same reason, if its LoadBalancer exceeds a quota.
func budgetRejection(r *v1alpha1.Route) string {
	c := inspect.CurrentCondition(r.Status.Conditions, clusterv1.ConditionProgrammed, r.Generation)
	if c == nil || c.Reason != clusterv1.ReasonQuotaExceeded || r.Status.AdmittedGeneration == r.Generation {
		return ""
	}
	return c.Message
}

// virtualHosts returns the served hosts of r that cover hostname, or all of them if hostname is empty.
func (m *routeModel) virtualHosts(r *v1alpha1.Route, hostname string) []lb.VirtualHost {
	model := m.routes[r].Route
	if model == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(model.Hosts), func(h lb.VirtualHost) bool {
		return hostname != "" && (h.Name == "" || !lb.HostCovers(h.Name, h.Depth, hostname))
	})
}

// ports returns the HTTP ports of a LoadBalancer, on which mergedHosts merges the Routes.
// It assumes 80 and 443 if the LoadBalancer was not read. The CLI does not read certificates, and assumes that
// they are available.
func (m *routeModel) ports(parent types.NamespacedName) (ports []lb.HTTPPort) {
	declared := []clusterv1.Port{{Port: 80, Mode: clusterv1.ModeHTTP}, {Port: 443, Mode: clusterv1.ModeHTTPS}}
	if l := m.objects.LoadBalancer(parent.Namespace, parent.Name); l != nil {
		declared = l.Spec.Ports
	}
	for _, p := range declared {
		if p.Mode == clusterv1.ModeHTTP || p.Mode == clusterv1.ModeHTTPS {
			ports = append(ports, lb.HTTPPort{
				Number:         uint16(p.Port),
				TLS:            p.Mode == clusterv1.ModeHTTPS,
				HasCertificate: func(id lb.CertificateID) bool { return id.Name != "" },
			})
		}
	}
	return ports
}

// mergedHosts returns the rules that requests for the hostname name would meet, after proxies have merged all
// Routes on the LoadBalancer of r. It returns one host for each port, or only for the port of listener if that
// is set. The hosts can belong to another tenant.
func (m *routeModel) mergedHosts(r *v1alpha1.Route, listener lb.ListenerID, name string) (hosts []*lb.Host) {
	parent := m.objects.ParentOf(r)
	ports := m.ports(parent)
	if m.merged[parent] == nil {
		m.merged[parent] = map[uint16][]*lb.Host{}
		for _, port := range ports {
			m.merged[parent][port.Number] = lb.MergeHosts(m.attached[parent], port)
		}
	}

	for _, port := range ports {
		host := lb.FindHost(m.merged[parent][port.Number], name)
		if host != nil && (listener.Port == 0 || listener.Port == port.Number) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// isHidden reports whether other Routes get all requests for hostname on the LoadBalancer of r. The explanation of a
// hostname omits a wildcard Route in that case.
func (m *routeModel) isHidden(r *v1alpha1.Route, hostname string) bool {
	hosts := m.mergedHosts(r, lb.ListenerID{}, hostname)
	for _, host := range hosts {
		hasRule := slices.ContainsFunc(reachableRules(host), func(rule *lb.Rule) bool { return rule.Route == r.Name })
		if string(host.Tenant) == r.Namespace && (hasRule || host.PassthroughRoute == r.Name) {
			return false
		}
	}
	return len(hosts) > 0
}

// reachableRules omits the rules that follow one which matches every request.
func reachableRules(host *lb.Host) []*lb.Rule {
	for i, rule := range host.Rules {
		if rule.MatchesAll() {
			return host.Rules[:i+1]
		}
	}
	return host.Rules
}
