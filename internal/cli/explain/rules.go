package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

const stageMerged = "merged"

// rulesStage lists the rules that proxies serve for Route r, limited to hostname unless that is empty. It also
// returns the backends that those rules use, so that the explanation checks the targets of only those.
func (m *routeModel) rulesStage(r *v1alpha1.Route, hostname string) (output.Stage, map[lb.PoolID]bool) {
	s, used := m.unservedRules(r, hostname), map[lb.PoolID]bool{}
	for _, h := range m.virtualHosts(r, hostname) {
		host := describeHost(h.Name, h.Listener)
		for _, share := range h.Passthrough {
			used[share.Backend.Pool] = true
			s.Evidence = append(s.Evidence, output.Evidence{
				State: output.StateIf(share.Backend.Pool == "", output.Broken),
				Text:  host + " TLS passthrough to " + cmp.Or(backendName(share.Backend), "no backend"),
			})
		}

		rules := h.Rules
		if lb.RefusesHost(rules) {
			rules = []*lb.Rule{lb.DenyHost(lb.TenantID(r.Namespace), r.Name)}
		}
		for _, rule := range rules {
			var features lb.Features
			for _, id := range rule.Destinations() {
				used[id.Pool] = true
				backend := m.routes[r].Route.Backends[id.Pool]
				features |= backend.Features()
			}
			if rule.ExternalAuth != nil {
				used[rule.ExternalAuth.Backend.Pool] = true
			}

			text := host + " " + describeRule(rule, features)
			if h.Certificate != "" {
				text += ", certificate " + h.Certificate
			}
			if rule.RedirectToHTTPS {
				text += ", HTTPS only"
			}
			s.Evidence = append(s.Evidence, output.Evidence{State: output.StateIf(!answers(rule), output.Broken), Text: text})
		}
	}

	summarize(&s, "rule")
	if s.State == output.Broken && s.Reason == "" {
		s.Fix = rulesFix(r)
	}
	return s, used
}

// unservedRules returns the initial "rules" stage of r, which lists what proxies do not serve: the reason why the
// tenant's budget rejects r, or else the hostnames that translation dropped.
func (m *routeModel) unservedRules(r *v1alpha1.Route, hostname string) output.Stage {
	s, served := output.Stage{Name: "rules"}, m.routes[r]
	if served.overBudget != "" {
		s.Evidence = []output.Evidence{{State: output.Broken, Text: served.overBudget}}
		return s
	}

	names := sets.New(listedNames(r, hostname)...)
	for _, h := range m.virtualHosts(r, "") {
		names.Delete(h.Name)
	}
	for _, name := range sets.List(names) {
		text := name + " is not served"
		if served.undelegated {
			s.Reason = v1alpha1.ReasonHostnameNotAllowed
			text = name + " is not delegated to this Tenant"
		}
		s.Evidence = append(s.Evidence, output.Evidence{State: output.Broken, Text: text})
	}
	return s
}

// mergedStages shows how other Routes affect the hostnames of r. Proxies merge a tenant's Routes for each host, so a
// request can meet rules that r does not have, such as those of a wildcard host. The stage lists the added and
// changed rules. The result is nil if there are none.
func (m *routeModel) mergedStages(r *v1alpha1.Route, hostname string) []output.Stage {
	hosts := m.virtualHosts(r, hostname)
	describe := func(h lb.VirtualHost, rule *lb.Rule, features lb.Features) string {
		host := describeHost(cmp.Or(hostname, h.Name), h.Listener)
		return host + " " + describeRule(rule, features) + ", from Route " + rule.Route
	}
	listed := sets.New[string]()
	for _, h := range hosts {
		for _, rule := range h.Rules {
			listed.Insert(describe(h, rule, 0))
		}
	}

	s, answered := output.Stage{Name: stageMerged}, false
	var culprit string
	for _, h := range hosts {
		for _, merged := range m.mergedHosts(r, h.Listener, cmp.Or(hostname, h.Name)) {
			if string(merged.Tenant) != r.Namespace {
				continue
			}
			var features lb.Features
			if merged.Listener != nil && merged.Listener.ClientCABundle != "" {
				features = lb.FeatureClientAuth
			}

			rules := reachableRules(merged)
			answered = answered || len(merged.Passthrough) > 0 || slices.ContainsFunc(rules, answers)
			for _, rule := range rules {
				text := describe(h, rule, features)
				if listed.Has(text) || rule.RedirectToHTTPS && !answers(rule) { // The HTTPS port shows the latter.
					continue
				}
				listed.Insert(text)
				if !answers(rule) {
					culprit = cmp.Or(culprit, rule.Route)
				}
				s.Evidence = append(s.Evidence, output.Evidence{State: output.StateIf(!answers(rule), output.Broken), Text: text})
			}
		}
	}
	if len(s.Evidence) == 0 {
		return nil
	}

	summarize(&s, "added or changed rule")
	switch {
	case !answered:
		s.Fix = "Correct the Route that refuses the requests. For its cause, run: fairlead explain route " +
			cmp.Or(culprit, r.Name) + " -n " + r.Namespace
	case s.State == output.Broken:
		s.State = output.Warning
	}
	return []output.Stage{s}
}

// answers reports whether rule forwards some of its requests, or answers them as its author intended.
func answers(rule *lb.Rule) bool { return rule.Response != nil || !rule.RefusesAll() }

func describeHost(name string, listener lb.ListenerID) string {
	name = cmp.Or(name, "any host")
	if listener.Port != 0 {
		return fmt.Sprintf("%s on port %d", name, listener.Port)
	}
	return name
}

// describeRule names the match, destination and features of a rule. inherited holds the features of its
// backends or listener. It omits header values and URLs, which can contain secrets.
func describeRule(rule *lb.Rule, inherited lb.Features) string {
	if lb.RefusesHost([]*lb.Rule{rule}) {
		return "refuses all requests (status 503), because a rule that restricts access cannot be applied"
	}

	text := string(rule.PathType) + " " + rule.Path
	if rule.Fallback {
		text = "default"
	}
	text = strings.TrimSpace(rule.Method + " " + text)
	for _, match := range slices.Concat(rule.Headers, rule.Query) {
		text += " with " + match.Name
	}
	text += " to " + describeDestination(rule)
	if rule.Percent > 0 {
		text += fmt.Sprintf(", %d%% of requests", rule.Percent)
	}

	var sources []string
	for _, prefix := range rule.Sources {
		sources = append(sources, prefix.String())
	}
	switch {
	case len(sources) > 0 && rule.SatisfyAny:
		text += ", without authentication from " + diagnostic.List(sources, output.MaxListedNames)
	case len(sources) > 0:
		text += ", only from " + diagnostic.List(sources, output.MaxListedNames)
	}
	if features := rule.Features() | inherited; features != 0 {
		text += " (uses " + features.String() + ")"
	}
	return text
}

// describeDestination says where an HTTP rule sends its requests, for the list of rules in "fairlead explain".
// Where a backend is missing, it names the status that clients get instead.
func describeDestination(rule *lb.Rule) string {
	switch {
	case rule.Redirect != nil:
		return "a redirect"
	case rule.Response != nil:
		return fmt.Sprintf("status %d", rule.Response.Status)
	}

	var shares []string
	for _, s := range rule.Split {
		shares = append(shares, fmt.Sprintf("%s (weight %d)", cmp.Or(backendName(s.Backend), "status 500"), s.Weight))
	}
	return cmp.Or(backendName(rule.Backend), strings.Join(shares, ", "), "no backend (status 503)")
}

// backendName is the inverse of translate.RoutePool. It returns "" for the zero value.
func backendName(id lb.BackendID) string {
	_, name, _ := strings.Cut(strings.TrimPrefix(string(id.Pool), lb.KindRoute+"/"), "/")
	return name
}
