package proxy

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Exit is the reason why a process stops acting as the proxy.
type Exit int

const (
	ExitStopped Exit = iota
	ExitDecommissioned
)

// Announcer attracts traffic to the proxy's host. It is safe for concurrent use.
// Package announce/controller implements it.
type Announcer interface {
	// Start starts announcing. hubTrusted reports false while the hub may have been restored or
	// replaced. The caller must call stop before the data plane stops accepting connections.
	Start(hubTrusted func() bool) (stop func(Exit))
	// Prepare must be called before a data plane gets changed frontends, because it may add their addresses
	// to the host.
	Prepare(changes []lb.FrontendChange)
	// Apply records the result of a data plane update, and the resource versions of its
	// configuration. It withdraws unused addresses before it returns, and so before the proxy
	// confirms their release.
	Apply(changes []lb.FrontendChange, s *report.State, versions watch.Versions)
	// Allocated reports an address that this host has never served, before Apply gets its frontends.
	// Freed reports that an address is no longer allocated.
	Allocated(netip.Addr)
	Freed(netip.Addr)
	// Foreign returns the addresses from Allocated for which another host has answered ever since. The
	// result is immutable.
	Foreign() sets.Set[netip.Addr]
	// Changed is signaled when the result of Foreign, Failures or Describe may have changed.
	Changed() <-chan struct{}
	// Failures returns the objects that clients cannot reach, given those that do not work on this
	// proxy. It does not modify diagnosed.
	Failures(c *lb.Config, diagnosed map[lb.ObjectRef]lb.Problem) map[lb.ObjectRef]lb.Problem
	// Describe sets the announcement field and the Announcing condition.
	Describe(*v1alpha1.ProxyStatus)
}

func (p *Proxy) startAnnouncer() (stop func(Exit)) {
	if p.o.Announcer == nil {
		return func(Exit) {}
	}
	return p.o.Announcer.Start(p.HubTrusted)
}

// announce passes the current state to the monitor, and then with the queued frontends to the announcer. At
// startup, it waits for the first HTTP update, because the peers would take over the addresses that this proxy
// does not serve yet.
func (l *loop) announce() {
	if l.o.Announcer == nil {
		l.queue.takeUnannounced() // Discard them.
	}
	if !l.ready.Load() {
		return
	}

	state := *l.state
	state.Rejected = slices.Concat(state.Rejected, l.queue.unservedHTTPPorts(l.http.problems, l.unconfirmed))
	state.Rejected = slices.DeleteFunc(state.Rejected, func(p lb.Problem) bool { return p.Effect == lb.Degraded }) // These ports are served.
	if l.o.Monitor != nil {
		l.o.Monitor.SetState(state.Fitness(), state.FromHub)
		l.o.Monitor.Update(state.Config, state.Rejected)
	}
	if l.o.Announcer == nil {
		return
	}

	state.Observation = state.Observation.Add(l.observeHTTP())
	versions := state.Versions
	if !state.FromHub {
		versions = l.configs.checkpointVersions
	}
	l.o.Announcer.Apply(l.queue.takeUnannounced(), &state, versions)
}

// reportFailures reports the LoadBalancers that cannot carry traffic, if they changed. If urgent is
// true, it also updates the Proxy status.
func (l *loop) reportFailures(urgent bool) {
	if l.state == nil {
		return
	}
	failures := l.diagnosed
	if l.o.Announcer != nil {
		failures = l.o.Announcer.Failures(l.layer4.applied, l.diagnosed)
	}
	if urgent || !maps.Equal(failures, l.state.Failures) {
		next := *l.state
		next.Failures = failures
		l.state = &next
		l.publish(report.Update{State: l.state, Urgent: urgent}, lb.Changes{})
	}
}
