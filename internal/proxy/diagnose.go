package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/health"
	"fairlead.dev/fairlead/internal/lb"
)

const (
	diagnoseInterval = 5 * time.Second
	// failureGrace is how long targets must fail before that is reported. It covers the time that
	// kube-proxy and Pods normally need after a Service is created or rolled out.
	failureGrace = 20 * time.Second
	// connectRounds is the time between test connections to a working target pool, as a multiple of
	// diagnoseInterval.
	connectRounds  = 2
	connectTimeout = 2 * time.Second
	// connectsPerRound limits the test connections per diagnoseInterval. The limit applies separately
	// to working and failing target pools, so that one tenant's failures do not delay the detection
	// of another's.
	connectsPerRound = 100
	// namedTargets limits the faulty targets that one message names.
	namedTargets = 3
	// limitHold is how long a tenant is reported as limited after its last refused connection.
	limitHold    = time.Minute
	limitMessage = "refuses new connections because this cluster's load balancers have reached their shared connection limit"
)

// diagnoser finds LoadBalancers that the data plane has applied but that cannot carry traffic. Its
// results never change which target gets a connection.
type diagnoser struct {
	o     Options
	round int
	// config is the configuration that the pools map was last built from.
	config *lb.Config
	pools  map[dataplane.PoolRef]*poolDiagnosis
	// working is the queue of pools for test connections. classified is the configuration that it
	// was built from, or nil if a pool has failed in this round.
	working    []*poolDiagnosis
	classified *lb.Config
	// observed holds the forwarding problems that the data plane reported in the last round. faults
	// holds those that it reported twice in a row.
	observed, faults map[dataplane.PoolRef]dataplane.PathFault
	// observedTargets holds the faulty targets that the data plane reported in the last round.
	// targetFailures describes those that it reported twice in a row.
	observedTargets map[dataplane.PoolRef][]dataplane.TargetFault
	targetFailures  map[dataplane.PoolRef]string
	// Each data plane enforces the tenants' limits by itself.
	layer4Refusals, httpRefusals refusals
}

// refusals tracks the tenants whose connections a data plane refuses.
type refusals struct {
	// usage is the data plane's usage in the last round. limited holds the time at which each tenant
	// recently had connections refused.
	usage   map[lb.TenantID]dataplane.Usage
	limited map[lb.TenantID]time.Time
}

// poolDiagnosis is what the diagnoser remembers about one target pool between its periodic runs,
// called rounds.
type poolDiagnosis struct {
	pool  *lb.Pool
	group *lb.Group
	// frontend is one of the load balancer ports that forward to this target pool. Ports that
	// allow test connections are preferred.
	frontend *lb.Frontend
	// seen and due are values of diagnoser.round. seen is when the target pool was last found in a
	// changed tenant, and due is when to open the next test connection.
	seen, due int
	// added is the round in which the target pool was first found.
	added int
	// suspect is the target whose last test connection failed. It is tested again until it recovers
	// or is removed.
	suspect netip.Addr
	// reason and message describe the current failure, if any. first and last are the earliest and
	// latest times at which the failure was seen.
	reason, message string
	first, last     time.Time
}

func (p *poolDiagnosis) fail(now time.Time, reason, message string) {
	if p.reason == "" {
		p.first = now
	}
	p.reason, p.message, p.last = reason, message, now
}

func (l *loop) diagnose(ctx context.Context) {
	d := diagnoser{o: l.o, pools: map[dataplane.PoolRef]*poolDiagnosis{}}
	tick := time.NewTicker(diagnoseInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var config *lb.Config
		if !l.do(ctx, func() { config = l.applied }) {
			return
		}
		if config == nil {
			continue
		}
		failures := d.run(config, time.Now())
		failures = addSlowedChecks(failures, config, l.o.Checker.Slowed())
		if l.o.Announcer != nil {
			l.o.Announcer.Suspect(d.unreachablePools())
		}
		l.do(ctx, func() {
			l.diagnosed = failures
			l.reportFailures(false)
		})
	}
}

// run checks the LoadBalancers once and returns one problem for each that cannot carry traffic.
func (d *diagnoser) run(config *lb.Config, now time.Time) map[lb.ObjectRef]lb.Problem {
	d.track(config)
	d.checkTargets(config.Health, now)
	d.checkPaths()
	d.checkReturnPaths()
	d.layer4Refusals.update(dataplane.LimitersOf(d.o.Dataplane), now)
	d.httpRefusals.update(dataplane.LimitersOf(d.o.HTTP), now)
	if !d.mayHaveFailure() {
		return nil
	}
	out := map[lb.ObjectRef]lb.Problem{}
	report := func(f *lb.Frontend, reason, message string) {
		object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.ID.Tenant), Name: f.ID.LoadBalancer}
		out[object] = lb.Problem{Object: object, Effect: lb.Degraded, Reason: reason, Message: "proxy " + d.o.Name + " " + message}
	}
	for id, t := range config.Tenants {
		if !d.httpRefusals.limited[id].IsZero() {
			for _, f := range t.HTTPFrontends {
				report(f, clusterv1.ReasonConnectionLimitReached, limitMessage)
			}
		}
		for _, f := range slices.Backward(t.Frontends) {
			if reason, message := d.frontendFailure(id, f); reason != "" {
				report(f, reason, message)
			}
		}
	}
	return out
}

// frontendFailure returns why a port loses traffic, or empty strings. A port with weighted backends fails
// if all of them do, or if any of their targets has no return path.
func (d *diagnoser) frontendFailure(tenant lb.TenantID, f *lb.Frontend) (reason, message string) {
	var anyWorks bool
	var targetFailure string
	for _, s := range f.Shares() {
		if s.Weight == 0 {
			continue
		}
		ref := dataplane.PoolRef{Tenant: tenant, Pool: s.Backend.Pool}
		reason, message = d.failure(ref, f.Forwarding)
		anyWorks = anyWorks || reason == ""
		targetFailure = cmp.Or(targetFailure, d.targetFailures[ref])
	}

	switch {
	case !anyWorks:
		return reason, message
	case targetFailure != "":
		return clusterv1.ReasonNoReturnPath, targetFailure
	}
	return "", ""
}

// unreachablePools returns the pools whose last test connection failed. It omits new pools, because kube-proxy
// may be about to open their node port. A peer that tests it a moment later would then take the address.
func (d *diagnoser) unreachablePools() []dataplane.PoolRef {
	var pools []dataplane.PoolRef
	for ref, p := range d.pools {
		if p.reason == clusterv1.ReasonTargetsUnreachable && p.added < d.round {
			pools = append(pools, ref)
		}
	}
	return pools
}

// failure returns why a pool cannot carry traffic, or empty strings.
func (d *diagnoser) failure(ref dataplane.PoolRef, forwarding lb.Forwarding) (reason, message string) {
	fault := d.faults[ref]
	if !fault.Affects(forwarding) {
		fault = ""
	}

	switch p := d.pools[ref]; {
	case fault == dataplane.ForwardDropped:
		return clusterv1.ReasonForwardingBlocked, fault.Description()
	case fault == dataplane.ForwardingDisabled:
		return clusterv1.ReasonForwardingDisabled, fault.Description()
	case fault == dataplane.SourcePortsExhausted:
		return clusterv1.ReasonSourcePortsExhausted, fault.Description()
	case p != nil && p.reason != "" && p.last.Sub(p.first) >= failureGrace:
		return p.reason, p.message
	case d.targetFailures[ref] != "":
		return clusterv1.ReasonNoReturnPath, d.targetFailures[ref]
	case fault == dataplane.NoReplies:
		return clusterv1.ReasonNoReturnPath, fault.Description()
	case !d.layer4Refusals.limited[ref.Tenant].IsZero():
		return clusterv1.ReasonConnectionLimitReached, limitMessage
	}
	return "", ""
}

// addSlowedChecks adds a problem for each LoadBalancer that uses a slowed health check and has no
// other problem. problems may be nil.
func addSlowedChecks(problems map[lb.ObjectRef]lb.Problem, config *lb.Config, slowed map[lb.TenantID]map[lb.Check]bool) map[lb.ObjectRef]lb.Problem {
	out := map[lb.ObjectRef]lb.Problem{}
	for id, checks := range slowed {
		t := config.Tenants[id]
		if t == nil {
			continue
		}
		for _, f := range t.Frontends {
			if slices.ContainsFunc(t.PoolsOf(f), func(p *lb.Pool) bool { return checks[p.Check] }) {
				object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(id), Name: f.ID.LoadBalancer}
				out[object] = lb.Problem{Object: object, Field: "spec.selector", Effect: lb.Degraded, Reason: clusterv1.ReasonHealthChecksSlowed,
					Message: "failures take longer to detect because your load balancers together exceed their quota of health checks per second; ask the hub administrator to raise it"}
			}
		}
	}
	maps.Copy(out, problems)
	return out
}

// mayHaveFailure returns false if every LoadBalancer is known to work.
func (d *diagnoser) mayHaveFailure() bool {
	if d.classified == nil {
		return true
	}
	return len(d.faults)+len(d.targetFailures)+len(d.layer4Refusals.limited)+len(d.httpRefusals.limited) > 0
}

// track starts a new round of diagnosis and updates d.pools to match the target pools in config. It
// visits only the tenants that have changed.
func (d *diagnoser) track(config *lb.Config) {
	d.round++
	var previous map[lb.TenantID]*lb.Snapshot
	if d.config != nil {
		previous = d.config.Tenants
	}
	d.config = config

	for id, t := range config.Tenants {
		if previous[id] != t {
			d.trackPools(id, t)
		}
	}
	for id, t := range previous {
		if config.Tenants[id] != t {
			d.forgetUnusedPools(id, t)
		}
	}
}

// trackPools adds or updates the pools that a tenant's frontends use.
func (d *diagnoser) trackPools(id lb.TenantID, t *lb.Snapshot) {
	for _, f := range t.Frontends {
		for _, s := range f.Shares() {
			pool := t.Pools[s.Backend.Pool]
			if pool == nil || t.Groups[pool.Group] == nil {
				continue
			}
			ref := dataplane.PoolRef{Tenant: id, Pool: s.Backend.Pool}
			p := d.pools[ref]
			if p == nil {
				p = &poolDiagnosis{added: d.round, due: d.round}
				d.pools[ref] = p
			}
			if p.seen != d.round || allowsTestConnections(f) {
				p.pool, p.group, p.frontend, p.seen = pool, t.Groups[pool.Group], f, d.round
			}
		}
	}
}

// forgetUnusedPools removes the pools of a tenant's previous snapshot that this round has not found.
func (d *diagnoser) forgetUnusedPools(id lb.TenantID, previous *lb.Snapshot) {
	for name := range previous.Pools {
		ref := dataplane.PoolRef{Tenant: id, Pool: name}
		if p := d.pools[ref]; p != nil && p.seen != d.round {
			delete(d.pools, ref)
		}
	}
}

// allowsTestConnections reports whether the targets of f accept TCP connections on their pool's port. With
// direct forwarding, they may have no node port.
func allowsTestConnections(f *lb.Frontend) bool {
	return f.ID.Protocol == lb.TCP && f.Forwarding != lb.ForwardDirect
}

// update records the tenants whose connections were refused since the last round.
func (r *refusals) update(limiter dataplane.Limiter, now time.Time) {
	usage, limited := limiter.Usage(), map[lb.TenantID]time.Time{}
	for id, u := range usage {
		if u.Rejected > r.usage[id].Rejected {
			limited[id] = now
		} else if at, ok := r.limited[id]; ok && now.Sub(at) < limitHold {
			limited[id] = at
		}
	}
	r.usage, r.limited = usage, limited
}

// checkPaths records the forwarding problems that the data plane reports twice in a row. A single
// report may be just a TCP handshake in progress.
func (d *diagnoser) checkPaths() {
	monitor, ok := d.o.Dataplane.(dataplane.PathMonitor)
	if !ok {
		return
	}
	observed, err := monitor.PathFaults()
	if err != nil { // This can happen when the firewall rules change during the read.
		d.o.Logger.Debug("failed to check the data plane for dropped or unanswered connections", "err", err)
		return
	}
	maps.DeleteFunc(d.observed, func(ref dataplane.PoolRef, fault dataplane.PathFault) bool { return observed[ref] != fault })
	d.faults, d.observed = d.observed, observed
}

// checkReturnPaths records the faulty targets that the data plane reports twice in a row.
func (d *diagnoser) checkReturnPaths() {
	monitor, ok := d.o.Dataplane.(dataplane.TargetMonitor)
	if !ok {
		return
	}
	observed, err := monitor.TargetFaults()
	if err != nil {
		d.o.Logger.Debug("failed to check the data plane for targets that lose connections", "err", err)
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

// repeatedCauses returns the current cause for each address that is in both lists.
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

	slices.Sort(faulty)
	named := strings.Join(faulty[:min(len(faulty), namedTargets)], "; ")
	if len(faulty) > namedTargets {
		named += fmt.Sprintf("; and %d more", len(faulty)-namedTargets)
	}
	return fmt.Sprintf("cannot serve clients through %d of %d targets: %s", len(faulty), serving, named)
}

// checkTargets flags pools without a healthy target, and opens test connections to the least
// recently tested pools.
func (d *diagnoser) checkTargets(statuses lb.Health, now time.Time) {
	// While nothing changes or fails, the queue of the last round is still valid.
	var failing []*poolDiagnosis
	if d.classified != d.config {
		d.working, failing = d.classify(statuses, now)
	}

	var tested []*poolDiagnosis
	for len(d.working) > 0 && d.working[0].due <= d.round && len(tested) < connectsPerRound {
		tested = append(tested, d.working[0])
		d.working = d.working[1:]
	}
	d.working = append(d.working, tested...)
	tested = append(tested, failing[:min(len(failing), connectsPerRound)]...)

	var wg sync.WaitGroup
	for _, p := range tested {
		p.due = d.round + connectRounds
		wg.Go(func() { d.connect(p, statuses, now) })
	}
	wg.Wait()

	if slices.ContainsFunc(tested, func(p *poolDiagnosis) bool { return p.reason != "" }) {
		d.classified = nil
	}
}

// classify flags pools without a healthy target. It returns the pools that need test connections,
// the least recently tested first.
func (d *diagnoser) classify(statuses lb.Health, now time.Time) (working, failing []*poolDiagnosis) {
	d.classified = d.config
	for _, p := range d.pools {
		check := p.pool.Check
		serving := func(m lb.Target) bool { return !m.Draining }
		healthy := func(m lb.Target) bool { return serving(m) && statuses.Status(check, m.Address) != lb.Unhealthy }
		switch first := slices.IndexFunc(p.group.Targets, serving); {
		case first < 0: // The pool has no targets, which the manager already reports.
			p.reason = ""
		case !slices.ContainsFunc(p.group.Targets, healthy):
			m := p.group.Targets[first]
			p.fail(now, clusterv1.ReasonNoHealthyTargets, fmt.Sprintf("has no healthy target: every target fails the health check %s, for example %s (%s)", check, m.Name, m.Address))
		case !allowsTestConnections(p.frontend), check.Kind == lb.CheckNone, check.Port == p.pool.Port:
			p.reason = "" // Skip the test connection: the port allows none, checks are off, or the health check already uses this port.
		case p.reason != "":
			failing = append(failing, p)
		default:
			working = append(working, p)
		}
		if p.reason != "" {
			d.classified = nil
		}
	}

	byDue := func(a, b *poolDiagnosis) int { return a.due - b.due }
	slices.SortFunc(working, byDue)
	slices.SortFunc(failing, byDue)
	return working, failing
}

// connect opens a test connection to the target that failed last time, or else to a random one.
func (d *diagnoser) connect(p *poolDiagnosis, statuses lb.Health, now time.Time) {
	targets := lb.Eligible(p.group, p.pool, statuses)
	if len(targets) == 0 {
		return
	}
	i := slices.IndexFunc(targets, func(m lb.Target) bool { return m.Address == p.suspect })
	if i < 0 {
		i = rand.N(len(targets))
	}
	m := targets[i]
	check := lb.Check{Kind: lb.CheckTCP, Port: p.pool.Port, Timeout: connectTimeout, ProxyProtocol: p.frontend.ProxyProtocol}
	err := d.o.Probe(lb.Probe{Check: check, Address: m.Address})
	switch {
	case health.IsLocalError(err):
	// With source IP preservation, a target's firewall may allow clients but drop the proxy's own IP,
	// so only a refused connection counts as a failure.
	case err == nil, p.pool.PreserveSourceIP && !errors.Is(err, syscall.ECONNREFUSED):
		p.reason, p.suspect = "", netip.Addr{}
	case p.reason == clusterv1.ReasonTargetsUnreachable && p.suspect == m.Address:
		p.last = now // Keep the first message, so that varying error texts do not cause API writes.
	default:
		p.suspect = m.Address
		p.fail(now, clusterv1.ReasonTargetsUnreachable, fmt.Sprintf("cannot connect to %s at %s (%v), although that target passes its health check",
			m.Name, netip.AddrPortFrom(m.Address, check.Port), err))
	}
}
