package ingressnginx

// A Route repeats the annotations for each path, and the paths without a host for each host. So a small
// Ingress can stand for a huge Route. This file finds that out without building it.

import (
	"fmt"
	"maps"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/jsonsize"
	"fairlead.dev/fairlead/internal/agent/routespec"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// hostBytes and ruleBytes are the encoded sizes without hostnames, paths and annotations.
	hostBytes = 256
	ruleBytes = 160
	// hstsBytes is the largest encoded size of VirtualHost.StrictTransportSecurity.
	hstsBytes = 96
)

// routeBytes estimates the encoded size of the virtual hosts for an Ingress.
func (s *settings) routeBytes(in Input) int64 {
	type location struct{ host, path string }
	diverted := sets.New[location]()
	if in.Canary != nil {
		for _, e := range entries(in.Canary) {
			diverted.Insert(location{e.host, e.path})
		}
	}

	common := ruleBytes + jsonsize.Estimate(s.rule, routespec.MaxRulesBytes) + len(s.rewrite)
	common += len(s.upstreamHost) + s.fallback.ruleBytes() + s.mirror.ruleBytes()
	if s.response != nil {
		common += len(s.response.Location)
	}
	if s.rewriteRedirect != nil {
		common += s.rewriteRedirect.encodedSize()
	}
	var locations int64
	for _, l := range s.locations {
		locations += int64(common + len(l.path.Value) + l.encodedSize())
	}
	var answers int // Each path can repeat them.
	for _, a := range s.answers {
		answers += common + len(a.pathMatch(0).Value) + a.encodedSize()
	}
	locations += int64(answers)

	var variants int
	for _, split := range s.splits {
		variants += common + jsonsize.Estimate(split.headers, routespec.MaxRulesBytes)
	}

	var defaultBackend int64
	byHost := map[string]int64{}
	for _, e := range entries(in.Main) {
		size := common + answers + (1+len(s.answers))*len(e.path)
		if in.Canary != nil {
			size = ruleBytes // planHosts also repeats the entries for which the canary has no rule.
		}
		if diverted.Has(location{e.host, e.path}) {
			size += variants + len(s.splits)*len(e.path)
		}

		if e.isDefaultBackend() {
			defaultBackend = int64(size)
		} else {
			byHost[e.host] += int64(size)
		}
	}

	var total int64
	for name, source := range pathSources(in) {
		total += int64(hostBytes+len(name)) + defaultBackend + locations
		if len(in.Main.Spec.TLS) > 0 || in.Neighbors.tls.Has(name) {
			total += hstsBytes
		}
		for _, host := range source {
			total += byHost[host]
		}
	}
	return total
}

// pathSources returns the names for which planHosts may return a plan. Each has the hosts of spec.rules
// whose paths it gets, where "" stands for the paths without a host.
func pathSources(in Input) map[string][]string {
	sources := map[string][]string{}
	firstHost := ""
	for _, rule := range in.Main.Spec.Rules {
		if rule.Host == "" {
			continue
		}
		sources[rule.Host] = []string{rule.Host}
		if firstHost == "" {
			firstHost = rule.Host
		}
	}

	if in.Hostname != "" {
		if sources[in.Hostname] == nil && firstHost != "" {
			sources[in.Hostname] = []string{firstHost}
		}
		sources[in.Hostname] = append(sources[in.Hostname], "")
	}
	for _, plan := range planAnnotatedHosts(in, nil) {
		sources[plan.name] = []string{}
		if plan.aliasOf != "" {
			sources[plan.name] = []string{plan.aliasOf}
		}
	}
	if !servesAnyHost(in) {
		return sources
	}

	for _, tls := range in.Main.Spec.TLS {
		for _, host := range tls.Hosts {
			if sources[host] == nil {
				sources[host] = []string{""}
			}
		}
	}
	if !in.SharedByTenants {
		sources[""] = []string{""}
	}
	return sources
}

// rejectOversized reports an Ingress that does not fit in a Route. If it restricts access, it refuses its hosts.
func (t *translation) rejectOversized(in Input) {
	why := fmt.Sprintf("would need more than %d KiB in the hub, where its annotations are repeated for each host and path; "+
		"split it, or shorten the annotations", routespec.MaxRulesBytes>>10)

	sources := pathSources(in)
	maps.DeleteFunc(sources, func(name string, _ []string) bool { return in.Access.Denies(name) })

	refusals := refuseHosts(sets.KeySet(sources), t.denial())
	t.hosts = refusals[:min(len(refusals), maxItems)]
	if len(t.hosts) == 0 {
		t.problems.Add(clusterv1.ReasonNotSupported, "The Ingress is not served because it %s", why)
		return
	}
	ReportRefusal(&t.problems, routespec.RefusedHosts(t.hosts), why)
}
