package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/policy"
	"fairlead.dev/fairlead/internal/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	// maxListedEvidence limits the Routes, rules or backends that one stage lists.
	maxListedEvidence = 20
	// maxExplainedRoutes limits the Routes that are explained for one hostname.
	maxExplainedRoutes = 5

	seeIngressEvents = "Run kubectl describe ingress in the tenant cluster. Its events give the cause."
)

// ExplainIngress diagnoses an Ingress in a tenant cluster. namespace is the Tenant's namespace in
// the hub.
func ExplainIngress(o *Objects, namespace string, key types.NamespacedName) Explanation {
	e := Explanation{Kind: kindIngress, Subject: "Ingress " + key.String(), Now: o.Now}
	if t := o.tenantOf(namespace); t != nil {
		e.Subject += " of Tenant " + t.Name
	}
	s := Stage{Name: "ingress", State: OK, Message: "the Ingress exists"}
	switch {
	case o.Ingresses == nil:
		s.State, s.Message = Skipped, "the Ingress was not inspected; pass --tenant-kubeconfig to read its events from the tenant cluster"
	case len(o.Ingresses) == 0:
		s.State, s.Message, s.Fix = Broken, "the tenant cluster has no Ingress "+key.String(), "Create the Ingress, or check its name with: kubectl get ingress -A"
	default:
		e.addEvents(eventsOf(o, kindIngress, o.Ingresses[0]))
		if slices.Contains(o.EventsForbidden, kindIngress) {
			e.EventsForbidden = append(e.EventsForbidden, kindIngress+" "+key.String())
		}
	}
	e.Stages = append([]Stage{s}, namedRouteStages(o, types.NamespacedName{Namespace: namespace, Name: ingress.RouteName(key)},
		"Check that the agent runs with --ingress, and that the Ingress has Fairlead's IngressClass. "+seeIngressEvents)...)
	e.conclude()
	return e
}

// ExplainRoute diagnoses a Route in the hub.
func ExplainRoute(o *Objects, key types.NamespacedName) Explanation {
	e := Explanation{Kind: kindRoute, Subject: "Route " + key.String(), Now: o.Now}
	e.Stages = namedRouteStages(o, key, "List Routes with: kubectl get routes.fairlead.dev -A")
	e.conclude()
	return e
}

// ExplainHostname diagnoses the Routes that list a hostname, or a wildcard for it. If one of them
// works, the failures of the others are only warnings.
func ExplainHostname(o *Objects, hostname string) Explanation {
	hostname = strings.ToLower(strings.TrimSuffix(hostname, "."))
	e := Explanation{Kind: kindHostname, Subject: "Hostname " + hostname, Now: o.Now}
	// On each LoadBalancer, a served exact name hides the wildcards.
	exact := map[types.NamespacedName]bool{}
	for _, r := range o.Routes {
		if len(hostsNamed(r, hostname)) > 0 && !routeCondition(r).State.isFailing() {
			exact[o.parentOf(r)] = true
		}
	}
	_, domain, _ := strings.Cut(hostname, ".")
	var working, failing [][]Stage
	for _, r := range o.Routes {
		hosts := hostsNamed(r, hostname)
		if len(hosts) == 0 && !exact[o.parentOf(r)] {
			hosts = hostsNamed(r, "*."+domain)
		}
		for _, pattern := range lb.HostPatterns(hostname) { // The wildcards of Gateways cover several labels.
			if len(hosts) == 0 && !exact[o.parentOf(r)] {
				hosts = slices.DeleteFunc(hostsNamed(r, pattern), func(h v1alpha1.VirtualHost) bool { return h.Listener == nil })
			}
		}
		if len(hosts) == 0 {
			continue
		}
		if stages := routeStages(o, r, hosts); slices.ContainsFunc(stages, func(s Stage) bool { return s.State.isFailing() }) {
			failing = append(failing, stages)
		} else {
			working = append(working, stages)
		}
	}
	all := slices.Concat(working, failing)
	e.Stages = slices.Concat(all[:min(len(all), maxExplainedRoutes)]...)
	for i := range e.Stages {
		if s := &e.Stages[i]; len(working) > 0 && s.State.isFailing() {
			s.State, s.Fix = Warning, ""
		}
	}
	switch {
	case len(all) == 0:
		e.Stages = []Stage{{Name: "route", State: Broken, Message: "no Route lists this hostname, so only rules without a host can match it", Fix: "Add the hostname to spec.rules of an Ingress."}}
	case len(all) > maxExplainedRoutes:
		e.Stages = append(e.Stages, Stage{Name: "route", State: Skipped, Message: fmt.Sprintf("and %d more, of which %d fail", len(all)-maxExplainedRoutes, min(len(failing), len(all)-maxExplainedRoutes))})
	}
	e.conclude()
	return e
}

// hostsNamed returns the virtual hosts of r that list name, without their other names.
func hostsNamed(r *v1alpha1.Route, name string) (out []v1alpha1.VirtualHost) {
	for _, h := range r.Spec.VirtualHosts {
		if slices.Contains(h.Hostnames, name) {
			h.Hostnames = []string{name}
			out = append(out, h)
		}
	}
	return out
}

func hostnamesOf(r *v1alpha1.Route) (names []string) {
	for _, h := range r.Spec.VirtualHosts {
		names = append(names, h.Hostnames...)
	}
	return names
}

func namedRouteStages(o *Objects, key types.NamespacedName, fixIfMissing string) []Stage {
	stages := []Stage{tenantStage(o, key.Namespace)}
	for _, r := range o.Routes {
		if r.Namespace == key.Namespace && r.Name == key.Name {
			return append(stages, routeStages(o, r, r.Spec.VirtualHosts)...)
		}
	}
	return append(stages, Stage{Name: "route", State: Broken, Message: "the hub has no Route " + key.String(), Fix: fixIfMissing})
}

// describeRoute returns the kind and name of r, and those of its Ingress.
func describeRoute(r *v1alpha1.Route) string {
	name := "Route " + r.Namespace + "/" + r.Name
	if origin := r.Annotations[v1alpha1.AnnotationOrigin]; origin != "" {
		name += " (" + strings.Replace(origin, "/", " ", 1) + ")"
	}
	return name
}

// routeCondition summarizes the conditions of r. They include the state of its LoadBalancer.
func routeCondition(r *v1alpha1.Route) Stage {
	s := Stage{Name: "programmed", State: Waiting, Reason: clusterv1.ReasonPending, Message: fmt.Sprintf("the manager has not reconciled generation %d yet", r.Generation)}
	programmed := currentCondition(r.Status.Conditions, clusterv1.ConditionProgrammed, r.Generation)
	switch degraded := currentCondition(r.Status.Conditions, clusterv1.ConditionDegraded, r.Generation); {
	case programmed == nil:
	case programmed.Reason == clusterv1.ReasonPending || programmed.Reason == clusterv1.ReasonWaitingForProxies:
		s.fromCondition(programmed, Waiting)
	case programmed.Status != metav1.ConditionTrue:
		s.fromCondition(programmed, Broken)
	case degraded != nil && degraded.Status == metav1.ConditionTrue:
		s.fromCondition(degraded, Warning)
		s.State = Warning
	default:
		s.fromCondition(programmed, Broken)
		s.Message = "served at " + cmp.Or(strings.Join(r.Status.Addresses, ", "), "an unknown address")
	}
	return s
}

func (o *Objects) routeClass(r *v1alpha1.Route) *v1alpha1.LoadBalancerClass {
	_, class := o.classOf(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: r.Spec.ClassName}})
	return class
}

func (o *Objects) parentOf(r *v1alpha1.Route) types.NamespacedName {
	return translate.ParentOf(r, o.routeClass(r))
}

// routeStages checks the conditions of r, the rules of the given hosts, and their backends.
func routeStages(o *Objects, r *v1alpha1.Route, hosts []v1alpha1.VirtualHost) []Stage {
	on := ""
	if parent := o.parentOf(r); parent.Name != "" {
		on = " on LoadBalancer " + parent.String()
	}
	rules, used := rulesStage(o, r, hosts)
	backends := Stage{Name: "backends", State: Skipped}
	for _, b := range r.Spec.Backends {
		if used[b.Name] {
			backends.Evidence = append(backends.Evidence, backendEvidence(o, r, b))
		}
	}
	if len(backends.Evidence) > 0 {
		if backends.summarize("backend"); backends.State == Broken {
			backends.Reason = clusterv1.ReasonNoTargets
			backends.Fix = "Check that the Pods are ready. For a Node, run: fairlead explain node NAME"
		}
	}
	return []Stage{{Name: "route", State: OK, Message: describeRoute(r) + on + ", class " + r.Spec.ClassName}, routeCondition(r), rules, backends}
}

// rulesStage lists the rules of hosts. It also returns the names of the backends that they use.
func rulesStage(o *Objects, r *v1alpha1.Route, hosts []v1alpha1.VirtualHost) (Stage, map[string]bool) {
	s, used := Stage{Name: "rules"}, map[string]bool{}
	var owners policy.Delegations
	if class := o.routeClass(r); class != nil && o.parentOf(r).Namespace != r.Namespace && !o.isForbidden("tenants") {
		owners = policy.Delegate(slices.Values(o.Tenants), class)
	}
	for _, h := range hosts {
		names := slices.DeleteFunc(slices.Clone(h.Hostnames), func(name string) bool {
			foreign := owners != nil && owners.Owner(name) != r.Namespace
			if foreign {
				s.Reason = v1alpha1.ReasonHostnameNotAllowed
				s.Evidence = append(s.Evidence, Evidence{State: Broken, Text: name + " is not delegated to this Tenant"})
			}
			return foreign
		})
		if len(names) == 0 && len(h.Hostnames) > 0 {
			continue
		}
		host := cmp.Or(strings.Join(names, ","), "any host")
		for _, share := range h.Passthrough {
			used[share.Backend] = true
			s.Evidence = append(s.Evidence, Evidence{State: OK, Text: host + " TLS passthrough to " + cmp.Or(share.Backend, "no backend")})
		}
		for _, rule := range h.Rules {
			used[rule.Backend] = true
			for _, share := range rule.Split {
				used[share.Backend] = true
			}
			s.Evidence = append(s.Evidence, Evidence{State: stateIf(rule.Backend == "" && len(rule.Split) == 0 && rule.Redirect == nil, Broken), Text: host + " " + describeRule(&rule, h.Certificate)})
		}
	}
	if s.summarize("rule"); s.State == Broken && s.Reason == "" {
		s.Fix = seeIngressEvents
	}
	return s, used
}

func describeRule(rule *v1alpha1.RouteRule, certificate string) string {
	text := "default"
	if rule.Path != nil {
		text = string(rule.Path.Type) + " " + rule.Path.Value
	}
	text = strings.TrimSpace(rule.Method + " " + text)
	for _, h := range slices.Concat(rule.Headers, rule.QueryParams) {
		text += " with " + h.Name + "=" + h.Value
	}
	var shares []string
	for _, s := range rule.Split {
		shares = append(shares, fmt.Sprintf("%s (weight %d)", cmp.Or(s.Backend, "status 500"), s.Weight))
	}
	if rule.Redirect != nil {
		shares = []string{"a redirect"}
	}
	text += " to " + cmp.Or(rule.Backend, strings.Join(shares, ", "), "no backend (status 503)")
	if rule.Percent > 0 {
		text += fmt.Sprintf(", %d%% of requests", rule.Percent)
	}
	if len(rule.SourceRanges) > 0 {
		text += ", only from " + diag.List(rule.SourceRanges, maxListedNames)
	}
	if certificate != "" {
		text += ", certificate " + certificate
	}
	if rule.RedirectToHTTPS {
		text += ", HTTPS only"
	}
	return text
}

// backendEvidence reports the targets of b according to the status of their TargetGroups.
func backendEvidence(o *Objects, r *v1alpha1.Route, b v1alpha1.RouteBackend) Evidence {
	only := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{Backends: []v1alpha1.RouteBackend{b}}}
	var active, inactive []string
	unknown := false
	for _, g := range o.TargetGroups {
		if g.Namespace != r.Namespace || !translate.RouteSelects(only, g) {
			continue
		}
		for i, t := range g.Spec.Targets {
			if s := targetStatus(g, i); s == nil {
				active = append(active, t.Name)
			} else {
				inactive, unknown = append(inactive, t.Name+" "+s.State), unknown || mayBeHealthy(g, s)
			}
		}
	}
	e := Evidence{State: stateIf(len(inactive) > 0, Warning), Text: fmt.Sprintf("%s: %d of %d targets are active on port %d", b.Name, len(active), len(active)+len(inactive), b.Port)}
	if names := slices.Concat(inactive, active); len(names) > 0 {
		e.Text += ": " + diag.List(names, maxListedTargets)
	}
	if len(active) == 0 && !unknown {
		e.State = Broken
	}
	return e
}

// routesStage lists the Routes that are attached to l. A failing Route is only a warning, because
// it does not affect the others.
func routesStage(o *Objects, l *clusterv1.LoadBalancer) Stage {
	if o.isForbidden("routes") {
		return Stage{Name: "routes", State: Skipped, Message: "no permission to list Routes"}
	}
	s := Stage{Name: "routes"}
	for _, r := range o.Routes {
		if o.parentOf(r) != (types.NamespacedName{Namespace: l.Namespace, Name: l.Name}) {
			continue
		}
		c, text := routeCondition(r), cmp.Or(diag.List(hostnamesOf(r), maxListedNames), "any host")
		if c.State != OK {
			text = c.Reason + ": " + c.Message
		}
		s.Evidence = append(s.Evidence, Evidence{State: c.State, Text: describeRoute(r) + ": " + text, Since: c.Since})
	}
	if s.summarize("Route"); s.State == Broken {
		s.State = Warning
	}
	return s
}

// summarize derives the state of s from its evidence: Broken if no item works, and Warning if some
// do not. It keeps the most severe maxListedEvidence items.
func (s *Stage) summarize(noun string) {
	slices.SortStableFunc(s.Evidence, func(a, b Evidence) int { return cmp.Compare(rank(a.State), rank(b.State)) })
	n := len(s.Evidence)
	s.State, s.Message = Broken, count(n, noun)
	if broken := len(slices.DeleteFunc(slices.Clone(s.Evidence), func(e Evidence) bool { return e.State != Broken })); broken > 0 {
		s.Message += fmt.Sprintf(", %d failing", broken)
	}
	if n > 0 && s.Evidence[n-1].State != Broken {
		s.State = stateIf(s.Evidence[0].State != OK, Warning)
	}
	if n > maxListedEvidence {
		s.Evidence = append(s.Evidence[:maxListedEvidence], Evidence{State: s.Evidence[maxListedEvidence].State, Text: fmt.Sprintf("and %d more", n-maxListedEvidence)})
	}
}
