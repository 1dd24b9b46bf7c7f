package explain

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/types"
)

// routeModel holds the Routes of some namespaces as the proxies serve them.
type routeModel struct {
	objects *inspect.Objects
	routes  map[*v1alpha1.Route]servedRoute
	// attached and merged are keyed by LoadBalancer. merged caches the hosts of each port.
	attached map[types.NamespacedName][]lb.Attachment
	merged   map[types.NamespacedName]map[uint16][]*lb.Host
}

type servedRoute struct {
	budget.Result

	problems []lb.Problem
}

// budgetKey identifies the Routes that share a budget. Either pool or class is set.
type budgetKey struct{ namespace, pool, class string }

// newRouteModel repeats the proxies' translation and budget admission for the Routes of the namespaces. An
// explanation can then show the rules that are served, which can differ from those in a Route's spec.
func newRouteModel(o *inspect.Objects, namespaces ...string) *routeModel {
	m := &routeModel{
		objects:  o,
		routes:   map[*v1alpha1.Route]servedRoute{},
		attached: map[types.NamespacedName][]lb.Attachment{},
		merged:   map[types.NamespacedName]map[uint16][]*lb.Host{},
	}
	delegations := tenancy.Delegate(slices.Values(o.Tenants), slices.Values(o.Classes))
	budgets := map[budgetKey][]*v1alpha1.Route{}
	for _, r := range o.Routes {
		if !slices.Contains(namespaces, r.Namespace) {
			continue
		}
		class := o.RouteClass(r)
		if class == nil || o.IsForbidden("tenants") {
			// The delegations and the quota are unknown. The Route's conditions report their effect.
			preview, _ := translate.PreviewRoute(r) // The status has the problems.
			m.routes[r] = servedRoute{Result: budget.Result{Route: preview}}
			continue
		}

		model, problems := translate.Route(r, class, o.TenantOf(r.Namespace), func() tenancy.Delegations { return delegations })
		m.routes[r] = servedRoute{Result: budget.Result{Route: model}, problems: problems}
		key := budgetKey{namespace: r.Namespace, class: class.Name}
		if class.Spec.Proxy != nil {
			key = budgetKey{namespace: r.Namespace, pool: class.Spec.Proxy.Pool}
		}
		if model != nil {
			budgets[key] = append(budgets[key], r)
		}
	}
	for key, routes := range budgets {
		m.admit(key.namespace, routes)
	}

	for _, r := range o.Routes {
		if model := m.routes[r].Route; model != nil {
			parent := o.ParentOf(r)
			m.attached[parent] = append(m.attached[parent], lb.Attachment{Tenant: lb.TenantID(r.Namespace), Route: model})
		}
	}
	return m
}

// admit decides, as a proxy would, which of a tenant's Routes fit its memory budget, and records each result in
// m.routes. The routes must share one budget.
func (m *routeModel) admit(namespace string, routes []*v1alpha1.Route) {
	admission := budget.NewAdmission()
	admission.SetLimit(translate.RouteMemory(m.objects.TenantOf(namespace)))
	for _, r := range routes {
		admission.Set(translate.RouteCandidate(r, m.routes[r].Route, m.objects.LoadBalancer(namespace, r.Spec.LoadBalancer)))
	}
	admission.Decide()
	for _, r := range routes {
		m.routes[r] = servedRoute{Result: admission.Result(r.Name), problems: m.routes[r].problems}
	}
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

// ports returns the HTTP ports of a LoadBalancer, for which mergedHosts repeats the proxies' merging of Routes.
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
