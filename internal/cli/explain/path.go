package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Path is the way of a connection from an address through the proxies to the targets. Each list is
// sorted with the most severe state first.
type Path struct {
	Addresses, Proxies, Targets []Hop
}

// Hop is one address, proxy or target on a Path.
type Hop struct {
	Name, Detail string
	State        output.State
	Message      string
	// Object is "Kind name" or "Kind namespace/name" if the hop is a Proxy or a Route.
	Object string
	// FailsOn names the proxies that cannot use a Broken target. If empty, none can use it.
	FailsOn []string
}

// TraceLoadBalancer returns the Path of a LoadBalancer, or nil if it does not exist. The targets of
// its HTTP ports are Routes.
func TraceLoadBalancer(o *inspect.Objects, key types.NamespacedName) *Path {
	l := findLoadBalancer(o, key)
	if l == nil {
		return nil
	}
	var ports []string
	for _, p := range translate.Ports(l) {
		ports = append(ports, fmt.Sprintf("%d/%s", p.Port, cmp.Or(p.Protocol, clusterv1.ProtocolTCP)))
	}
	p, address := &Path{Proxies: proxyHops(o, l)}, addressStage(o, l)
	for _, a := range l.Status.Addresses {
		hop := Hop{Name: a.Value, State: address.State, Message: diagnostic.List(ports, output.MaxListedNames)}
		if a.Pool != "" {
			hop.Detail = "pool " + a.Pool
		}
		if mode := forwardingMode(l); mode != "" {
			hop.Message += "; " + mode
		}
		p.Addresses = append(p.Addresses, hop)
	}
	if translate.HasTargets(l) {
		p.Targets = targetHops(o, l)
	}
	for _, r := range o.Routes {
		if translate.HasHTTPPorts(l) && o.ParentOf(r) == key {
			c := inspect.RouteCondition(r)
			p.Targets = append(p.Targets, Hop{Name: routeHosts(r), Detail: r.Namespace, State: c.State, Message: c.Message, Object: inspect.DescribeRoute(r)})
		}
	}
	return p.sorted()
}

// TraceRoute returns the addresses, proxies and targets through which a Route's traffic passes, each with its
// state, for the dashboard's drawing. It sends no traffic, and returns nil if the Route does not exist.
func TraceRoute(o *inspect.Objects, key types.NamespacedName) *Path {
	i := slices.IndexFunc(o.Routes, func(r *v1alpha1.Route) bool { return r.Namespace == key.Namespace && r.Name == key.Name })
	if i < 0 {
		return nil
	}
	r := o.Routes[i]
	c := inspect.RouteCondition(r)
	p := &Path{Proxies: []Hop{{Name: "class " + r.Spec.ClassName, State: c.State, Message: c.Message}}}
	for _, a := range r.Status.Addresses {
		p.Addresses = append(p.Addresses, Hop{Name: a, State: c.State, Message: routeHosts(r)})
	}
	if l := findLoadBalancer(o, o.ParentOf(r)); l != nil {
		p.Proxies = proxyHops(o, l)
	}
	for _, g := range o.TargetGroups {
		if g.Namespace == r.Namespace && translate.RouteSelects(r, g) {
			p.Targets = append(p.Targets, groupHops(o, g, translate.HealthFromProxies)...)
		}
	}
	return p.sorted()
}

func routeHosts(r *v1alpha1.Route) string {
	return cmp.Or(diagnostic.List(inspect.HostnamesOf(r), output.MaxListedNames), "any host")
}

func findLoadBalancer(o *inspect.Objects, key types.NamespacedName) *clusterv1.LoadBalancer {
	for _, l := range o.LoadBalancers {
		if l.Namespace == key.Namespace && l.Name == key.Name {
			return l
		}
	}
	return nil
}

func (p *Path) sorted() *Path {
	for _, hops := range [][]Hop{p.Addresses, p.Proxies, p.Targets} {
		slices.SortStableFunc(hops, func(a, b Hop) int {
			return cmp.Or(a.State.Compare(b.State), cmp.Compare(a.Name, b.Name))
		})
	}
	return p
}

// proxyHops returns the proxies of l. If l has another backend, or the user cannot read Proxies,
// one hop stands for the class.
func proxyHops(o *inspect.Objects, l *clusterv1.LoadBalancer) (hops []Hop) {
	name, class := o.ClassOf(l)
	if class == nil || class.Spec.Proxy == nil || o.BackendOf(l).Delegated || o.AnyForbidden("proxies", "leases") {
		s := classStage(o, l)
		if !s.State.IsFailing() {
			s = programmedStage(o, l)
		}
		return []Hop{{Name: "class " + name, State: s.State, Message: s.Message}}
	}
	c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	for _, v := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
		e := proxyEvidence(o, l, v, c != nil && c.Status == metav1.ConditionTrue)
		hop := Hop{Name: v.Name, State: e.State, Message: strings.TrimPrefix(e.Text, v.Name+": "), Object: "Proxy " + v.Name}
		if v.Name == l.Status.AnnouncedBy {
			hop.Detail = "announcer"
		}
		hops = append(hops, hop)
	}
	return hops
}

// targetHops returns the targets of l for the dashboard's drawing of its traffic path. It uses the proxies' health
// check results if the user can read them, and otherwise the TargetGroups.
func targetHops(o *inspect.Objects, l *clusterv1.LoadBalancer) (hops []Hop) {
	health := o.BackendOf(l).Health
	if health != translate.HealthFromProxies || !o.CanEvaluateTargets() {
		for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
			hops = append(hops, groupHops(o, g, health)...)
		}
		return hops
	}
	s := inspect.SnapshotOf(o, l)
	if s == nil {
		return nil
	}
	targets := inspect.EvaluateTargets(o, l, s)
	excuseNodesWithoutPods(l, targets)
	for _, t := range targets {
		hop := Hop{Name: t.Name, Detail: t.Address, State: t.State, Message: t.Text}
		if !t.Draining {
			hop.FailsOn = t.FailsOn
		}
		hops = append(hops, hop)
	}
	return hops
}

// groupHops returns the targets of g as boxes for the dashboard's drawing of a traffic path. It takes their
// health from the TargetGroup itself, not from ProxyReports. health says who checks the targets.
func groupHops(o *inspect.Objects, g *v1alpha1.TargetGroup, health translate.HealthSource) (hops []Hop) {
	for i := range g.Spec.Targets {
		hop := Hop{Name: g.Spec.Targets[i].Name, Detail: inspect.AddressOf(&g.Spec.Targets[i]), State: output.OK, Message: "active"}
		switch s := inspect.TargetStatus(g, i); {
		case health == translate.HealthFromReadiness:
			if problem := readinessProblem(o, g, i); problem != "" {
				hop.State, hop.Message = output.Waiting, problem
			}
		case health != translate.HealthFromProxies:
			hop.State, hop.Message = output.Skipped, "health is checked outside Fairlead"
		case s != nil:
			hop.State, hop.Message = output.Waiting, strings.TrimSuffix(s.State+": "+s.Message, ": ")
			if s.State == inspect.TargetUnhealthy {
				hop.State = output.Broken
			}
		}
		hops = append(hops, hop)
	}
	return hops
}
