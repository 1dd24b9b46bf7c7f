package proxy

import (
	"maps"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Exit is the reason why a process stops acting as the proxy.
type Exit int

const (
	ExitStopped Exit = iota
	ExitDecommissioned
)

// Announcer attracts traffic to the proxy's host. It is safe for concurrent use.
// *announcer.Announcer implements it.
type Announcer interface {
	// Start starts announcing. hubTrusted reports false while the hub may have been restored or
	// replaced. The caller must call stop before the data plane stops accepting connections.
	Start(hubTrusted func() bool) (stop func(Exit))
	// Apply records the result of a data plane update, and the resource versions of its
	// configuration. It withdraws unused addresses before it returns, and so before the proxy
	// confirms their release.
	Apply(changes []lb.FrontendChange, s *report.State, versions watch.Versions)
	// Changed is signaled when the result of Failures or Describe may have changed.
	Changed() <-chan struct{}
	// Failures returns a new map of the LoadBalancers that clients cannot reach.
	Failures(*lb.Config) map[lb.ObjectRef]lb.Problem
	// Describe sets the announcement field and the Announcing condition.
	Describe(*v1alpha1.ProxyStatus)
}

func (p *Proxy) startAnnouncer() (stop func(Exit)) {
	if p.o.Announcer == nil {
		return func(Exit) {}
	}
	return p.o.Announcer.Start(p.HubTrusted)
}

func (l *loop) announce(changes []lb.FrontendChange) {
	if l.o.Announcer == nil {
		return
	}
	versions := l.state.Versions
	if !l.state.FromHub {
		versions = l.checkpointVersions
	}
	l.o.Announcer.Apply(changes, l.state, versions)
}

// reportFailures reports the LoadBalancers that cannot carry traffic, if they changed. If urgent is
// true, it also updates the Proxy status.
func (l *loop) reportFailures(urgent bool) {
	if l.state == nil {
		return
	}
	failures := map[lb.ObjectRef]lb.Problem{}
	maps.Copy(failures, l.diagnosed)
	if l.o.Announcer != nil {
		maps.Copy(failures, l.o.Announcer.Failures(l.applied))
	}
	if urgent || !maps.Equal(failures, l.state.Failures) {
		next := *l.state
		next.Failures = failures
		l.state = &next
		l.reporter.Submit(report.Update{State: l.state, Urgent: urgent})
	}
}
