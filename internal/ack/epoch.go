package ack

// CurrentEpoch returns the hub's epoch, a counter that increases when the hub is restored or
// replaced. It is the highest value in any Tenant's status. If a proxy detects a new restore, the
// result is one more than that proxy's epoch.
func CurrentEpoch(tenantEpochs []int64, proxies []*Proxy) int64 {
	current := int64(0)
	for _, e := range tenantEpochs {
		current = max(current, e)
	}
	raised := current
	for _, p := range proxies {
		if !p.OutOfService && p.HubChanged != "" && p.Epoch >= current {
			raised = max(raised, p.Epoch+1)
		}
	}
	return raised
}

// AgentEpoch returns the hub's restore counter (epoch) as of the last time an agent rewrote all its
// objects. known is the previous result, and lease is the value in the agent's Lease. If lease
// exceeds hub, the current counter, it comes from another hub and is ignored.
func AgentEpoch(known, hub, lease int64) int64 {
	if lease > hub {
		return known
	}
	return max(known, lease)
}
