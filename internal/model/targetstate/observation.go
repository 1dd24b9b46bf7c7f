package targetstate

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// TargetObservation summarizes the health or drain progress of a target, as reported by the proxies
// or by another source, such as a provider.
type TargetObservation struct {
	// Observer names the source of the target's status, such as a provider or "the hub", for use in
	// messages. It is empty if the status comes from the proxies. Otherwise, the source counts as a
	// single proxy in Live, Healthy and Unhealthy.
	Observer string
	// Live is the number of running proxies that accept configuration from the hub. Of these, Healthy
	// counts the proxies that find the target healthy, and Unhealthy those that find it unhealthy.
	// The rest have no health check result yet.
	Live, Healthy, Unhealthy int
	// UnhealthyReason is the message of the first proxy that reports the target as unhealthy.
	UnhealthyReason string
	// Drained is true if every proxy that could send traffic to a draining target, including
	// unreachable proxies, has confirmed the drain.
	Drained bool
	// PendingProxies are the proxies that have not confirmed the drain.
	PendingProxies []proxystate.Waiting
	// WaitReason explains why Observer has not confirmed the drain.
	WaitReason string
}

// waitMessage explains why the target is not drained yet.
func (s *TargetObservation) waitMessage() string {
	if s.Observer != "" {
		return fmt.Sprintf("waiting for %s: %s", s.Observer, s.WaitReason)
	}
	return "waiting for proxies: " + proxystate.FormatWaiting(s.PendingProxies)
}

// TargetQuery identifies the TargetGroup entry to observe.
type TargetQuery struct {
	// Removal identifies the target and the resource version that proxies must have applied.
	proxystate.Removal
	// Draining is true if the TargetGroup marks the target as draining.
	Draining bool
	// IncludesCheck reports whether a health check in a ProxyReport belongs to the LoadBalancer. If
	// it is nil, all checks are included.
	IncludesCheck func(check string) bool
}

// Observe summarizes the proxies' reports on a target. The caller must pass all proxies that could
// send traffic to the target, sorted by name. Proxies do not list healthy targets, so a proxy
// counts toward Healthy only if it has applied the TargetGroup and its report is complete.
func Observe(m TargetQuery, proxies []*proxystate.Proxy) TargetObservation {
	var s TargetObservation
	if m.Draining {
		s.PendingProxies = proxystate.PendingRemoval(m.Removal, proxies)
		s.Drained = len(s.PendingProxies) == 0
		return s
	}
	for _, p := range proxies {
		if !p.Live || p.OutOfService || !p.Reported || p.Frozen() {
			continue
		}
		s.Live++
		unhealthy, unchecked, why := m.reportedHealth(p)
		switch {
		case unhealthy:
			s.Unhealthy++
			if s.UnhealthyReason == "" {
				s.UnhealthyReason = strings.TrimSuffix(p.Name+": "+why, ".")
			}
		case m.Address == "", unchecked, p.Applied[proxystate.TargetGroups] < m.Version, !p.ReportsCurrent, slices.Contains(p.UnconfirmedNamespaces, m.Namespace), m.truncated(p):
		default:
			s.Healthy++
		}
	}
	return s
}

func (m *TargetQuery) truncated(p *proxystate.Proxy) bool {
	r := p.Reports[m.Namespace]
	return r != nil && r.Truncated
}

// reportedHealth returns the target's health according to one proxy's report. Proxies do not list healthy
// targets, so two false results mean healthy only if the report is complete and current, which Observe
// checks.
func (m *TargetQuery) reportedHealth(p *proxystate.Proxy) (unhealthy, unchecked bool, why string) {
	r := p.Reports[m.Namespace]
	if r == nil {
		return false, false, ""
	}
	for _, e := range r.Targets {
		if e.GroupUID != m.GroupUID || e.TargetUID != m.TargetUID || m.IncludesCheck != nil && !m.IncludesCheck(e.Check) {
			continue
		}
		switch e.State {
		case v1alpha1.ReportedUnhealthy:
			if !unhealthy {
				unhealthy, why = true, strings.TrimSpace(e.Check+" "+e.Message)
			}
		case v1alpha1.ReportedUnchecked:
			unchecked = true
		}
	}
	return unhealthy, unchecked, why
}
