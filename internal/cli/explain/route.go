package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// maxListedEvidence limits the Routes, rules or backends that one stage lists.
	maxListedEvidence = 20
	// maxExplainedRoutes limits the Routes that are explained for one hostname.
	maxExplainedRoutes = 5
	// failureDetectionTime is how long the agent may report a failing Ingress as programmed, because the
	// proxies have not reported the failure yet.
	failureDetectionTime = time.Minute
)

// Ingress diagnoses an Ingress in a tenant cluster. namespace is the Tenant's namespace in
// the hub.
func Ingress(o *inspect.Objects, namespace string, key types.NamespacedName) Explanation {
	e := Explanation{Kind: inspect.KindIngress, Subject: "Ingress " + key.String(), Now: o.Now}
	if t := o.TenantOf(namespace); t != nil {
		e.Subject += " of Tenant " + t.Name
	}
	s := output.Stage{Name: "ingress", State: output.OK, Message: "the Ingress exists"}
	var events []EventLine
	switch {
	case o.Ingresses == nil:
		s.State, s.Message = output.Skipped, "the Ingress was not inspected; pass --tenant-context to read its events from the tenant cluster"
	case len(o.Ingresses) == 0:
		s.State, s.Message, s.Fix = output.Broken, "the tenant cluster has no Ingress "+key.String(), "Create the Ingress, or check its name with: kubectl get ingress -A"
	default:
		events = eventsOf(o, inspect.KindIngress, o.Ingresses[0])
		e.addEvents(events)
		if slices.Contains(o.EventsForbidden, inspect.KindIngress) {
			e.EventsForbidden = append(e.EventsForbidden, inspect.KindIngress+" "+key.String())
		}
	}
	if o.HubUnread != "" {
		return e.withoutHub(o, withRefusedEndpoints([]output.Stage{s, reportedIngressStage(o)}, events)...)
	}
	e.Stages = append([]output.Stage{s}, namedRouteStages(o, types.NamespacedName{Namespace: namespace, Name: hubname.IngressRoute(key)},
		"Check that the agent runs with --ingress, and that the Ingress has Fairlead's IngressClass. "+describeInTenant(inspect.KindIngress, key))...)
	e.Stages = withUnusableClass(withRefusedEndpoints(e.Stages, events), events)
	e.conclude()
	return e
}

// withUnusableClass adds the real cause to the explanation of an Ingress whose IngressClass the agent refused. The
// hub shows only a Route that is missing or serves nothing, so the cause comes from the Ingress's events. The new
// stage precedes the first failure. It is omitted if the Ingress was programmed after the refusal.
func withUnusableClass(stages []output.Stage, events []EventLine) []output.Stage {
	first := slices.IndexFunc(stages, func(s output.Stage) bool { return s.State.IsFailing() })
	refusal := latestEvent(events, feedback.ReasonInvalidIngressClass)
	ready := latestEvent(events, clusterv1.ReasonProgrammed)
	if first < 0 || refusal == nil || ready != nil && ready.LastSeen.After(refusal.LastSeen.Time) {
		return stages
	}
	return slices.Insert(stages, first, output.Stage{Name: "class", State: output.Broken, Reason: refusal.Reason, Message: refusal.Message})
}

// withRefusedEndpoints adds the real cause to the explanation of an Ingress whose endpoints the agent refused. The
// hub shows only missing or unreachable targets, so the cause comes from the Ingress's events. The new stage precedes
// that failure, which stays because an event can be out of date.
func withRefusedEndpoints(stages []output.Stage, events []EventLine) []output.Stage {
	symptoms := []string{clusterv1.ReasonTargetsUnreachable, clusterv1.ReasonNoTargets}
	first := slices.IndexFunc(stages, func(s output.Stage) bool { return s.State.IsFailing() })
	refusal := latestEvent(events, feedback.ReasonEndpointNotAllowed)
	if refusal == nil || first < 0 || !slices.Contains(symptoms, stages[first].Reason) {
		return stages
	}

	ready := latestEvent(events, clusterv1.ReasonProgrammed)
	if ready != nil && ready.LastSeen.Sub(refusal.LastSeen.Time) > failureDetectionTime {
		return stages
	}

	cause := output.Stage{Name: "endpoints", State: output.Broken, Reason: refusal.Reason, Message: refusal.Message}
	return slices.Insert(stages, first, cause)
}

// Route diagnoses a Route in the hub.
func Route(o *inspect.Objects, key types.NamespacedName) Explanation {
	e := Explanation{Kind: kindRoute, Subject: "Route " + key.String(), Now: o.Now}
	e.Stages = namedRouteStages(o, key, "List Routes with: kubectl get routes.fairlead.dev -A")
	e.conclude()
	return e
}

// Hostname diagnoses the Routes that list a hostname, or a wildcard for it. If one of them works,
// the failures of the others are only warnings.
func Hostname(o *inspect.Objects, hostname string) Explanation {
	hostname = strings.ToLower(strings.TrimSuffix(hostname, "."))
	e := Explanation{Kind: kindHostname, Subject: "Hostname " + hostname, Now: o.Now}

	var routes []*v1alpha1.Route
	var namespaces []string
	for _, r := range o.Routes {
		if len(listedNames(r, hostname)) > 0 {
			routes = append(routes, r)
			namespaces = append(namespaces, r.Namespace)
		}
	}

	model := newRouteModel(o, namespaces...)
	var working, failing, affected [][]output.Stage
	for _, r := range routes {
		if !slices.Contains(inspect.HostnamesOf(r), hostname) && model.isHidden(r, hostname) {
			continue
		}
		stages := routeStages(model, r, hostname)
		failure := slices.IndexFunc(stages, func(s output.Stage) bool { return s.State.IsFailing() })
		switch {
		case failure < 0:
			working = append(working, stages)
		case stages[failure].Name == stageMerged:
			affected = append(affected, stages)
		default:
			failing = append(failing, stages)
		}
	}
	failing = append(failing, affected...) // A Route that breaks others comes before them.

	all := slices.Concat(working, failing)
	e.Stages = slices.Concat(all[:min(len(all), maxExplainedRoutes)]...)
	for i := range e.Stages {
		if s := &e.Stages[i]; len(working) > 0 && s.State.IsFailing() {
			s.State, s.Fix = output.Warning, ""
		}
	}
	switch {
	case len(all) == 0:
		e.Stages = []output.Stage{{
			Name:    "route",
			State:   output.Broken,
			Message: "no Route lists this hostname, so only rules without a host can match it",
			Fix:     "Add the hostname to spec.rules of an Ingress, or to spec.hostnames of an HTTPRoute, GRPCRoute or TLSRoute.",
		}}
	case len(all) > maxExplainedRoutes:
		omitted := len(all) - maxExplainedRoutes
		message := fmt.Sprintf("and %d more, of which %d fail", omitted, min(len(failing), omitted))
		e.Stages = append(e.Stages, output.Stage{Name: "route", State: output.Skipped, Message: message})
	}
	e.conclude()
	return e
}

// listedNames returns the names in the spec of r that cover hostname, or all of them if hostname is empty.
func listedNames(r *v1alpha1.Route, hostname string) (names []string) {
	for _, h := range r.Spec.VirtualHosts {
		for _, name := range h.Hostnames {
			if hostname == "" || lb.HostCovers(name, translate.WildcardDepth(h.WildcardDepth), hostname) {
				names = append(names, name)
			}
		}
	}
	return names
}

func namedRouteStages(o *inspect.Objects, key types.NamespacedName, fixIfMissing string) []output.Stage {
	stages := tenantStages(o, key.Namespace)
	for _, r := range o.Routes {
		if r.Namespace == key.Namespace && r.Name == key.Name {
			return append(stages, routeStages(newRouteModel(o, r.Namespace), r, "")...)
		}
	}
	return append(stages, output.Stage{Name: "route", State: output.Broken, Message: "the hub has no Route " + key.String(), Fix: fixIfMissing})
}

// routeStages checks the conditions, rules and backends of r. A hostname limits it to the rules for that name.
func routeStages(m *routeModel, r *v1alpha1.Route, hostname string) []output.Stage {
	o := m.objects
	on := ""
	if parent := o.ParentOf(r); parent.Name != "" {
		on = " on LoadBalancer " + parent.String()
	}
	rules, used := m.rulesStage(r, hostname)
	backends := output.Stage{Name: "backends", State: output.Skipped}
	for _, b := range r.Spec.Backends {
		if used[translate.RoutePool(r, b.Name)] {
			backends.Evidence = append(backends.Evidence, backendEvidence(o, r, b))
		}
	}
	if len(backends.Evidence) > 0 {
		summarize(&backends, "backend")
		if backends.State == output.Broken {
			backends.Reason = clusterv1.ReasonNoTargets
			backends.Fix = "Check that the Pods are ready. For a Node, run: fairlead explain node NAME"
		}
	}
	route := output.Stage{Name: "route", State: output.OK, Message: inspect.DescribeRoute(r) + on + ", class " + r.Spec.ClassName}
	programmed := inspect.RouteCondition(r)
	if programmed.Reason == backends.Reason {
		programmed.Fix = backends.Fix
	}
	stages := []output.Stage{route, programmed, rules, backends}
	return slices.Concat(stages, previousClusterStages(o, r), m.mergedStages(r, hostname), routeProxyStages(o, r))
}

// routeProxyStages lists the proxies that have a fault which concerns r. It returns nil if there are none.
func routeProxyStages(o *inspect.Objects, r *v1alpha1.Route) []output.Stage {
	class := o.RouteClass(r)
	if class == nil || class.Spec.Proxy == nil || o.AnyForbidden("proxies", "leases") {
		return nil
	}

	s := output.Stage{Name: "proxies", State: output.Warning, Reason: reasonProxyFault}
	serving, causeIfNone := 0, clusterv1.ReasonNoProxies
	for _, v := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
		if v.Serving() && v.NotReady == clusterv1.ReasonDataplaneUnavailable {
			causeIfNone = v.NotReady
		} else if v.Serving() {
			serving++
		}
		if h := inspect.HealthOf(o, v); h.AffectsRoute(o, r) {
			s.Evidence = append(s.Evidence, output.Evidence{State: h.State, Text: v.Name + ": " + h.Text(), Since: h.Since})
		}
	}
	if len(s.Evidence) == 0 {
		return nil
	}

	s.Message = fmt.Sprintf("%s; proxies with a fault: %d", onProxies(serving), len(s.Evidence))
	if serving == 0 {
		s.State, s.Reason = output.Broken, causeIfNone
	}
	return []output.Stage{s}
}

// rulesFix says where to find out why the rules of r fail: on the tenant's object from which an
// agent created r, or else on r itself.
func rulesFix(r *v1alpha1.Route) string {
	origin := strings.Split(r.Annotations[v1alpha1.AnnotationOrigin], "/")
	if len(origin) != 3 {
		return fmt.Sprintf("Check spec.virtualHosts with: kubectl describe routes.fairlead.dev %s -n %s", r.Name, r.Namespace)
	}
	kind, namespace, name := origin[0], origin[1], origin[2]
	return describeInTenant(kind, types.NamespacedName{Namespace: namespace, Name: name})
}

// describeInTenant says how to see the problems that an agent reported on an Ingress or a Gateway
// API object.
func describeInTenant(kind string, key types.NamespacedName) string {
	reportedIn := "conditions"
	if kind == inspect.KindIngress {
		reportedIn = "events"
	}
	command := fmt.Sprintf("kubectl describe %s %s -n %s", diagnostic.Argument(strings.ToLower(kind), "KIND"),
		diagnostic.Argument(key.Name, "NAME"), diagnostic.Argument(key.Namespace, "NAMESPACE"))
	return fmt.Sprintf("Run %s in the tenant cluster. Its %s give the cause.", command, reportedIn)
}

// backendEvidence returns the detail line of "fairlead explain" that says how many targets of the Route's
// backend b are active. A TargetGroup's status lists only the inactive targets, so a target without an entry is
// active.
func backendEvidence(o *inspect.Objects, r *v1alpha1.Route, b v1alpha1.RouteBackend) output.Evidence {
	only := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{Backends: []v1alpha1.RouteBackend{b}}}
	var active, inactive []string
	for _, g := range o.TargetGroups {
		if g.Namespace != r.Namespace || !translate.RouteSelects(only, g) {
			continue
		}
		for i, t := range g.Spec.Targets {
			if s := inspect.TargetStatus(g, i); s == nil {
				active = append(active, t.Name)
			} else {
				inactive = append(inactive, t.Name+" "+s.State)
			}
		}
	}
	e := output.Evidence{State: output.StateIf(len(inactive) > 0, output.Warning), Text: fmt.Sprintf("%s: %d of %d targets are active on port %d", b.Name, len(active), len(active)+len(inactive), b.Port)}
	if names := slices.Concat(inactive, active); len(names) > 0 {
		e.Text += ": " + diagnostic.List(names, maxListedTargets)
	}
	if len(active) == 0 {
		e.State = output.Broken
	}
	return e
}

// routesStage lists the Routes that are attached to l. A failing Route is only a warning, because
// it does not affect the others.
func routesStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	if o.IsForbidden("routes") {
		return output.Stage{Name: "routes", State: output.Skipped, Message: "no permission to list Routes"}
	}
	s := output.Stage{Name: "routes"}
	for _, r := range o.Routes {
		if o.ParentOf(r) != (types.NamespacedName{Namespace: l.Namespace, Name: l.Name}) {
			continue
		}
		c, text := inspect.RouteCondition(r), cmp.Or(diagnostic.List(inspect.HostnamesOf(r), output.MaxListedNames), "any host")
		if c.State != output.OK {
			text = c.Reason + ": " + c.Message
		}
		s.Evidence = append(s.Evidence, output.Evidence{State: c.State, Text: inspect.DescribeRoute(r) + ": " + text, Since: c.Since})
	}
	summarize(&s, "Route")
	if s.State == output.Broken {
		s.State = output.Warning
	}
	return s
}

// summarize derives the state of s from its evidence: Broken if no item works, and Warning if some
// do not. It keeps the most severe maxListedEvidence items.
func summarize(s *output.Stage, noun string) {
	slices.SortStableFunc(s.Evidence, func(a, b output.Evidence) int { return a.State.Compare(b.State) })
	n := len(s.Evidence)
	s.State, s.Message = output.Broken, output.Count(n, noun)
	if broken := len(slices.DeleteFunc(slices.Clone(s.Evidence), func(e output.Evidence) bool { return e.State != output.Broken })); broken > 0 {
		s.Message += fmt.Sprintf(", %d failing", broken)
	}
	if n > 0 && s.Evidence[n-1].State != output.Broken {
		s.State = output.StateIf(s.Evidence[0].State != output.OK, output.Warning)
	}
	if n > maxListedEvidence {
		s.Evidence = append(s.Evidence[:maxListedEvidence], output.Evidence{State: s.Evidence[maxListedEvidence].State, Text: fmt.Sprintf("and %d more", n-maxListedEvidence)})
	}
}
