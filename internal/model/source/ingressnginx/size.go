package ingressnginx

// A Route repeats the annotations for each path, and the paths without a host for each host. So a small
// Ingress can stand for a huge Route. This file finds that out without building it.

import (
	"errors"
	"fmt"
	"maps"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/jsonsize"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const (
	// hostBytes and ruleBytes are the encoded sizes without hostnames, paths and annotations.
	hostBytes = 256
	ruleBytes = 160
	// rankBytes is that of the fields that place a path among regular expressions, without the path.
	rankBytes = 80
	// compressionBytes is the largest encoded size of RouteRule.Compression.
	compressionBytes = 56
	// cipherSuiteBytes is that of an entry of VirtualHost.CipherSuites, with the name of the field.
	cipherSuiteBytes = 56
	// addedHeadersBytes covers the names of the headers that hidePassword and addForwardedPrefix change.
	addedHeadersBytes = 128
	// hstsBytes is the largest encoded size of VirtualHost.StrictTransportSecurity.
	hstsBytes = 96

	maxTLSEntries = 1024
	maxTLSHosts   = routespec.MaxVirtualHosts * routespec.MaxHostnames

	// A step compares one byte with one instruction of an expression. maxSteps take about a second.
	maxSteps = 64 << 20
	// tlsEntrySteps is the work to find out whether a certificate is for a host.
	tlsEntrySteps = 512
)

// planWithinLimits returns the result of planHosts, unless the Ingress would need too large a Route or too much CPU
// time. A Route repeats annotations for each host and path, so a small Ingress could otherwise exhaust the agent. The
// error completes a sentence about the Ingress.
func (t *translation) planWithinLimits(in Input) ([]hostPlan, error) {
	if len(boundedTLS(in.Main)) < len(in.Main.Spec.TLS) {
		return nil, fmt.Errorf("has more than %d entries or %d hosts in spec.tls; split it", maxTLSEntries, maxTLSHosts)
	}
	if t.routeBytes(in) > routespec.MaxRulesBytes {
		return nil, fmt.Errorf("would need more than %d KiB in the hub, where its annotations are repeated for each host and path; "+
			"split it, or shorten the annotations", routespec.MaxRulesBytes>>10)
	}

	plans := planHosts(in)
	if t.comparisonSteps(in, plans) > maxSteps {
		return nil, errors.New("has too many hosts and paths to compare with its certificates and snippets; split it")
	}
	return plans, nil
}

// boundedTLS returns spec.tls, or nil if that has too many entries or hosts. Callers search it for each host,
// so a huge list would cost the agent too much CPU time. planWithinLimits refuses such an Ingress.
func boundedTLS(ing *networkingv1.Ingress) []networkingv1.IngressTLS {
	if len(ing.Spec.TLS) > maxTLSEntries {
		return nil
	}

	hosts := 0
	for _, tls := range ing.Spec.TLS {
		hosts += len(tls.Hosts)
	}
	if hosts > maxTLSHosts {
		return nil
	}
	return ing.Spec.TLS
}

// comparisonSteps estimates the worst-case CPU work to match the hosts and paths in plans against spec.tls and the
// regular expressions of snippets, so that planWithinLimits can refuse an Ingress before that work starts.
func (s *settings) comparisonSteps(in Input, plans []hostPlan) (steps int64) {
	var hostSize, pathSize int64
	for _, a := range s.answers {
		if a.host != nil {
			hostSize += int64(a.host.Size)
		}
		if a.path != nil {
			pathSize += int64(a.path.Size)
		}
	}

	for _, plan := range plans {
		hostSteps := hostSize * int64(len(conditionHost(in, plan)))
		steps += hostSteps + tlsEntrySteps*int64(len(in.Main.Spec.TLS))
		for _, e := range plan.paths {
			steps += hostSteps + pathSize*int64(len(e.path))
		}
	}
	return steps
}

// routeBytes estimates the encoded size of the Route for an Ingress, without building it. A Route repeats the
// annotations for each host and path, so callers use the estimate to refuse a small Ingress that would expand
// beyond routespec.MaxRulesBytes.
func (t *translation) routeBytes(in Input) int64 {
	s := &t.settings
	common := ruleBytes + jsonsize.Estimate(s.rule, routespec.MaxRulesBytes) + len(s.rewrite)
	common += len(s.upstreamHost) + s.fallback.ruleBytes() + s.mirror.ruleBytes()
	if s.forwardedPrefix != "" || s.rule.BasicAuth != nil {
		common += addedHeadersBytes + len(s.forwardedPrefix)
	}
	common += in.Hosts.inheritedHeaderBytes()
	if s.compression(in.Class.Compression) != nil {
		common += compressionBytes
	}
	if s.response != nil {
		common += s.response.encodedSize()
	}
	if s.rewriteRedirect != nil {
		common += s.rewriteRedirect.encodedSize()
	}
	var locations int64
	for _, l := range s.locations {
		size := int64(common + len(l.path.Value) + l.encodedSize())
		if l.final {
			size *= 2 // Its rank can depend on the style of the host's paths.
		}
		locations += size
	}
	if s.appRoot != nil {
		locations += int64(common + s.appRoot.encodedSize())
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
		if !e.isAlwaysPlain() {
			size += (1 + len(s.answers)) * (rankBytes + repeatedPathBytes(e.path))
		}
		if s.rule.Affinity != nil {
			size += len(e.literalPath()) // A cookie has the path too.
		}
		if _, diverted := t.diverted[e.hostPath()]; diverted {
			// The variants replace the rule of the main Ingress.
			size += ruleBytes - common + variants + len(s.splits)*(rankBytes+len(e.path)+repeatedPathBytes(e.path))
		} else if in.Canary != nil {
			size = ruleBytes + len(e.path) // planHosts also repeats the entries for which the canary has no rule.
		}
		if !e.isAlwaysPlain() && s.mayDifferAsExpression(in, e) {
			size *= 2
		}

		if e.isDefaultBackend() {
			defaultBackend = int64(size)
		} else {
			byHost[e.host] += int64(size)
		}
	}

	if in.Class.DefaultBackend != nil {
		defaultBackend = max(defaultBackend, int64(common))
	}

	var total, block int64
	if in.Class.Block != nil {
		block = int64(jsonsize.Estimate(*in.Class.Block, routespec.MaxRulesBytes))
	}
	for name, source := range pathSources(in) {
		total += int64(hostBytes+hstsBytes+len(name)) + defaultBackend + locations + block
		total += int64(len(s.cipherSuites)) * cipherSuiteBytes
		for _, host := range source {
			total += byHost[host]
		}
	}
	return total
}

// repeatedPathBytes returns the size of the copies of a path among regular expressions: the tie breaker, and the
// escaped text that lb.WithLiteralMeaning adds.
func repeatedPathBytes(path string) int {
	if lb.HasOperators(path) {
		return len(path) + len(lb.WithLiteralMeaning(path))
	}
	return len(path)
}

// inheritedHeaderBytes returns the most bytes that one rule gains by inheriting header changes from the server
// snippets of other Ingresses on its host. routeBytes counts that for every rule when it estimates the size of
// a Route.
func (h Hosts) inheritedHeaderBytes() (most int) {
	for _, host := range h {
		bytes := 0
		for _, headers := range host.headers {
			bytes += headers.encodedSize()
		}
		most = max(most, bytes)
	}
	return most
}

// limitNeighbors returns the settings that the Ingress shares with others on its hosts. If its Route would be too
// large, it drops what those others add, so that one Ingress cannot take down another.
func (t *translation) limitNeighbors(in Input) Hosts {
	fits := func(in Input) bool {
		return len(pathSources(in)) <= maxItems && t.routeBytes(in) <= routespec.MaxRulesBytes
	}
	if fits(in) {
		return in.Hosts
	}

	in.Hosts = in.Hosts.withoutGrowth()
	if fits(in) {
		t.problems.Add(feedback.ReasonSettingIgnored, "The aliases and server snippets of other Ingresses "+
			"with the same host do not apply to this one, because it would become too large; split it")
	}
	return in.Hosts
}

// pathSources returns the hostnames for which planHosts may return a plan, each with the hosts of spec.rules
// whose paths it gets. "" stands for the paths without a host. Unlike planHosts, it copies no paths, so it is
// safe for estimating the size of an oversized Ingress, and for refusing its hosts.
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
	if !ServesUnlistedHosts(in.Main) {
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

// rejectOversized handles an Ingress that is too large to translate, and reports why. Usually, its Route gets
// no hosts. If the Ingress restricts access, the Route refuses all requests for its hosts instead, so that
// other Ingresses do not serve its paths unrestricted.
func (t *translation) rejectOversized(in Input, why string) {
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
