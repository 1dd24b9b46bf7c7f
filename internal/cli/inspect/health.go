package inspect

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ReportsUnhealthy reports whether the target fails its TargetGroup's health check on proxy v.
func ReportsUnhealthy(o *Objects, v *proxystate.Proxy, id TargetID) bool {
	report := v.Reports[id.Namespace]
	return report != nil && slices.ContainsFunc(report.Targets, func(m v1alpha1.ReportedTarget) bool {
		return m.GroupUID == id.GroupUID && m.TargetUID == id.TargetUID && FailsGroupCheck(o, id.Namespace, &m)
	})
}

// FailsGroupCheck reports whether m is a failure of the TargetGroup's health check. It ignores
// per-LoadBalancer checks, which also fail on healthy Nodes that have no Pod of the Service.
func FailsGroupCheck(o *Objects, namespace string, m *v1alpha1.ReportedTarget) bool {
	if m.State != v1alpha1.ReportedUnhealthy {
		return false
	}
	i := slices.IndexFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool { return g.Namespace == namespace && string(g.UID) == m.GroupUID })
	return i < 0 || translate.AppliesToTargetGroup(o.TargetGroups[i].Spec.HealthCheck, m.Check)
}

// SnapshotOf returns the configuration that a proxy would build for l alone, or nil if the class does not use
// proxies. Commands use it to learn the targets and health checks of l without asking a proxy.
func SnapshotOf(o *Objects, l *clusterv1.LoadBalancer) *lb.Snapshot {
	_, class := o.ClassOf(l)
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
	config := translate.Build(objects, translate.Options{ProxyPool: class.Spec.Proxy.Pool, AllowTargets: translate.AllTargets(), Addresses: o.HostAddresses(class.Spec.Proxy.Pool)})
	return config.Tenants[lb.TenantID(l.Namespace)]
}

// SnapshotTargets returns the targets of all frontends in s, and visits a group that several ports
// share only once. With the result of SnapshotOf, these are the targets of one LoadBalancer:
// EvaluateTargets adds their health, and "fairlead explain" reports if there are none. Targets with
// a DNS name are in s.Unresolved instead.
func SnapshotTargets(s *lb.Snapshot) []lb.Target {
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

// HealthCheckNames returns the distinct health checks of all frontends in s, in the form that ProxyReports use.
// Callers use the names to pick the results that concern one LoadBalancer.
func HealthCheckNames(s *lb.Snapshot) []string {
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

// EvaluatedTarget is the state of one target of a LoadBalancer.
type EvaluatedTarget struct {
	ID       TargetID
	Name     string
	Address  string
	State    output.State
	Text     string
	Since    *metav1.Time
	Draining bool
	// OnlyUnhealthy is true if a failed health check is the target's only known problem.
	OnlyUnhealthy bool
	// FailsOn names the proxies that report the target as unhealthy or not allowed.
	FailsOn []string
}

// EvaluateTargets returns the state of each target in s, based on the live proxies' results for the
// health checks of l.
func EvaluateTargets(o *Objects, l *clusterv1.LoadBalancer, s *lb.Snapshot) []EvaluatedTarget {
	_, class := o.ClassOf(l)
	proxies := ProxyViews(o, class.Spec.Proxy.Pool)
	checkNames := HealthCheckNames(s)
	notReady := map[string]bool{}
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		for _, t := range g.Spec.Targets {
			notReady[t.UID] = IsAgentNodeGroup(g) && t.Ready != nil && !*t.Ready
		}
	}
	var out []EvaluatedTarget
	for _, m := range SnapshotTargets(s) {
		j := EvaluatedTarget{ID: TargetID{l.Namespace, m.GroupUID, m.UID}, Name: m.Name, Address: m.Address.String(), State: output.OK, Text: "active", Since: inactiveSince(o, l.Namespace, &m)}
		j.Address = o.WithoutAliases(j.ID, j.Address)
		if m.Draining {
			j.State, j.Text, j.Draining = output.Waiting, "draining", true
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
					details = append(details, fmt.Sprintf("%s has %s", v.Name, output.Count(int(e.OpenConnections), "open connection")))
				case m.Draining && e.State == v1alpha1.ReportedGone:
					details = append(details, v.Name+" has finished draining")
				case e.Check == lb.PolicyCheck:
					j.State, j.Text, j.FailsOn = output.Broken, "not allowed", append(j.FailsOn, v.Name)
					details = append(details, v.Name+": "+e.Message)
				case !m.Draining && e.State == v1alpha1.ReportedUnhealthy && slices.Contains(checkNames, e.Check):
					j.State, j.Text, j.FailsOn = output.Broken, "unhealthy", append(j.FailsOn, v.Name)
					details = append(details, strings.TrimSpace(fmt.Sprintf("%s %s %s", v.Name, e.Check, e.Message)))
				}
			}
		}
		j.OnlyUnhealthy = j.Text == TargetUnhealthy && !notReady[m.UID]
		if notReady[m.UID] {
			details = append(details, "the Node is NotReady")
		}
		if len(details) > 0 {
			j.Text += ": " + o.WithoutAliases(j.ID, strings.Join(details, "; "))
		}
		if j.State == output.OK {
			j.Since = nil
		}
		out = append(out, j)
	}
	for _, a := range s.Unresolved {
		out = append(out, evaluateDNSTarget(proxies, l.Namespace, a, checkNames))
	}
	return out
}

// evaluateDNSTarget returns the state of a target with a DNS name, which each proxy resolves independently. The
// target counts as unhealthy if any live proxy reports a failure for it.
func evaluateDNSTarget(proxies []*proxystate.Proxy, namespace string, a lb.UnresolvedTarget, checks []string) EvaluatedTarget {
	j := EvaluatedTarget{ID: TargetID{namespace, a.GroupUID, a.UID}, Name: a.Target, Address: a.Name, State: output.OK, Text: "active (each proxy resolves the target's DNS name)"}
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
		j.State, j.Text = output.Broken, "unhealthy: "+strings.Join(details, "; ")
	}
	return j
}

// inactiveSince returns the time at which target m entered its current state, such as unhealthy or draining. It
// returns nil for an active target, which has no entry in its TargetGroup's status.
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

// CanEvaluateTargets reports whether the user can read all resources that SnapshotOf and
// EvaluateTargets need.
func (o *Objects) CanEvaluateTargets() bool {
	return !o.AnyForbidden("loadbalancerclasses", "addresses", "tenants", "proxies", "leases", "proxyreports")
}
