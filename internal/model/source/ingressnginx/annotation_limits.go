package ingressnginx

import "fairlead.dev/fairlead/api/fairlead/v1alpha1"

// parseClientLimits reads the limit annotations, which limit the request rate and concurrent requests of each client.
func (p *parser) parseClientLimits() {
	valid := intRange{max: 1_000_000}
	limits := v1alpha1.ClientLimits{
		RequestsPerSecond:  int32(p.takeInt("limit-rps", valid)),
		RequestsPerMinute:  int32(p.takeInt("limit-rpm", valid)),
		ConcurrentRequests: int32(p.takeInt("limit-connections", valid)),
		BurstMultiplier:    int32(p.takeInt("limit-burst-multiplier", intRange{max: 1000})),
	}

	// If both are set, the later name wins.
	for _, name := range []string{"limit-whitelist", "limit-allowlist"} {
		text := p.take(name)
		if text == "" {
			continue
		}
		limits.ExemptRanges = rangeList(text)
		if limits.ExemptRanges == nil {
			p.ignore(name, wantRangeList)
		}
	}

	if max(limits.RequestsPerSecond, limits.RequestsPerMinute, limits.ConcurrentRequests) > 0 {
		p.rule.ClientLimits = &limits
	}
}
