package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// Interval is the time between the calls to Diagnose, which are called rounds.
	Interval = 5 * time.Second
	// failureGrace is how long targets must fail before that is reported. It covers the time that
	// kube-proxy and Pods normally need after a Service is created or rolled out.
	failureGrace = 20 * time.Second
	// limitHold is how long a tenant is reported as limited after its last refused connection.
	limitHold = dataplane.ShortageHold

	limitMessage    = "refuses new connections because this cluster's load balancers have reached their shared connection limit"
	shortageMessage = "refuses or closes connections of this load balancer, or of its heaviest clients, because they hold the " +
		"largest part of this cluster's connection limit, of the source ports toward a target, or of the kernel's buffers"
	bufferMessage = "resets connections of this route, because its slow clients or backends hold the largest part of " +
		"Envoy's memory or of this cluster's concurrent requests"
	slowedMessage = "failures take longer to detect because your load balancers together exceed their quota of " +
		"health checks per second; ask the hub administrator to raise it"
)

// Problems holds at most one problem for each LoadBalancer and Route.
type Problems = map[lb.ObjectRef]lb.Problem

// failure is the reason of a condition, and a phrase that follows the name of the proxy. The zero value means none.
type failure struct{ reason, message string }

func failuref(reason, format string, args ...any) failure {
	return failure{reason: reason, message: fmt.Sprintf(format, args...)}
}

// diagnosis is the evidence of one round. It is a copy, so that a large tenant cannot delay Assess.
type diagnosis struct {
	round   int
	indexes map[lb.TenantID]*index
	pools   map[dataplane.PoolRef]*poolState
	// observed holds the data plane's faults. faults holds those that the previous round had too, so that an
	// address can move before its fault is reported.
	observed, faults map[dataplane.PoolRef]dataplane.PathFault
	// observedTargets and targetFailures are the same for single targets.
	observedTargets map[dataplane.PoolRef][]dataplane.TargetFault
	targetFailures  map[dataplane.PoolRef]string

	layer4Limited, httpLimited map[lb.TenantID]time.Time
	shortages, routeShortages  map[lb.ObjectRef]bool
	connectorLimited           map[netip.AddrPort]bool
	traffic                    traffic
	// lostPorts holds the ports that fail the path test, and unansweredPorts those that also fail on the peer.
	lostPorts, unansweredPorts map[lb.Socket]bool
}

// Resume returns the problems in the first configuration after a restart. They get no second grace period.
// Call it before Diagnose.
func (m *Monitor) Resume(config *lb.Config) Problems {
	m.Update(config, nil)
	m.startRound()

	d := &m.diagnosis
	d.faults = d.observed
	for _, s := range d.pools {
		s.resumed = true
	}
	d.checkHealth(time.Now())
	return d.problems(m.options.Name, nil)
}

// Diagnose opens the test connections that are due, and returns the current problems. slowed holds the health
// checks that exceed their tenant's quota. Call it once per Interval, and not concurrently.
func (m *Monitor) Diagnose(slowed map[lb.TenantID]map[lb.Check]bool) Problems {
	now := time.Now()
	if !m.hasMovableAddresses() { // Otherwise, Run reads them more often.
		m.readPathFaults()
	}
	m.readRefusals()
	if config := m.startRound(); config == nil {
		return nil
	}

	m.diagnosis.checkHealth(now)
	m.checkEjections(now)
	m.checkInconclusive()
	m.surveyTargets(now)
	m.checkReturnPaths()
	return m.diagnosis.problems(m.options.Name, slowed)
}

// startRound copies the evidence to m.diagnosis, so that the rest of Diagnose can read it without a lock. It
// also adds and removes the state of pools to match the configuration, which it returns. That is nil before
// the first Update.
func (m *Monitor) startRound() *lb.Config {
	d := &m.diagnosis
	d.round++
	if reporter := m.options.Layer4.Shortages; reporter != nil {
		d.shortages = reporter.Shortages()
	}
	if reporter := m.options.HTTP.Shortages; reporter != nil {
		d.routeShortages = reporter.Shortages()
	}

	m.updateMu.Lock()
	m.mu.Lock()
	config := m.config
	d.indexes = m.indexes
	d.faults = repeatedFaults(d.observed, m.lastPathFaults)
	maps.DeleteFunc(d.faults, m.isUnconfirmed)
	d.observed = m.lastPathFaults
	d.layer4Limited = m.layer4Refusals.limited
	d.httpLimited = m.httpRefusals.limited
	d.connectorLimited = m.tunnels.limited
	d.traffic = m.traffic
	d.lostPorts = m.lostPorts()
	d.unansweredPorts = m.unansweredPorts()
	m.mu.Unlock()
	m.updateMu.Unlock()

	for _, x := range d.indexes {
		for _, p := range x.pools {
			s := d.pools[p.ref]
			if s == nil {
				s = &poolState{due: d.round}
				d.pools[p.ref] = s
			}
			s.pool = p
			s.seen = d.round
		}
	}
	maps.DeleteFunc(d.pools, func(_ dataplane.PoolRef, s *poolState) bool { return s.seen != d.round })
	return config
}

// checkHealth records a failure for each pool without a usable target. It clears the failure of any other
// pool whose health check is the only evidence; surveyTargets decides for the rest.
func (d *diagnosis) checkHealth(now time.Time) {
	for ref, s := range d.pools {
		s.trackFailingPod(now, d.indexes[ref.Tenant].counts[s.checkedGroup()].failingPod)
		switch {
		case !d.indexes[ref.Tenant].hasUsableTarget(s.pool):
			f := failuref(clusterv1.ReasonNoHealthyTargets,
				"has no healthy target: every target fails the health check %s, for example %s (%s)",
				s.Check, s.example.Name, s.example.DisplayAddress())
			s.fail(now, f)
		case !s.hasUncheckedPort():
			s.pass()
		}
	}
}

// checkEjections records the targets that the HTTP data plane has stopped using because their requests
// failed.
func (m *Monitor) checkEjections(now time.Time) {
	reporter := m.options.HTTP.Ejections
	if reporter == nil {
		return
	}
	ejected := reporter.Ejections()
	for ref, s := range m.diagnosis.pools {
		s.trackEjections(now, ejected[ref])
	}
}

// checkInconclusive records the pools with an API server whose readiness is unknown, because it refuses its
// health check. Machines are exempt, because Cluster API reports their readiness.
func (m *Monitor) checkInconclusive() {
	if m.options.Inconclusive == nil {
		return
	}
	for _, s := range m.diagnosis.pools {
		if s.Check.Lenient {
			s.trackInconclusive(m.findInconclusive(s.pool))
		}
	}
}

// trackInconclusive sets the pool's warning from the second round in a row, because an API server also refuses
// requests for a moment while it starts.
func (s *poolState) trackInconclusive(found failure) {
	s.inconclusiveWarning = failure{}
	if s.wasInconclusive {
		s.inconclusiveWarning = found
	}
	s.wasInconclusive = found.reason != ""
}

func (m *Monitor) findInconclusive(p *pool) failure {
	for _, target := range p.group.Targets {
		if target.IsMachine || target.Draining {
			continue
		}
		if answer := m.options.Inconclusive(lb.Probe{Check: p.Check, Address: target.Address}); answer != nil {
			return failuref(clusterv1.ReasonHealthCheckInconclusive,
				"cannot tell whether the API server %s is ready (%v), and sends it traffic anyway; allow anonymous requests for /readyz",
				target.DisplayAddress(), answer)
		}
	}
	return failure{}
}

// problems turns the evidence of this round into at most one problem for each LoadBalancer and Route. proxy
// is the name with which the messages start.
func (d *diagnosis) problems(proxy string, slowed map[lb.TenantID]map[lb.Check]bool) Problems {
	out := Problems{}
	for id, x := range d.indexes {
		// The first problem of an object wins, so warnings come last.
		report := func(kind, name string, f failure) {
			object := lb.ObjectRef{Kind: kind, Namespace: string(id), Name: name}
			if f.reason != "" && out[object].Reason == "" {
				out[object] = lb.Problem{Object: object, Effect: lb.Degraded, Reason: f.reason, Message: "proxy " + proxy + " " + f.message}
			}
		}

		t := x.sources[id]
		for _, r := range t.Routes {
			report(lb.KindRoute, r.Name, d.routeFailure(id, r))
		}
		failures, closedPorts := d.frontendFailures(id, t.Frontends)
		for _, f := range t.Frontends {
			report(lb.KindLoadBalancer, f.ID.LoadBalancer, failures[f])
		}
		for _, f := range t.HTTPFrontends {
			report(lb.KindLoadBalancer, f.ID.LoadBalancer, limitFailure(d.httpLimited[id]))
		}
		for _, f := range t.Frontends {
			report(lb.KindLoadBalancer, f.ID.LoadBalancer, closedPorts[f])
		}
		for _, f := range slices.Concat(t.Frontends, t.HTTPFrontends) {
			report(lb.KindLoadBalancer, f.ID.LoadBalancer, d.frontendWarning(id, f))
		}
		addSlowedChecks(out, id, t, slowed[id])
	}
	return out
}

// addSlowedChecks warns the LoadBalancers whose health checks run less often than configured, because their
// tenant exceeds its quota of checks per second. It skips those that already have another problem.
func addSlowedChecks(problems Problems, id lb.TenantID, t *lb.Snapshot, slowed map[lb.Check]bool) {
	if len(slowed) == 0 {
		return
	}
	for _, f := range t.Frontends {
		object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(id), Name: f.ID.LoadBalancer}
		if problems[object].Reason == "" && slices.ContainsFunc(t.PoolsOf(f), func(p *lb.Pool) bool { return slowed[p.Check] }) {
			problems[object] = lb.Problem{
				Object:  object,
				Field:   "spec.selector",
				Effect:  lb.Degraded,
				Reason:  clusterv1.ReasonHealthChecksSlowed,
				Message: slowedMessage,
			}
		}
	}
}

// routeFailure returns the most important problem of a Route: a connection limit, then the first backend that
// has failed for failureGrace, then a warning. A failed backend is only a warning while another one works.
func (d *diagnosis) routeFailure(tenant lb.TenantID, r *lb.Route) failure {
	var found, limit, warning failure
	if d.routeShortages[lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(tenant), Name: r.Name}] {
		limit = failure{reason: clusterv1.ReasonConnectionLimitReached, message: bufferMessage}
	}

	var anyWorks bool
	for _, id := range slices.Sorted(maps.Keys(r.Backends)) {
		ref := dataplane.PoolRef{Tenant: tenant, Pool: id}
		found = cmp.Or(found, d.lastingFailure(ref))
		limit = cmp.Or(limit, d.connectorFailure(ref))
		warning = cmp.Or(warning, d.traffic.pools[ref].warning("its connections to a backend"), d.targetWarning(ref))
		anyWorks = anyWorks || (d.pools[ref] != nil && d.lastingFailure(ref).reason == "")
	}

	if found.reason != "" && anyWorks {
		found.reason = clusterv1.ReasonBackendFailing
	}
	return cmp.Or(limit, found, warning)
}

// frontendWarning returns a warning if many connections to a port or its targets fail, or if one of its
// targets needs attention.
func (d *diagnosis) frontendWarning(tenant lb.TenantID, f *lb.Frontend) failure {
	for _, socket := range f.Sockets() {
		if v := d.traffic.ports[socket]; v.failing && v.tenant == tenant {
			return v.warning(fmt.Sprintf("the connections to port %d", f.ID.Port))
		}
	}
	for _, s := range f.Shares() {
		if v := d.traffic.pools[dataplane.PoolRef{Tenant: tenant, Pool: s.Backend.Pool}]; v.failing {
			return v.warning(fmt.Sprintf("its connections to the targets of port %d", f.ID.Port))
		}
	}
	for _, s := range f.Shares() {
		if warning := d.targetWarning(dataplane.PoolRef{Tenant: tenant, Pool: s.Backend.Pool}); warning.reason != "" {
			return warning
		}
	}
	return failure{}
}

func (d *diagnosis) targetWarning(ref dataplane.PoolRef) failure {
	if s := d.pools[ref]; s != nil {
		return cmp.Or(s.podWarning, s.ejectionWarning(), s.inconclusiveWarning)
	}
	return failure{}
}

// frontendFailures returns the failures of a tenant's ports. Targets need not listen on every port of their
// Service, such as one for debugging or passive FTP. So if another port of the same LoadBalancer and address
// works, an unreachable port gets a warning instead.
func (d *diagnosis) frontendFailures(tenant lb.TenantID, frontends []*lb.Frontend) (failures, warnings map[*lb.Frontend]failure) {
	type endpoint struct {
		loadBalancer string
		address      netip.Addr
	}
	failures, warnings = map[*lb.Frontend]failure{}, map[*lb.Frontend]failure{}
	hasOpenPort := map[endpoint]bool{}
	for _, f := range frontends {
		if found := d.frontendFailure(tenant, f); found.reason != "" {
			failures[f] = found
		} else if s := d.pools[dataplane.PoolRef{Tenant: tenant, Pool: f.Pool}]; s != nil && s.isKnownToListen() {
			hasOpenPort[endpoint{f.ID.LoadBalancer, f.ID.Address}] = true
		}
	}

	for f, found := range failures {
		isClosed := found.reason == clusterv1.ReasonNoHealthyTargets || found.reason == clusterv1.ReasonTargetsUnreachable
		if isClosed && hasOpenPort[endpoint{f.ID.LoadBalancer, f.ID.Address}] {
			warnings[f] = failuref(clusterv1.ReasonBackendFailing, "cannot connect to the targets of port %d, although other ports work", f.ID.Port)
			delete(failures, f)
		}
	}
	return failures, warnings
}

// isKnownToListen reports whether a health check or test connection covers the pool's port, and has not failed.
func (s *poolState) isKnownToListen() bool {
	isTested := s.hasUncheckedPort() || s.acceptsTCP && s.isChecked() && s.Check.Port == s.Port
	return isTested && s.failure.reason == ""
}

// frontendFailure returns why a port loses traffic. A port with weighted backends fails if all of them do, or
// if any of their targets has no return path.
func (d *diagnosis) frontendFailure(tenant lb.TenantID, f *lb.Frontend) failure {
	var anyWorks bool
	var last, ofTarget failure
	for _, s := range f.Shares() {
		if s.Weight == 0 {
			continue
		}
		ref := dataplane.PoolRef{Tenant: tenant, Pool: s.Backend.Pool}
		returnPath := d.returnPathFailure(ref, f)
		last = cmp.Or(kernelFailure(d.faults[ref], f), d.connectorFailure(ref), d.lastingFailure(ref), returnPath,
			d.shortageFailure(f), limitFailure(d.layer4Limited[tenant]), d.blockedFailure(ref, f))
		anyWorks = anyWorks || last.reason == ""
		ofTarget = cmp.Or(ofTarget, returnPath)
	}

	if anyWorks {
		return ofTarget
	}
	return last
}

// kernelFailure converts a forwarding fault of the data plane to a failure, if it affects the frontend's kind
// of forwarding.
func kernelFailure(fault dataplane.PathFault, f *lb.Frontend) failure {
	switch {
	case !fault.Affects(f.Forwarding):
	case fault == dataplane.ForwardDropped:
		return failure{reason: clusterv1.ReasonForwardingBlocked, message: fault.Description()}
	case fault == dataplane.ForwardingDisabled:
		return failure{reason: clusterv1.ReasonForwardingDisabled, message: fault.Description()}
	case fault == dataplane.SourcePortsExhausted:
		return failure{reason: clusterv1.ReasonSourcePortsExhausted, message: fault.Description()}
	}
	return failure{}
}

// lastingFailure returns a pool's failure once it has lasted for failureGrace.
func (d *diagnosis) lastingFailure(ref dataplane.PoolRef) failure {
	if s := d.pools[ref]; s != nil && s.last.Sub(s.first) >= failureGrace {
		return s.failure
	}
	return failure{}
}

// returnPathFailure detects targets whose replies do not reach the clients. Either the data plane has named
// such targets, or they must route their replies through the proxy and fail the path test although they are
// healthy.
func (d *diagnosis) returnPathFailure(ref dataplane.PoolRef, f *lb.Frontend) failure {
	if message := d.targetFailures[ref]; message != "" {
		return failure{reason: clusterv1.ReasonNoReturnPath, message: message}
	}

	s := d.pools[ref]
	if s == nil || !d.lostPorts[f.ID.Socket()] || !s.needsReturnRoute(f) {
		return failure{}
	}
	if !s.isChecked() || s.ignoresProxies || s.failure.reason != "" {
		return failure{} // Nothing shows that the targets would have answered the test.
	}
	return failuref(clusterv1.ReasonNoReturnPath, "forwards connections to the targets but receives no replies")
}

// blockedFailure detects a filter that admits health checks but not forwarded connections, as a NetworkPolicy
// does on the proxy's own Node. The evidence is a port with healthy targets that fails the path test through
// both proxies. Targets that see the clients' addresses are exempt, because they may reject only the proxies.
func (d *diagnosis) blockedFailure(ref dataplane.PoolRef, f *lb.Frontend) failure {
	s := d.pools[ref]
	if s == nil || !d.unansweredPorts[f.ID.Socket()] || s.PreserveSourceIP || f.Forwarding == lb.ForwardDirect {
		return failure{}
	}
	if !s.isChecked() || s.failure.reason != "" {
		return failure{}
	}
	return failuref(clusterv1.ReasonConnectionsBlocked,
		"and a peer cannot connect through port %d, although a target passes its health check", f.ID.Port)
}

func (d *diagnosis) shortageFailure(f *lb.Frontend) failure {
	if !d.shortages[lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.ID.Tenant), Name: f.ID.LoadBalancer}] {
		return failure{}
	}
	return failure{reason: clusterv1.ReasonConnectionLimitReached, message: shortageMessage}
}

func limitFailure(lastRefusal time.Time) failure {
	if lastRefusal.IsZero() {
		return failure{}
	}
	return failure{reason: clusterv1.ReasonConnectionLimitReached, message: limitMessage}
}

// refusals tracks the tenants whose connections a data plane refuses.
type refusals struct {
	// usage is the data plane's usage at the last read. limited holds the time at which each tenant
	// recently had connections refused.
	usage   map[lb.TenantID]dataplane.Usage
	limited map[lb.TenantID]time.Time
}

// update records the tenants for which a data plane has refused connections at their shared connection limit
// since the last read, and remembers them for limitHold. Their load balancers report the limit, and a failed
// layer 4 path test does not count as a fault of this proxy.
func (r *refusals) update(usage map[lb.TenantID]dataplane.Usage, now time.Time) {
	limited := map[lb.TenantID]time.Time{}
	for id, u := range usage {
		if last := r.usage[id]; u.Rejected-u.Selective > last.Rejected-last.Selective {
			limited[id] = now
		} else if at, ok := r.limited[id]; ok && now.Sub(at) < limitHold {
			limited[id] = at
		}
	}
	r.usage, r.limited = usage, limited
}

// readRefusals notes the tenants for which a data plane has recently refused connections at the tenant's
// connection limit. Their load balancers then report the limit, and the refusals are not taken for a fault of
// this proxy. It reads the data planes without holding m.mu.
func (m *Monitor) readRefusals() {
	m.refusalsMu.Lock()
	defer m.refusalsMu.Unlock()
	layer4 := m.options.Layer4.usage()
	http := m.options.HTTP.usage()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.layer4Refusals.update(layer4, time.Now())
	m.httpRefusals.update(http, time.Now())
}

// checkReturnPaths records the targets whose replies do not reach the clients, according to the layer 4 data
// plane. Their load balancers then report NoReturnPath. A target counts only if it is named in two rounds of
// Diagnose in a row.
func (m *Monitor) checkReturnPaths() {
	d := &m.diagnosis
	if m.options.Layer4.Targets == nil {
		return
	}
	observed, err := m.options.Layer4.Targets.TargetFaults()
	if err != nil {
		m.options.Logger.Debug("failed to check the data plane for targets that lose connections", "err", err)
		return
	}

	d.targetFailures = map[dataplane.PoolRef]string{}
	for ref, faults := range observed {
		p := d.pools[ref]
		if p == nil {
			continue
		}
		if message := describeTargetFaults(p.group, repeatedCauses(d.observedTargets[ref], faults)); message != "" {
			d.targetFailures[ref] = message
		}
	}
	d.observedTargets = observed
}

// repeatedCauses returns the current cause for each target that the data plane has reported as faulty twice
// in a row, so that a momentary fault does not reach a load balancer's conditions.
func repeatedCauses(previous, current []dataplane.TargetFault) map[netip.Addr]string {
	wasFaulty := map[netip.Addr]bool{}
	for _, f := range previous {
		wasFaulty[f.Address] = true
	}

	causes := map[netip.Addr]string{}
	for _, f := range current {
		if wasFaulty[f.Address] {
			causes[f.Address] = f.Cause
		}
	}
	return causes
}

// describeTargetFaults returns a phrase that follows the name of the proxy, or "" if no serving target of g
// has a cause.
func describeTargetFaults(g *lb.Group, causes map[netip.Addr]string) string {
	var serving int
	var faulty []string
	for _, m := range g.Targets {
		if m.Draining {
			continue
		}
		serving++
		if cause, ok := causes[m.Address]; ok {
			faulty = append(faulty, fmt.Sprintf("%s (%s) %s", m.Name, m.Address, cause))
		}
	}
	if len(faulty) == 0 {
		return ""
	}

	return fmt.Sprintf("cannot serve clients through %d of %d targets: %s", len(faulty), serving, slices.Min(faulty))
}
