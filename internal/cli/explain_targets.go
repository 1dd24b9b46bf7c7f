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
const shownMembers = 5

// canEvaluateTargets reports whether the user can read all resources that snapshotOf and
// evaluateTargets need.
func (o *Objects) mayJudge() bool {
	return !o.MayNot("loadbalancerclasses", "addresses", "tenants", "proxies", "leases", "proxyreports")
}

// targetsStage reports which targets of l receive connections, using the same translation as the
// proxies.
func membersRung(o *Objects, l *clusterv1.LoadBalancer) Rung {
	r := Rung{Name: "targets", State: Skipped}
	switch o.backendOf(l).Health {
	case translate.HealthFromReadiness:
		return readyRung(o, l)
	case translate.HealthFromAnnotations:
		r.Message = "target health is reported by the external controller that manages this load balancer"
		return r
	case translate.HealthFromResource:
		r.Message = "for target health, see status.targets of " + o.describeBackend(l).Owner
		return r
	}
	if !o.mayJudge() {
		return groupsRung(o, l)
	}
	s := snapshotOf(o, l)
	if s == nil || len(s.Frontends) == 0 {
		return r
	}
	// The snapshot covers every TargetGroup of the namespace, including those of other Services.
	unrelated := map[string]bool{}
	for _, g := range o.TargetGroups {
		if g.Namespace == l.Namespace {
			unrelated[g.Name] = !translate.Selects(l, g)
		}
	}
	problems := slices.DeleteFunc(slices.Clone(s.Problems), func(p lb.Problem) bool {
		return p.Object.Kind == lb.KindTargetGroup && unrelated[p.Object.Name]
	})
	if len(groupMembers(s))+len(s.Absent) == 0 {
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoTargets, "the selector matches no TargetGroup with targets"
		for _, p := range problems {
			if p.Object.Kind == lb.KindTargetGroup || p.Reason == clusterv1.ReasonNoTargets {
				r.Reason = p.Reason
				r.Evidence = append(r.Evidence, Evidence{State: Broken, Text: problemText(p)})
			}
		}
		return r
	}
	judged := judgeMembers(o, l, s)
	usable := 0
	for _, m := range judged {
		if m.state == OK {
			usable++
		}
	}
	r.State, r.Message = OK, fmt.Sprintf("%d of %d receive connections, checked by %s", usable, len(judged), strings.Join(checks(s), ", "))
	switch {
	case usable == 0 && anyDraining(judged):
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets are unhealthy or draining"
	case usable == 0 && failsOpen(s):
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check, but still receive connections because of failOpen"
	case usable == 0:
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check"
	case usable < len(judged):
		r.State = Warning
		if slices.ContainsFunc(judged, func(m judgedMember) bool { return m.state == Broken }) {
			r.Reason = v1alpha1.ReasonTargetsUnhealthy
		}
	}
	r.Evidence = append(memberEvidence(judged), byPortEvidence(o, l)...)
	for _, p := range problems {
		if p.Object.Kind == lb.KindTargetGroup && p.Effect == lb.Refused {
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: problemText(p)})
		}
	}
	return r
}

// groupStatusStage reports target health from TargetGroup status. It is the fallback for users with
// limited permissions.
func groupsRung(o *Objects, l *clusterv1.LoadBalancer) Rung {
	r := Rung{Name: "targets", State: OK}
	if _, err := translate.Selector(l); err != nil {
		return Rung{Name: "targets", State: Skipped, Message: err.Error()}
	}
	plain, all, unknown := 0, 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		all += len(g.Spec.Targets)
		plain += len(g.Spec.Targets) - len(g.Status.Targets)
		for _, t := range g.Status.Targets {
			if mayPass(g, &t) {
				unknown++
			}
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: strings.TrimSpace(fmt.Sprintf("%s %s: %s", t.Name, t.State, t.Message)), Since: t.Since})
		}
	}
	r.Message = fmt.Sprintf("%d of %d are active according to TargetGroup status", plain, all)
	r.Evidence = append(r.Evidence, byPortEvidence(o, l)...)
	switch {
	case all == 0:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoTargets, "the selector matches no TargetGroup with targets"
	case plain == 0 && unknown == 0:
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
	case plain == 0:
		r.State, r.Message = Warning, fmt.Sprintf("%d of %d fail the health check of this or another Service; no permission to read per-Service results", unknown, all)
	case plain < all:
		r.State = Warning
	}
	return r
}

// mayBeHealthy reports whether a target with status unhealthy could still be healthy for some
// LoadBalancers. The TCP fallback checks each LoadBalancer's port, and one failure sets the status.
func mayPass(g *v1alpha1.TargetGroup, m *v1alpha1.MemberStatus) bool {
	return g.CheckedByPort() != "" && m.State == stateUnhealthy
}

// tcpFallbackEvidence explains why the Nodes of l are checked over TCP instead of through
// kube-proxy's health endpoint. It returns nil if they are not.
func byPortEvidence(o *Objects, l *clusterv1.LoadBalancer) []Evidence {
	if l.Spec.HealthCheck != nil {
		return nil
	}
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		if by := g.CheckedByPort(); by != "" {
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
	program := translate.Whole(objects, translate.Options{ProxyPool: class.Spec.Proxy.Pool, Addresses: o.hostsOf(class.Spec.Proxy.Pool)})
	return program.Tenants[lb.TenantID(l.Namespace)]
}

func groupMembers(s *lb.Snapshot) []lb.Member {
	var out []lb.Member
	seen := map[lb.GroupID]bool{}
	for _, f := range s.Frontends {
		if p := s.Pools[f.Pool]; p != nil && !seen[p.Group] {
			seen[p.Group] = true
			if g := s.Groups[p.Group]; g != nil {
				out = append(out, g.Members...)
			}
		}
	}
	return out
}

func checks(s *lb.Snapshot) []string {
	var out []string
	for _, f := range s.Frontends {
		if p := s.Pools[f.Pool]; p != nil && !slices.Contains(out, p.Check.String()) {
			out = append(out, p.Check.String())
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

type judgedMember struct {
	id      memberID
	name    string
	address string
	state   State
	text    string
	since   *metav1.Time
}

func anyDraining(ms []judgedMember) bool {
	return slices.ContainsFunc(ms, func(m judgedMember) bool { return strings.HasPrefix(m.text, "draining") })
}

// evaluateTargets returns the state of each target in s, based on the live proxies' results for the
// health checks of l.
func judgeMembers(o *Objects, l *clusterv1.LoadBalancer, s *lb.Snapshot) []judgedMember {
	_, class := o.classOf(l)
	proxies := views(o, class.Spec.Proxy.Pool)
	mine := checks(s)
	var out []judgedMember
	for _, m := range groupMembers(s) {
		j := judgedMember{id: memberID{l.Namespace, m.GroupUID, m.UID}, name: m.Name, address: m.Address.String(), state: OK, text: "active", since: memberSince(o, l.Namespace, &m)}
		if m.Draining {
			j.state, j.text = Waiting, "draining"
		}
		var said []string
		for _, v := range proxies {
			report := v.Reports[l.Namespace]
			if !v.Live || v.Out || report == nil {
				continue
			}
			for _, e := range report.Members {
				if e.GroupUID != m.GroupUID || e.TargetUID != m.UID || e.Address != m.Address.String() {
					continue
				}
				switch {
				case m.Draining && e.State == v1alpha1.ReportedDraining:
					said = append(said, fmt.Sprintf("%s has %s", v.Name, count(int(e.OpenConnections), "open connection")))
				case m.Draining && e.State == v1alpha1.ReportedGone:
					said = append(said, v.Name+" has finished draining")
				case !m.Draining && e.State == v1alpha1.ReportedUnhealthy && slices.Contains(mine, e.Check):
					j.state, j.text = Broken, "unhealthy"
					said = append(said, strings.TrimSpace(fmt.Sprintf("%s %s %s", v.Name, e.Check, e.Message)))
				}
			}
		}
		if len(said) > 0 {
			j.text += ": " + strings.Join(said, "; ")
		}
		if j.state == OK {
			j.since = nil
		}
		out = append(out, j)
	}
	for _, a := range s.Absent {
		out = append(out, judgeNamed(proxies, l.Namespace, a, mine))
	}
	return out
}

// evaluateDNSTarget returns the state of a target with a DNS name, which each proxy resolves
// independently.
func judgeNamed(proxies []*ack.Proxy, namespace string, a lb.Absent, checks []string) judgedMember {
	j := judgedMember{id: memberID{namespace, a.GroupUID, a.UID}, name: a.Target, address: a.Name, state: OK, text: "active (resolved by each proxy)"}
	var said []string
	for _, v := range proxies {
		report := v.Reports[namespace]
		if !v.Live || v.Out || report == nil {
			continue
		}
		for _, e := range report.Members {
			if e.GroupUID == a.GroupUID && e.TargetUID == a.UID && e.State == v1alpha1.ReportedUnhealthy && (e.Address == a.Name || slices.Contains(checks, e.Check)) {
				said = append(said, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", v.Name, e.Check, e.Address, e.Message)))
			}
		}
	}
	if len(said) > 0 {
		j.state, j.text = Broken, "unhealthy: "+strings.Join(said, "; ")
	}
	return j
}

// inactiveSince returns the transition time in a target's status, or nil if the target is active.
func memberSince(o *Objects, namespace string, m *lb.Member) *metav1.Time {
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
func memberEvidence(ms []judgedMember) []Evidence {
	ms = slices.Clone(ms)
	slices.SortStableFunc(ms, func(a, b judgedMember) int {
		return cmp.Or(cmp.Compare(rank(a.state), rank(b.state)), cmp.Compare(a.name, b.name))
	})
	var out []Evidence
	plain := 0
	for _, m := range ms {
		if m.state == OK {
			if plain++; plain > shownMembers {
				continue
			}
		}
		out = append(out, Evidence{State: m.state, Text: fmt.Sprintf("%s %s %s", m.name, m.address, m.text), Since: m.since})
	}
	if plain > shownMembers {
		out = append(out, Evidence{State: OK, Text: fmt.Sprintf("%d more are active", plain-shownMembers)})
	}
	return out
}
