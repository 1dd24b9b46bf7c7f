package tenancy

import (
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
)

const (
	// AgentRenewInterval is the longest time between two renewals of an agent's Lease.
	AgentRenewInterval = 30 * time.Second
	// AgentLeaseDuration outlasts a failed renewal, and lets status name a stopped agent within 90 seconds.
	AgentLeaseDuration = 80 * time.Second
	// maxAgentLeaseDuration is that of earlier agents, which renew once a minute.
	maxAgentLeaseDuration = 3 * time.Minute
)

// AgentTimeout returns how long after its last renewal of a Lease an agent counts as connected. That is the
// duration which the Lease states, within limits, because a tenant controls it.
func AgentTimeout(lease *coordinationv1.Lease) time.Duration {
	if lease.Spec.LeaseDurationSeconds == nil {
		return maxAgentLeaseDuration
	}
	stated := time.Duration(*lease.Spec.LeaseDurationSeconds) * time.Second
	return min(max(stated, AgentLeaseDuration), maxAgentLeaseDuration)
}
