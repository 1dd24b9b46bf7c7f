package lifecycle

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// maxHealthReportWait limits how long the deletion of an unhealthy Machine waits for a proxy's
// health check result. It matches how long a proxy may go without a heartbeat.
const wordWait = 30 * time.Second

// healthReportTimeout caps maxHealthReportWait at half of MaxWait, because EffectiveWait never
// exceeds that for a serving target.
func (l *LoadBalancer) wordWait() time.Duration { return min(wordWait, l.MaxWait/2) }

// failureConfirmed reports whether a Machine that failed its MachineHealthCheck can be deleted
// without waiting for a drain. That requires that no proxy reports it healthy, and that either one
// reports it unhealthy or the wait for a report has timed out. It is false for draining targets,
// which are not health checked.
func (m *Member) lost(l LoadBalancer) bool {
	return m.Dead && m.Deleting && m.Placed == v1alpha1.TargetServing && m.Sight.Healthy == 0 && (m.Sight.Unhealthy > 0 || m.Waited >= l.wordWait())
}

// awaitsHealthReport reports whether the deletion of an unhealthy Machine must wait for a health
// check result. Results can be missing right after the manager or the proxies start.
func (m *Member) unclear(l LoadBalancer) bool {
	return m.Dead && m.Deleting && m.Placed == v1alpha1.TargetServing && m.Sight.Healthy == 0 && !m.lost(l) &&
		l.Hooked && m.Hook && !l.Leaving && !l.ClusterLeaving
}
