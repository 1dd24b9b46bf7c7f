package ack

// CurrentEpoch returns the hub's epoch, a counter that increases when the hub is restored or
// replaced. It is the highest epoch recorded on any Tenant, raised if necessary to exceed the epoch
// of every proxy that reports a hub change.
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

// AgentEpoch returns the latest epoch in which a tenant's agent has rewritten all its objects. It
// ignores a Lease whose epoch is ahead of the hub's, because that epoch belongs to another hub.
func AgentEpoch(known, hub, lease int64) int64 {
	if lease > hub {
		return known
	}
	return max(known, lease)
}
