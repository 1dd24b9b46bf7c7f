package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxListedTargets is the maximum number of healthy targets that are listed by name.
const maxListedTargets = 5

// canEvaluateTargets reports whether the user can read all resources that snapshotOf and
// evaluateTargets need.
func (o *Objects) canEvaluateTargets() bool {
	return !o.AnyForbidden("loadbalancerclasses", "addresses", "tenants", "proxies", "leases", "proxyreports")
}

// targetsStage reports which targets of l receive connections.
func targetsStage(o *Objects, l *clusterv1.LoadBalancer) Stage {
	r := Stage{Name: "targets", State: Skipped}
	switch o.backendOf(l).Health {
	case translate.HealthFromReadiness:
		return readinessStage(o, l)
	case translate.HealthFromAnnotations:
		r.Message = "target health is reported by the external controller that manages this load balancer"
		return r
	case translate.HealthFromResource:
		r.Message = "for target health, see status.targets of " + o.describeBackend(l).Owner
		return r
	}
	if !o.canEvaluateTargets() {
		return groupStatusStage(o, l)
	}
	s := snapshotOf(o, l)
	if s == nil || len(s.Frontends) == 0 {
		return r
	}
	// s.Problems covers the whole namespace, so drop those of TargetGroups that l does not select.
	unrelated := map[string]bool{}
	for _, g := range o.TargetGroups {
		if g.Namespace == l.Namespace {
			unrelated[g.Name] = !translate.Selects(l, g)
		}
	}
	problems := slices.DeleteFunc(slices.Clone(s.Problems), func(p lb.Problem) bool {
		return p.Object.Kind == lb.KindTargetGroup && unrelated[p.Object.Name]
	})
	if len(snapshotTargets(s))+len(s.Unresolved) == 0 {
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoTargets, translate.NoTargets(l)
		for _, p := range problems {
			if p.Object.Kind == lb.KindTargetGroup {
				r.Message = "every target was rejected, so connections are refused"
				r.Reason = p.Reason
				r.Evidence = append(r.Evidence, Evidence{State: Broken, Text: problemText(p)})
			}
		}
		return r
	}
	evaluated := evaluateTargets(o, l, s)
	usable := 0
	for _, m := range evaluated {
		if m.state == OK {
			usable++
		}
	}
	r.State, r.Message = OK, fmt.Sprintf("%d of %d targets receive connections; health check: %s", usable, len(evaluated), strings.Join(healthCheckNames(s), ", "))
	backends := splitEvidence(s)
	if len(backends) > 0 { // Weights and priorities decide which of the targets receive connections.
		r.Message = fmt.Sprintf("%d of %d targets are available; health check: %s", usable, len(evaluated), strings.Join(healthCheckNames(s), ", "))
	}
	excuseNodesWithoutPods(l, evaluated)
	switch {
	case usable == 0 && anyDraining(evaluated):
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets are unhealthy or draining"
	case usable == 0 && failsOpen(s):
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check, but still receive connections because of failOpen"
	case usable == 0:
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check"
	case slices.ContainsFunc(evaluated, func(m evaluatedTarget) bool { return m.state != OK && m.state != Skipped }):
		r.State = Warning
		if slices.ContainsFunc(evaluated, func(m evaluatedTarget) bool { return m.state == Broken }) {
			r.Reason = v1alpha1.ReasonTargetsUnhealthy
		}
	}
	r.Evidence = slices.Concat(backends, targetEvidence(evaluated), tcpFallbackEvidence(o, l))
	for _, p := range problems {
		if p.Object.Kind == lb.KindTargetGroup && p.Effect == lb.Rejected {
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: problemText(p)})
		}
	}
	return r
}

// splitEvidence describes each weighted backend of each frontend.
func splitEvidence(s *lb.Snapshot) (out []Evidence) {
	for _, f := range s.Frontends {
		for i, share := range f.Split {
			pool := s.Pools[share.Backend.Pool]
			e := Evidence{State: OK, Text: fmt.Sprintf("%s, backend %d: weight %d", f.ID.Socket(), i+1, share.Weight)}
			if share.Priority > 0 {
				e.Text += fmt.Sprintf(", priority %d", share.Priority)
			}
			targets := len(s.Groups[pool.Group].Targets)
			if e.Text += fmt.Sprintf(", port %d on %s", pool.Port, count(targets, "target")); targets == 0 && share.Weight > 0 {
				e.State = Warning
			}
			out = append(out, e)
		}
	}
	return out
}

// excuseNodesWithoutPods marks the Nodes that fail a Service's own health check as Skipped, provided
// that another target works.
func excuseNodesWithoutPods(l *clusterv1.LoadBalancer, targets []evaluatedTarget) {
	if !translate.ForService(l) || l.Spec.HealthCheck == nil || !slices.ContainsFunc(targets, func(m evaluatedTarget) bool { return m.state == OK }) {
		return
	}
	for i := range targets {
		if m := &targets[i]; m.onlyUnhealthy {
			m.state, m.text = Skipped, "gets no connections, which is normal with externalTrafficPolicy: Local if it has no ready Pod of this Service"
		}
	}
}

// groupStatusStage reports target health from TargetGroup status. It is the fallback for users with
// limited permissions.
func groupStatusStage(o *Objects, l *clusterv1.LoadBalancer) Stage {
	r := Stage{Name: "targets", State: OK}
	if _, err := translate.Selector(l); err != nil {
		return Stage{Name: "targets", State: Skipped, Message: err.Error()}
	}
	active, all, unknown := 0, 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		all += len(g.Spec.Targets)
		active += len(g.Spec.Targets) - len(g.Status.Targets)
		for _, t := range g.Status.Targets {
			if mayBeHealthy(g, &t) {
				unknown++
			}
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: strings.TrimSpace(fmt.Sprintf("%s %s: %s", t.Name, t.State, t.Message)), Since: t.Since})
		}
	}
	r.Message = fmt.Sprintf("%d of %d targets are active according to TargetGroup status", active, all)
	r.Evidence = append(r.Evidence, tcpFallbackEvidence(o, l)...)
	switch {
	case all == 0:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoTargets, translate.NoTargets(l)
	case active == 0 && unknown == 0:
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
	case active == 0:
		r.State, r.Message = Warning, fmt.Sprintf("%d of %d targets fail a health check on at least one node port; those ports may belong to other Services, but you lack permission to read per-Service results", unknown, all)
	case active < all:
		r.State = Warning
	}
	return r
}

// mayBeHealthy reports whether an unhealthy target could still work for some LoadBalancers. When
// each node port is checked separately, one failing port marks the whole target as unhealthy.
func mayBeHealthy(g *v1alpha1.TargetGroup, m *v1alpha1.TargetStatus) bool {
	return g.TCPFallbackReason() != "" && m.State == stateUnhealthy
}

// tcpFallbackEvidence explains why the proxies health check the Nodes of l over TCP instead of
// through kube-proxy's health endpoint. It returns nil if l does not use this fallback.
func tcpFallbackEvidence(o *Objects, l *clusterv1.LoadBalancer) []Evidence {
	if l.Spec.HealthCheck != nil {
		return nil
	}
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		if by := g.TCPFallbackReason(); by != "" {
			return []Evidence{{State: OK, Text: v1alpha1.ReasonTCPHealthCheckFallback + ": " + by}}
		}
	}
	return nil
}

func problemText(p lb.Problem) string {
	return fmt.Sprintf("%s %s, %s: %s: %s", p.Object.Kind, p.Object.Name, cmp.Or(p.Field, "spec"), p.Reason, p.Message)
}

// snapshotOf returns the configuration that a proxy would build for l alone, or nil if the class
// does not use proxies.
func snapshotOf(o *Objects, l *clusterv1.LoadBalancer) *lb.Snapshot {
	_, class := o.classOf(l)
	if class == nil || class.Spec.Proxy == nil {
		return nil
	}
	own := l
	if own.Spec.ClassName == "" {
		own = l.DeepCopy()
		own.Spec.ClassName = class.Name
	}
	objects := translate.Objects{LoadBalancers: []*clusterv1.LoadBalancer{own}, Classes: o.Classes, Addresses: o.Addresses, Tenants: o.Tenants}
	for _, g := range o.TargetGroups {
		if g.Namespace == l.Namespace {
			objects.TargetGroups = append(objects.TargetGroups, g)
		}
	}
	config := translate.Build(objects, translate.Options{ProxyPool: class.Spec.Proxy.Pool, AllowTargets: translate.AllTargets(), Addresses: o.hostAddresses(class.Spec.Proxy.Pool)})
	return config.Tenants[lb.TenantID(l.Namespace)]
}

func snapshotTargets(s *lb.Snapshot) []lb.Target {
	var out []lb.Target
	seen := map[lb.GroupID]bool{}
	for _, f := range s.Frontends {
		for _, p := range s.PoolsOf(f) {
			if g := s.Groups[p.Group]; g != nil && !seen[p.Group] {
				seen[p.Group] = true
				out = append(out, g.Targets...)
			}
		}
	}
	return out
}

func healthCheckNames(s *lb.Snapshot) []string {
	var out []string
	for _, f := range s.Frontends {
		for _, p := range s.PoolsOf(f) {
			if !slices.Contains(out, p.Check.String()) {
				out = append(out, p.Check.String())
			}
		}
	}
	return out
}

func failsOpen(s *lb.Snapshot) bool {
	for _, p := range s.Pools {
		if !p.FailOpen {
			return false
		}
	}
	return true
}

type evaluatedTarget struct {
	id       targetID
	name     string
	address  string
	state    State
	text     string
	since    *metav1.Time
	draining bool
	// onlyUnhealthy is true if a failed health check is the target's only known problem.
	onlyUnhealthy bool
	// failsOn names the proxies that report the target as unhealthy or not allowed.
	failsOn []string
}

func anyDraining(ms []evaluatedTarget) bool {
	return slices.ContainsFunc(ms, func(m evaluatedTarget) bool { return m.draining })
}

// evaluateTargets returns the state of each target in s, based on the live proxies' results for the
// health checks of l.
func evaluateTargets(o *Objects, l *clusterv1.LoadBalancer, s *lb.Snapshot) []evaluatedTarget {
	_, class := o.classOf(l)
	proxies := proxyViews(o, class.Spec.Proxy.Pool)
	checkNames := healthCheckNames(s)
	notReady := map[string]bool{}
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		for _, t := range g.Spec.Targets {
			notReady[t.UID] = isAgentNodeGroup(g) && t.Ready != nil && !*t.Ready
		}
	}
	var out []evaluatedTarget
	for _, m := range snapshotTargets(s) {
		j := evaluatedTarget{id: targetID{l.Namespace, m.GroupUID, m.UID}, name: m.Name, address: m.Address.String(), state: OK, text: "active", since: inactiveSince(o, l.Namespace, &m)}
		if m.Draining {
			j.state, j.text, j.draining = Waiting, "draining", true
		}
		var details []string
		for _, v := range proxies {
			report := v.Reports[l.Namespace]
			if !v.Live || v.OutOfService || report == nil {
				continue
			}
			for _, e := range report.Targets {
				if e.GroupUID != m.GroupUID || e.TargetUID != m.UID || e.Address != m.Address.String() && e.Check != lb.PolicyCheck {
					continue
				}
				switch {
				case m.Draining && e.State == v1alpha1.ReportedDraining:
					details = append(details, fmt.Sprintf("%s has %s", v.Name, count(int(e.OpenConnections), "open connection")))
				case m.Draining && e.State == v1alpha1.ReportedGone:
					details = append(details, v.Name+" has finished draining")
				case e.Check == lb.PolicyCheck:
					j.state, j.text, j.failsOn = Broken, "not allowed", append(j.failsOn, v.Name)
					details = append(details, v.Name+": "+e.Message)
				case !m.Draining && e.State == v1alpha1.ReportedUnhealthy && slices.Contains(checkNames, e.Check):
					j.state, j.text, j.failsOn = Broken, "unhealthy", append(j.failsOn, v.Name)
					details = append(details, strings.TrimSpace(fmt.Sprintf("%s %s %s", v.Name, e.Check, e.Message)))
				}
			}
		}
		j.onlyUnhealthy = j.text == stateUnhealthy && !notReady[m.UID]
		if notReady[m.UID] {
			details = append(details, "the Node is NotReady")
		}
		if len(details) > 0 {
			j.text += ": " + strings.Join(details, "; ")
		}
		if j.state == OK {
			j.since = nil
		}
		out = append(out, j)
	}
	for _, a := range s.Unresolved {
		out = append(out, evaluateDNSTarget(proxies, l.Namespace, a, checkNames))
	}
	return out
}

// evaluateDNSTarget returns the state of a target with a DNS name, which each proxy resolves
// independently.
func evaluateDNSTarget(proxies []*ack.Proxy, namespace string, a lb.UnresolvedTarget, checks []string) evaluatedTarget {
	j := evaluatedTarget{id: targetID{namespace, a.GroupUID, a.UID}, name: a.Target, address: a.Name, state: OK, text: "active (each proxy resolves the target's DNS name)"}
	var details []string
	for _, v := range proxies {
		report := v.Reports[namespace]
		if !v.Live || v.OutOfService || report == nil {
			continue
		}
		for _, e := range report.Targets {
			if e.GroupUID == a.GroupUID && e.TargetUID == a.UID && e.State == v1alpha1.ReportedUnhealthy && (e.Address == a.Name || e.Check == lb.PolicyCheck || slices.Contains(checks, e.Check)) {
				details = append(details, strings.TrimSpace(fmt.Sprintf("proxy %s, health check %s, address %s: %s", v.Name, e.Check, e.Address, e.Message)))
			}
		}
	}
	if len(details) > 0 {
		j.state, j.text = Broken, "unhealthy: "+strings.Join(details, "; ")
	}
	return j
}

// inactiveSince returns the transition time in a target's status, or nil if the target is active.
func inactiveSince(o *Objects, namespace string, m *lb.Target) *metav1.Time {
	for _, g := range o.TargetGroups {
		if g.Namespace != namespace || string(g.UID) != m.GroupUID {
			continue
		}
		for i := range g.Status.Targets {
			if g.Status.Targets[i].UID == m.UID {
				return g.Status.Targets[i].Since
			}
		}
	}
	return nil
}

// targetEvidence lists all targets with problems, followed by up to maxListedTargets healthy ones.
func targetEvidence(ms []evaluatedTarget) []Evidence {
	ms = slices.Clone(ms)
	slices.SortStableFunc(ms, func(a, b evaluatedTarget) int {
		return cmp.Or(cmp.Compare(rank(a.state), rank(b.state)), cmp.Compare(a.name, b.name))
	})
	var out []Evidence
	active := 0
	for _, m := range ms {
		if m.state == OK {
			if active++; active > maxListedTargets {
				continue
			}
		}
		out = append(out, Evidence{State: m.state, Text: fmt.Sprintf("%s %s %s", m.name, m.address, m.text), Since: m.since})
	}
	if active > maxListedTargets {
		out = append(out, Evidence{State: OK, Text: fmt.Sprintf("%d more targets are active", active-maxListedTargets)})
	}
	return out
}
