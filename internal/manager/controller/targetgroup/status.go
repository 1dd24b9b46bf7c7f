package targetgroup

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// These are the states of a target that is not active.
const (
	waiting   = "waiting"
	adding    = "adding"
	unhealthy = "unhealthy"
	draining  = "draining"
	drained   = "drained"
)

// statusInputs holds the inputs for a TargetGroup's status.
type statusInputs struct {
	group   *v1alpha1.TargetGroup
	tenant  *v1alpha1.Tenant
	version proxystate.Version
	// targetVersions maps each target's UID to the resource version at which it last changed. It is
	// nil unless the group was generated from Machines or Nodes.
	targetVersions map[string]proxystate.Version
	// delegatedTo is the name of the LoadBalancer that uses this TargetGroup, if a backend other than
	// the proxies serves that LoadBalancer.
	delegatedTo string
	// admission identifies the targets that exceed the Tenant's quota.
	admission translate.Admission
	// drainingInCopies holds the UIDs of the targets that a MultiClusterService still drains.
	drainingInCopies map[string]bool
	// proxies lists the proxies that may send traffic to the group, sorted by name.
	proxies []*proxystate.Proxy
	now     metav1.Time
}

// buildStatus computes a TargetGroup's status: the targets that are not active, the targets within the
// Tenant's quota, and the conditions Accepted and Healthy. A target keeps its timestamp while its state is
// unchanged.
func buildStatus(f statusInputs) v1alpha1.TargetGroupStatus {
	s := *f.group.Status.DeepCopy()
	old := map[string]v1alpha1.TargetStatus{}
	for _, m := range s.Targets {
		old[m.UID] = m
	}
	s.Targets = nil
	var failing, forbidden []string
	for i := range f.group.Spec.Targets {
		m := targetStatus(f, i)
		if m.State == "" {
			continue
		}
		if m.State == unhealthy {
			m.Message = cmp.Or(whyForbidden(f, &f.group.Spec.Targets[i]), m.Message)
		}
		m.Message = diagnostic.Message(translate.WithoutAliases(m.Message, f.group.Spec.Targets[i:i+1]))
		since := f.now
		if was, ok := old[m.UID]; ok && was.State == m.State && was.Since != nil {
			since = *was.Since
		}
		m.Since = &since
		s.Targets = append(s.Targets, m)
		switch {
		case m.State != unhealthy:
		case whyForbidden(f, &f.group.Spec.Targets[i]) != "":
			forbidden = append(forbidden, m.Name)
		default:
			failing = append(failing, m.Name)
		}
	}
	slices.SortFunc(s.Targets, func(a, b v1alpha1.TargetStatus) int { return cmp.Compare(a.Name, b.Name) })
	set := conditions.Setter(&s.Conditions, f.group.Generation)
	active := len(f.group.Spec.Targets) - len(s.Targets)
	if problems := translate.ValidateTargetGroup(f.group, f.tenant, f.admission); len(problems) > 0 {
		// Proxies report no health problems for rejected targets, so exclude those from the active
		// count explicitly.
		active = min(active, translate.CountUsableTargets(f.group, f.tenant, f.admission))
		message := translate.DescribeGroupProblems(f.group, problems)
		set(v1alpha1.ConditionAccepted, metav1.ConditionFalse, problems[0].Reason, message)
	} else {
		set(v1alpha1.ConditionAccepted, metav1.ConditionTrue, clusterv1.ReasonAccepted, "")
	}
	s.WithinQuota, s.OverQuota = nil, int32(f.admission.CountOverQuota(f.group))
	if f.tenant != nil {
		s.WithinQuota = f.admission.AdmittedKeys(f.group)
		s.Tenant, s.FirstSeen = f.tenant.Name, firstSeen(f)
	}
	s.TargetCount = int32(len(f.group.Spec.Targets))
	s.TargetSummary = fmt.Sprintf("%d/%d", active, s.TargetCount)
	switch {
	case len(failing) > 0:
		slices.Sort(failing)
		set(v1alpha1.ConditionHealthy, metav1.ConditionFalse, v1alpha1.ReasonTargetsUnhealthy,
			"These targets fail their health check: "+diagnostic.List(failing, 5)+".")
	case len(forbidden) > 0:
		slices.Sort(forbidden)
		set(v1alpha1.ConditionHealthy, metav1.ConditionFalse, clusterv1.ReasonTargetNotAllowed,
			"Proxies do not allow these targets: "+diagnostic.List(forbidden, 5)+". See status.targets for the cause.")
	default:
		set(v1alpha1.ConditionHealthy, metav1.ConditionTrue, clusterv1.ReasonAsExpected, "")
	}
	return s
}

// firstSeen returns the value of status.firstSeen, which records since when the group has listed each address.
// If two Tenants list the same address, the earlier one keeps it. The result omits addresses outside the
// Tenant's ranges or quota, so that a Tenant cannot reserve an address that it may not use.
func firstSeen(f statusInputs) map[string]int64 {
	out, allowed := map[string]int64{}, translate.TargetFilter(f.tenant)
	for i := range f.group.Spec.Targets {
		v4, v6 := f.group.Spec.Targets[i].IPs()
		for _, a := range []netip.Addr{v4, v6} {
			if a.IsValid() && allowed(a) && !f.admission.Excludes(f.group, i) {
				out[a.String()] = cmp.Or(f.group.Status.FirstSeen[a.String()], f.now.UnixMilli())
			}
		}
	}
	return out
}

// targetStatus combines the proxies' reports on target i into its entry in the TargetGroup's status. State is
// empty if the target is active. A draining target counts as drained only when all proxies have confirmed its
// removal. f.delegatedTo is set if a backend other than the proxies serves the group.
func targetStatus(f statusInputs, i int) v1alpha1.TargetStatus {
	t := &f.group.Spec.Targets[i]
	m := v1alpha1.TargetStatus{Name: t.Name, UID: t.UID}
	address := t.PrimaryAddress()
	if f.delegatedTo != "" {
		m.State, m.Message = delegatedTargetState(f, i)
		return m
	}
	if f.group.IsDraining(i) {
		removal := proxystate.Removal{Namespace: f.group.Namespace, GroupUID: string(f.group.UID), TargetUID: t.UID, Address: address, Version: f.version}
		if v, ok := f.targetVersions[t.UID]; ok {
			removal.Version = v
		}
		m.State = drained
		if pending := proxystate.PendingRemoval(removal, f.proxies); len(pending) > 0 {
			m.State, m.Message = draining, diagnostic.Message("Waiting for proxies: "+proxystate.FormatWaiting(pending)+".")
		} else if f.drainingInCopies[t.UID] {
			m.State, m.Message = draining, "Waiting for the connections of a MultiClusterService."
		}
		for _, p := range f.proxies {
			for _, e := range entries(p, f.group, t) {
				if e.State == v1alpha1.ReportedDraining {
					m.OpenConnections += e.OpenConnections
				}
			}
		}
		return m
	}
	if f.admission.Excludes(f.group, i) {
		m.State, m.Message = waiting, "The target exceeds the Tenant's quota."
		return m
	}
	if address == "" {
		m.State, m.Message = waiting, "The target has no address yet."
		return m
	}
	if f.targetVersions != nil {
		m.State, m.Message = generatedTargetState(f, t, address)
		return m
	}
	live := 0
	reported := map[v1alpha1.ReportedState][]string{}
	for _, p := range f.proxies {
		if !p.Live || p.OutOfService {
			continue
		}
		live++
		worst, why := v1alpha1.ReportedState(""), ""
		for _, e := range entries(p, f.group, t) {
			if !translate.AppliesToTargetGroup(f.group.Spec.HealthCheck, e.Check) {
				continue
			}
			if e.State == v1alpha1.ReportedUnhealthy || e.State == v1alpha1.ReportedUnchecked && worst == "" {
				worst, why = e.State, strings.TrimSuffix(strings.TrimSpace(e.Check+" "+e.Message), ".")
			}
			if worst == v1alpha1.ReportedUnhealthy {
				break
			}
		}
		if worst != "" {
			reported[worst] = append(reported[worst], strings.TrimSpace(p.Name+": "+why))
		}
	}
	switch {
	case len(reported[v1alpha1.ReportedUnhealthy]) > 0:
		m.State = unhealthy
		m.Message = diagnostic.Message(fmt.Sprintf("The health check fails on %d of %d proxies: %s.", len(reported[v1alpha1.ReportedUnhealthy]), live, strings.Join(reported[v1alpha1.ReportedUnhealthy], "; ")))
	case len(reported[v1alpha1.ReportedUnchecked]) > 0:
		m.State, m.Message = adding, diagnostic.Message("Waiting for the first health check: "+strings.Join(reported[v1alpha1.ReportedUnchecked], "; ")+".")
	}
	return m
}

// whyForbidden returns the reason that a live proxy gives for not allowing target t, or "".
func whyForbidden(f statusInputs, t *v1alpha1.Target) string {
	for _, p := range f.proxies {
		for _, e := range entries(p, f.group, t) {
			if p.Live && !p.OutOfService && e.Check == lb.PolicyCheck {
				return diagnostic.Message(fmt.Sprintf("On proxy %s, %s.", p.Name, e.Message))
			}
		}
	}
	return ""
}

// entries returns what proxy p reports about target t of group g. There can be several entries, for example
// for different health checks.
func entries(p *proxystate.Proxy, g *v1alpha1.TargetGroup, t *v1alpha1.Target) []v1alpha1.ReportedTarget {
	r := p.Reports[g.Namespace]
	if r == nil {
		return nil
	}
	var out []v1alpha1.ReportedTarget
	for _, e := range r.Targets {
		if e.GroupUID == string(g.UID) && e.TargetUID == t.UID {
			out = append(out, e)
		}
	}
	return out
}
