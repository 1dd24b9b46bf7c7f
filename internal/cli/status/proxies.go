package status

import (
	"cmp"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// proxyFaults records what the problems of the proxies already explain.
type proxyFaults struct {
	symptoms map[symptom]bool
	// cutOff names the proxies that reach no target of a group.
	cutOff map[*v1alpha1.TargetGroup][]string
}

// symptom identifies a Problem of a LoadBalancer.
type symptom struct{ object, reason string }

func loadBalancerObject(namespace, name string) string {
	return "LoadBalancer " + namespace + "/" + name
}

// addProxies adds a table row for each proxy, and at most one problem apart from missing kernel features and full
// reports. It returns the symptoms that those problems explain, so that they are not reported again for each
// LoadBalancer. titles maps hub objects to the names that tenants know; see titlesOf.
func (v *Overview) addProxies(o *inspect.Objects, titles map[string]string) proxyFaults {
	faults := proxyFaults{symptoms: map[symptom]bool{}, cutOff: map[*v1alpha1.TargetGroup][]string{}}
	if o.AnyForbidden("proxies", "leases") {
		return faults
	}

	live := 0
	for _, view := range inspect.ProxyViews(o, "") {
		if state, _, _ := inspect.ProxyState(o, view); state == output.OK || inspect.ForwardsDespiteFault(view) {
			live++
		}
		h := inspect.HealthOf(o, view)
		v.Proxies = append(v.Proxies, proxyLine(o.Proxy(view.Name), view, h))
		for _, s := range inspect.ProxyKernelStages(o.Proxy(view.Name), view) {
			v.add(Problem{State: s.State, Object: "Proxy " + view.Name, Reason: s.Reason, Message: s.Message, Fix: s.Fix})
		}
		v.addFullReports(view)
		if h.State == output.OK || h.State == output.Skipped {
			continue
		}

		problem := Problem{State: h.State, Object: "Proxy " + view.Name, Reason: h.Reason, Message: h.Message, Fix: h.Fix, Since: h.Since}
		for _, f := range h.Failures {
			object := loadBalancerObject(f.Namespace, f.LoadBalancer)
			faults.symptoms[symptom{object, f.Reason}] = true
			problem.Affected = append(problem.Affected, cmp.Or(titles[object], object))
		}
		for _, g := range h.CutOff {
			faults.cutOff[g] = append(faults.cutOff[g], view.Name)
		}
		v.add(problem)
	}

	if live == 0 {
		const message = "no proxy is live; check that the proxies are running and can reach the hub"
		v.add(Problem{State: output.Broken, Object: "proxies", Reason: clusterv1.ReasonNoProxies, Message: message})
	}
	return faults
}

// addFullReports adds a warning if the proxy may have more problems than its ProxyReports can list.
func (v *Overview) addFullReports(view *proxystate.Proxy) {
	namespaces := view.FullReportNamespaces()
	if !view.Serving() || len(namespaces) == 0 {
		return
	}

	v.add(Problem{
		State:  output.Warning,
		Object: "Proxy " + view.Name,
		Message: fmt.Sprintf("the ProxyReport in %s is full (at most %d entries per list), so this status may omit problems",
			diagnostic.List(namespaces, output.MaxListedNames), proxystate.MaxReportEntries),
		Fix: "Fix the listed problems first, and test the tenant's other Services yourself.",
	})
}

// proxyLine returns the row of a proxy in the table of "fairlead status".
func proxyLine(p *v1alpha1.Proxy, view *proxystate.Proxy, h *inspect.ProxyHealth) ProxyLine {
	line := ProxyLine{
		Name:                   p.Name,
		Pool:                   p.Spec.Pool,
		State:                  h.State,
		Text:                   cmp.Or(h.Reason, h.Message),
		Dataplane:              p.Status.Dataplane,
		AppliedResourceVersion: p.Status.AppliedResourceVersions[proxystate.LoadBalancers],
	}
	if view.Fenced {
		line.Text = "fenced"
	} else if h.State == output.Broken && view.Live && view.NotReady != "" {
		line.Text = view.NotReady
	}
	if !view.Serving() {
		return line // The counts in the status are out of date.
	}

	line.Frontends = &p.Status.Frontends
	if a := p.Status.Announcement; a != nil {
		line.Announced = &a.Addresses
	}
	return line
}

// titlesOf maps the Problem.Object of each generated LoadBalancer and Route to its Problem.Title.
func titlesOf(o *inspect.Objects) map[string]string {
	titles := map[string]string{}
	for _, l := range o.LoadBalancers {
		titles[loadBalancerObject(l.Namespace, l.Name)] = inspect.DescribeOrigin(l)
	}
	for _, r := range o.Routes {
		titles[inspect.DescribeRoute(r)] = inspect.DescribeOrigin(r)
	}
	return titles
}

// withoutRepetitions keeps one proxy fault from filling the output with a problem for every LoadBalancer. It drops
// the problems that are already listed under a proxy. It also merges identical problems that a whole pool causes, or
// that cannot be attributed to a proxy because it has no peer.
func withoutRepetitions(problems []Problem, faults proxyFaults) []Problem {
	type cause struct {
		state           output.State
		reason, message string
	}
	var out []Problem
	listedAt := map[cause]int{}
	for _, p := range problems {
		if faults.symptoms[symptom{p.Object, p.Reason}] {
			continue
		}
		key := cause{p.State, p.Reason, p.Message}
		if i, listed := listedAt[key]; listed && comesFromProxies(p.Reason) {
			out[i].Affected = append(out[i].Affected, p.Name())
			continue
		}
		listedAt[key] = len(out)
		out = append(out, p)
	}
	return out
}

func comesFromProxies(reason string) bool {
	switch reason {
	case clusterv1.ReasonNoProxies, clusterv1.ReasonWaitingForProxies, clusterv1.ReasonNotServed, clusterv1.ReasonPartiallyServed:
		return true
	case clusterv1.ReasonNoTargets, clusterv1.ReasonAllClientsBlocked, clusterv1.ReasonRequestsRefused:
		return false
	}
	return clusterv1.IsTrafficFailure(reason)
}
