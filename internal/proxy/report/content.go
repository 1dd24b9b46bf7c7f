package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

const (
	// MaxEntries is the maximum length of each list in a ProxyReport.
	MaxEntries = proxystate.MaxReportEntries
	// UncheckedGracePeriod is how long a target may wait for its first health check before the
	// ProxyReport lists the target as unchecked.
	UncheckedGracePeriod = 2 * time.Second
)

// content is the sorted body of one namespace's ProxyReport.
type content struct {
	Rejected  []v1alpha1.FrontendProblem
	Degraded  []v1alpha1.FrontendProblem
	Targets   []v1alpha1.ReportedTarget
	Addresses []v1alpha1.ReportedAddress
	Claims    []v1alpha1.AddressClaim
	// OrphanedClaims are addresses that the proxy still serves although their namespace is missing
	// from the restored hub.
	OrphanedClaims        []v1alpha1.OrphanedAddressClaim
	UnreachableConnectors []int32
	Truncated             bool
}

func (c *content) empty() bool {
	return len(c.Rejected)+len(c.Degraded)+len(c.Targets)+len(c.Addresses)+len(c.Claims)+len(c.OrphanedClaims) == 0 && !c.Truncated &&
		len(c.UnreachableConnectors) == 0
}

// hasGone reports whether any target or address is reported as fully drained.
func (c *content) hasGone() bool {
	return slices.ContainsFunc(c.Targets, func(m v1alpha1.ReportedTarget) bool { return m.State == v1alpha1.ReportedGone }) ||
		slices.ContainsFunc(c.Addresses, func(a v1alpha1.ReportedAddress) bool { return a.State == v1alpha1.ReportedGone })
}

// difference classifies a change to a ProxyReport, which determines how soon it is written.
type difference int

const (
	diffNone difference = iota
	// diffCounts means that only connection counts changed.
	diffCounts
	// diffHealth means that the health of targets changed.
	diffHealth
	// diffUrgent means a change that the manager may be waiting for, such as a finished drain.
	diffUrgent
)

// diff returns the most urgent kind of difference between c and o. It determines how soon the ProxyReport is
// rewritten: at once if the manager may be waiting, and with a rate limit if only health or connection counts
// have changed.
func (c *content) diff(o *content) difference {
	if !slices.Equal(c.Rejected, o.Rejected) || !slices.Equal(c.Degraded, o.Degraded) || c.Truncated != o.Truncated ||
		!slices.Equal(c.UnreachableConnectors, o.UnreachableConnectors) ||
		!slices.EqualFunc(c.Addresses, o.Addresses, sameAddress) || !slices.EqualFunc(c.Claims, o.Claims, sameClaim) ||
		!slices.EqualFunc(c.OrphanedClaims, o.OrphanedClaims, sameOrphanedClaim) ||
		!slices.EqualFunc(drainEntries(c.Targets), drainEntries(o.Targets), sameTarget) {
		return diffUrgent
	}
	if !slices.EqualFunc(c.Targets, o.Targets, sameTarget) {
		return diffHealth
	}
	if !slices.Equal(c.Targets, o.Targets) || !slices.Equal(c.Addresses, o.Addresses) {
		return diffCounts
	}
	return diffNone
}

func sameTarget(a, b v1alpha1.ReportedTarget) bool {
	a.OpenConnections, b.OpenConnections = 0, 0
	return a == b
}

func sameAddress(a, b v1alpha1.ReportedAddress) bool {
	a.OpenConnections, b.OpenConnections = 0, 0
	return a == b
}

func drainEntries(ms []v1alpha1.ReportedTarget) []v1alpha1.ReportedTarget {
	var out []v1alpha1.ReportedTarget
	for _, m := range ms {
		if m.State == v1alpha1.ReportedDraining || m.State == v1alpha1.ReportedGone {
			out = append(out, m)
		}
	}
	return out
}

// contentBuilder computes each namespace's ProxyReport from a State. It caches the health entries
// of unchanged namespaces and is not safe for concurrent use.
type contentBuilder struct {
	explain func(lb.Probe) string
	// names is nil if the proxy does not resolve DNS names.
	names   NameErrors
	tenants map[lb.TenantID]*tenantHealth
	// lastHealth holds the health results from the previous call to build.
	lastHealth lb.Health
}

func newContentBuilder(explain func(lb.Probe) string, names NameErrors) *contentBuilder {
	return &contentBuilder{explain: explain, names: names, tenants: map[lb.TenantID]*tenantHealth{}}
}

// build returns the ProxyReport content by namespace, and the next time at which a target will
// exceed UncheckedGracePeriod, if any. The caller sets healthChanged if the messages of failed
// health checks may have changed.
func (x *contentBuilder) build(s *State, now time.Time, healthChanged bool) (map[string]*content, time.Time) {
	out := map[string]*content{}
	in := func(ns string) *content {
		c := out[ns]
		if c == nil {
			c = &content{}
			out[ns] = c
		}
		return c
	}
	addProblems(s, in)
	addDraining(s, in)
	addReleasing(s, in)
	if s.Frozen != nil {
		for ns, serves := range s.Frozen.Claims {
			in(ns).Claims = serves
		}
	}
	nextRun := x.health(s, now, healthChanged, in)
	for _, c := range out {
		c.finish()
	}
	return out, nextRun
}

// finish sorts the lists, so that equal reports compare equal, and shortens them to MaxEntries. It sets
// Truncated if it drops rejected ports, claims or targets.
func (c *content) finish() {
	slices.SortFunc(c.Rejected, compareFrontends)
	c.Rejected = slices.Compact(c.Rejected)
	slices.SortFunc(c.Degraded, compareFrontends)
	c.Degraded = limitPassiveWarnings(slices.Compact(c.Degraded))
	c.Degraded = c.Degraded[:min(len(c.Degraded), MaxEntries)] // Dropping Degraded entries does not set Truncated, because they are only informational.
	// The list may be truncated, so put removed (Gone) and Draining targets first to keep them in the
	// report.
	slices.SortFunc(c.Targets, func(a, b v1alpha1.ReportedTarget) int {
		return cmp.Or(cmp.Compare(priority(a.State), priority(b.State)), cmp.Compare(a.TargetGroup, b.TargetGroup), cmp.Compare(a.Target, b.Target), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Check, b.Check), cmp.Compare(a.TargetUID, b.TargetUID), cmp.Compare(a.GroupUID, b.GroupUID))
	})
	c.truncateAddresses()
	c.mergeRejected()
	if len(c.Rejected) > MaxEntries {
		c.Rejected, c.Truncated = c.Rejected[:MaxEntries], true
	}
	if len(c.Claims) > MaxEntries {
		c.Claims, c.Truncated = c.Claims[:MaxEntries], true
	}
	if len(c.Targets) > MaxEntries {
		c.Targets, c.Truncated = c.Targets[:MaxEntries], true
	}
}

// mergeRejected shortens an overlong list by reporting each LoadBalancer with very many rejected
// ports as rejected entirely. Truncating the report would block the whole namespace.
func (c *content) mergeRejected() {
	if len(c.Rejected) <= MaxEntries {
		return
	}
	counts := map[string]int{}
	for _, p := range c.Rejected {
		counts[p.Subject()]++
	}
	for i := range c.Rejected {
		if p := &c.Rejected[i]; counts[p.Subject()] > MaxEntries/10 {
			p.Port, p.Protocol = 0, ""
		}
	}
	c.Rejected = slices.CompactFunc(c.Rejected, func(a, b v1alpha1.FrontendProblem) bool {
		return a.Subject() == b.Subject() && a.Port == 0 && b.Port == 0
	})
}

func compareFrontends(a, b v1alpha1.FrontendProblem) int {
	return cmp.Or(cmp.Compare(a.LoadBalancer, b.LoadBalancer), cmp.Compare(a.Route, b.Route), cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.Problem.Reason, b.Problem.Reason), cmp.Compare(a.Problem.Message, b.Problem.Message))
}

// priority orders the entries of a list that may be truncated. Those with lower values are kept.
func priority(s v1alpha1.ReportedState) int {
	switch s {
	case v1alpha1.ReportedGone:
		return 0
	case v1alpha1.ReportedDraining:
		return 1
	case v1alpha1.ReportedUnhealthy:
		return 2
	}
	return 3
}

// limitPassiveWarnings drops ConnectionsFailing warnings until the list fits into a report, or none is left.
// Clients can cause those warnings, which must not displace the problems that the manager acts on.
func limitPassiveWarnings(problems []v1alpha1.FrontendProblem) []v1alpha1.FrontendProblem {
	excess := len(problems) - (MaxEntries - 1)
	kept := problems[:0]
	for _, p := range problems {
		if excess > 0 && p.Problem.Reason == clusterv1.ReasonConnectionsFailing {
			excess--
			continue
		}
		kept = append(kept, p)
	}
	return kept
}

// addProblems adds the problems of LoadBalancers and Routes to the reports of their namespaces. They come
// from the data planes, the monitor, and the translation of the hub's objects. in returns a namespace's
// report.
func addProblems(s *State, in func(string) *content) {
	add := func(p lb.Problem) {
		if p.Object.Kind != lb.KindLoadBalancer && p.Object.Kind != lb.KindRoute {
			return
		}
		c := in(p.Object.Namespace)
		f := v1alpha1.FrontendProblem{
			LoadBalancer: p.Object.Name,
			Port:         int32(p.Object.Port),
			Protocol:     clusterv1.Protocol(p.Object.Protocol),
			Problem:      v1alpha1.Problem{Field: truncate(p.Field, 253), Reason: truncate(p.Reason, 63), Message: truncate(p.Message, 1024)},
		}
		if p.Object.Kind == lb.KindRoute {
			f.LoadBalancer, f.Route = "", p.Object.Name
		}
		if p.Effect == lb.Rejected {
			c.Rejected = append(c.Rejected, f)
			return
		}
		f.Port, f.Protocol = 0, "" // Report an ignored setting once per LoadBalancer, not once per port.
		c.Degraded = append(c.Degraded, f)
	}
	for _, p := range s.Rejected {
		add(p)
	}
	for _, p := range s.Failures {
		add(p)
	}
	for _, t := range s.Config.Tenants {
		for _, p := range t.Rejected {
			add(p)
		}
		addPartlyUsedNames(t, add)
	}
}

// addPartlyUsedNames reports a problem on a LoadBalancer if the proxy uses only some of the
// addresses that a target's DNS name resolves to.
func addPartlyUsedNames(t *lb.Snapshot, add func(lb.Problem)) {
	for _, a := range t.Unresolved {
		if a.Used == 0 {
			continue // A name with no usable address is reported as an unhealthy target instead.
		}
		p := lb.Problem{Field: "spec.selector", Effect: lb.Degraded, Reason: clusterv1.ReasonTargetNotAllowed}
		if a.Disallowed > 0 {
			p.Message = fmt.Sprintf("ignoring %d of the addresses of %s: they are not valid host addresses or are outside the Tenant's spec.targetCIDRs; ask the hub administrator to allow their range", a.Disallowed, a.Name)
		} else {
			p.Reason = clusterv1.ReasonInvalid
			p.Message = fmt.Sprintf("%s resolves to %d addresses, but only %d are used; split them across several DNS names", a.Name, a.Used+a.OverLimit, a.Used)
		}
		in := map[lb.GroupID]bool{}
		for id, g := range t.Groups {
			in[id] = slices.ContainsFunc(g.Targets, func(m lb.Target) bool { return m.GroupUID == a.GroupUID && m.UID == a.UID })
		}
		for _, f := range t.Frontends { // sorted by LoadBalancer
			if slices.ContainsFunc(t.PoolsOf(f), func(pool *lb.Pool) bool { return in[pool.Group] }) && f.ID.LoadBalancer != p.Object.Name {
				p.Object = lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(f.ID.Tenant), Name: f.ID.LoadBalancer}
				add(p)
			}
		}
	}
}

// addDraining reports each draining target as Draining while any of its current or former addresses
// has connections, and as Gone otherwise.
func addDraining(s *State, in func(string) *content) {
	for _, tg := range s.Draining {
		open := s.Observation.Draining[lb.TenantID(tg.Namespace)]
		for i, t := range tg.Spec.Targets {
			if !tg.IsDraining(i) {
				continue
			}
			base := v1alpha1.ReportedTarget{
				TargetGroup: tg.Name, GroupUID: string(tg.UID), Target: t.Name, TargetUID: t.UID,
			}
			c := in(tg.Namespace)
			add := func(address string, state v1alpha1.ReportedState, n int64) {
				m := base
				m.Address, m.State, m.OpenConnections = address, state, n
				c.Targets = append(c.Targets, m)
			}
			primary := t.PrimaryAddress()
			listed, any := false, false
			for k, n := range open {
				if k.UID == t.UID {
					add(k.Address.String(), v1alpha1.ReportedDraining, n)
					listed, any = listed || k.Address.String() == primary, true
				}
			}
			switch {
			case !any:
				add(primary, v1alpha1.ReportedGone, 0)
			case !listed: // The manager looks up a target by its primary address, so always include that.
				add(primary, v1alpha1.ReportedDraining, 0)
			}
		}
	}
}

// truncate shortens s to at most limit bytes without splitting a character.
func truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "")
}
