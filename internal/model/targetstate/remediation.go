package targetstate

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// maxHealthReportWait limits how long the deletion of an unhealthy Machine waits for a proxy's
// health check result. It matches how long a proxy may go without a heartbeat.
const maxHealthReportWait = 30 * time.Second

// healthReportTimeout returns how long the deletion of an unhealthy Machine waits for a health
// check result. It is at most MaxWait/2: Target.Waited is capped at that value while a target is
// serving, so a longer timeout would never expire.
func (l *LoadBalancer) healthReportTimeout() time.Duration {
	return min(maxHealthReportWait, l.MaxWait/2)
}

// failureConfirmed reports whether a Machine that failed its MachineHealthCheck can be deleted
// without waiting for a drain. No proxy may report the Machine as healthy. In addition, a proxy
// must report it as unhealthy, or the wait for health reports must have timed out. The result is
// false for draining targets, which are not health checked.
func (m *Target) failureConfirmed(l LoadBalancer) bool {
	return m.MachineUnhealthy && m.Deleting && m.GroupState == v1alpha1.TargetServing && m.Observation.Healthy == 0 && (m.Observation.Unhealthy > 0 || m.Waited >= l.healthReportTimeout())
}

// awaitsHealthReport reports whether the deletion of an unhealthy Machine must wait for a health
// check result. Results can be missing right after the manager or the proxies start.
func (m *Target) awaitsHealthReport(l LoadBalancer) bool {
	return m.MachineUnhealthy && m.Deleting && m.GroupState == v1alpha1.TargetServing && m.Observation.Healthy == 0 && !m.failureConfirmed(l) &&
		l.HooksEnabled && m.HasHook && !l.Deleting && !l.ClusterDeleting
}
