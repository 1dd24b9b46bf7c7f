package proxystate

// maxEpochStep limits how far one report raises the epoch, so that a compromised proxy cannot exhaust
// the counter. A hub that is further behind its proxies catches up in several steps.
const maxEpochStep = 1000

// CurrentEpoch returns the hub's epoch, a counter that increases when the hub is restored or
// replaced. The result is normally the highest epoch in any Tenant's status. If a proxy has
// detected a new restore, the result is at least that proxy's epoch plus one, within maxEpochStep.
func CurrentEpoch(tenantEpochs []int64, proxies []*Proxy) int64 {
	current := int64(0)
	for _, e := range tenantEpochs {
		current = max(current, e)
	}
	raised := current
	for _, p := range proxies {
		if !p.OutOfService && p.HubChanged != "" && p.Epoch >= current {
			raised = max(raised, min(p.Epoch, current+maxEpochStep-1)+1)
		}
	}
	return raised
}

// AgentEpoch returns the hub's restore counter (epoch) as of the last time an agent rewrote all its
// objects. known is the previous result, hub is the current epoch, and lease is the epoch in the
// agent's Lease. A Lease epoch above the current one must come from another hub, so it is ignored.
func AgentEpoch(known, hub, lease int64) int64 {
	if lease > hub {
		return known
	}
	return max(known, lease)
}
