package translate

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/util/fairuse"
)

// limitsOf returns the part of a Tenant's quota that applies to each proxy. t may be nil.
func limitsOf(t *v1alpha1.Tenant) (l lb.Limits) {
	if t == nil || t.Spec.Quota == nil {
		return l
	}
	if n := t.Spec.Quota.Connections; n != nil {
		l.Connections = int(*n)
	}
	if n := t.Spec.Quota.NewConnectionsPerSecond; n != nil {
		l.NewConnectionsPerSecond = int(*n)
	}
	if n := t.Spec.Quota.HealthChecksPerSecond; n != nil {
		l.HealthChecksPerSecond = int(*n)
	}
	return l
}

// Admission records the targets of a namespace that exceed the Tenant's quota. The zero value
// admits all targets.
type Admission struct {
	limit     int
	overQuota map[string]excess // keyed by quotaKey
}

// excess says why a target is not admitted.
type excess int

const (
	beyondQuota excess = iota + 1
	// beyondShare means that the rest of the quota is kept for the cluster's other namespaces.
	beyondShare
)

// Admit applies the Tenant's spec.quota.targets to all TargetGroups of its namespace. A nil tenant
// has no quota. A target with the same UID and addresses in several groups counts once.
//
// Targets listed in a group's status.withinQuota are always admitted, so lowering the quota does
// not interrupt traffic. Other targets fill the remaining quota in order of group age, group name
// and position in the group, as long as their namespace in the tenant cluster stays within its share.
func Admit(groups []*v1alpha1.TargetGroup, tenant *v1alpha1.Tenant) Admission {
	if tenant == nil || tenant.Spec.Quota == nil || tenant.Spec.Quota.Targets == nil {
		return Admission{}
	}
	a := Admission{limit: int(*tenant.Spec.Quota.Targets)}
	all := 0
	for _, g := range groups {
		all += len(g.Spec.Targets)
	}
	if all <= min(a.limit, fairuse.QuotaShare(a.limit, 0, 1)) {
		return a
	}
	groups = slices.SortedFunc(slices.Values(groups), tenancy.CompareAge[*v1alpha1.TargetGroup])
	within, later := map[string]bool{}, []string{}
	for _, g := range groups {
		listed := previouslyAdmitted(g)
		for i := range g.Spec.Targets {
			if key := quotaKey(&g.Spec.Targets[i]); listed[key] {
				within[key] = true
			} else {
				later = append(later, key)
			}
		}
	}

	namespaces := sourceNamespaces(groups)
	held := map[string]int{}
	for key := range within {
		held[namespaces[key]]++
	}

	for _, key := range later {
		namespace := namespaces[key]
		own := held[namespace]
		switch {
		case within[key]:
		case len(within) >= a.limit:
			a.exclude(key, beyondQuota)
		case namespace != "" && own >= fairuse.QuotaShare(a.limit, len(within)-own, 1):
			a.exclude(key, beyondShare)
		default:
			within[key] = true
			held[namespace]++
		}
	}

	// Later targets may have filled the quota. The cause must not change once the status lists them.
	if len(within) >= a.limit {
		for key := range a.overQuota {
			a.overQuota[key] = beyondQuota
		}
	}
	return a
}

func (a *Admission) exclude(key string, why excess) {
	if a.overQuota == nil {
		a.overQuota = map[string]excess{}
	}
	a.overQuota[key] = why
}

// sourceNamespaces maps the quotaKey of each target to its namespace in the tenant cluster. That is "" for a
// Node, even if the group of a Service lists it too. Admit uses the result to keep one namespace from taking
// the Tenant's whole target quota.
func sourceNamespaces(groups []*v1alpha1.TargetGroup) map[string]string {
	namespaces := map[string]string{}
	for _, g := range groups {
		namespace := v1alpha1.OriginOf(g).Namespace
		for i := range g.Spec.Targets {
			key := quotaKey(&g.Spec.Targets[i])
			if _, seen := namespaces[key]; !seen || namespace == "" {
				namespaces[key] = namespace
			}
		}
	}
	return namespaces
}

// previouslyAdmitted returns the targets that already fit in the quota according to status.withinQuota. If the
// status was written without quota fields, for example before the namespace had a Tenant, it returns all
// targets. Admit keeps these targets, so that a lower quota or a new target does not interrupt their traffic.
func previouslyAdmitted(g *v1alpha1.TargetGroup) map[string]bool {
	s := &g.Status
	listed := make(map[string]bool, len(s.WithinQuota))
	for _, key := range s.WithinQuota {
		listed[key] = true
	}
	if s.TargetCount > 0 && len(s.WithinQuota) == 0 && s.OverQuota == 0 {
		for i := range g.Spec.Targets {
			listed[quotaKey(&g.Spec.Targets[i])] = true
		}
	}
	return listed
}

// CountTargets returns the number of distinct targets that count toward spec.quota.targets.
func CountTargets(groups []*v1alpha1.TargetGroup) int {
	seen := map[string]bool{}
	for _, g := range groups {
		for i := range g.Spec.Targets {
			seen[quotaKey(&g.Spec.Targets[i])] = true
		}
	}
	return len(seen)
}

// AdmittedKeys returns the value of status.withinQuota: the sorted keys of the targets in g that
// fit in the Tenant's quota.
func (a Admission) AdmittedKeys(g *v1alpha1.TargetGroup) []string {
	var out []string
	for i := range g.Spec.Targets {
		if key := quotaKey(&g.Spec.Targets[i]); a.overQuota[key] == 0 {
			out = append(out, key)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// CountOverQuota returns the number of targets in a group that exceed the quota.
func (a Admission) CountOverQuota(g *v1alpha1.TargetGroup) int {
	n := 0
	for i := range g.Spec.Targets {
		if a.Excludes(g, i) {
			n++
		}
	}
	return n
}

// Excludes reports whether target i of a group exceeds the quota.
func (a Admission) Excludes(g *v1alpha1.TargetGroup, i int) bool {
	return a.excessOf(g, i) != 0
}

// excessOf returns 0 if target i of a group is admitted.
func (a Admission) excessOf(g *v1alpha1.TargetGroup, i int) excess {
	if len(a.overQuota) == 0 {
		return 0
	}
	return a.overQuota[quotaKey(&g.Spec.Targets[i])]
}

// cause returns a clause that says why target i of a group is excluded.
func (a Admission) cause(g *v1alpha1.TargetGroup, i int) string {
	if a.excessOf(g, i) == beyondShare {
		return fmt.Sprintf("its namespace has used up its share of the quota of %d targets", a.limit)
	}
	return fmt.Sprintf("the quota of %d targets is exceeded", a.limit)
}

// equal reports whether a and o exclude the same targets. If any are excluded, the limits must
// match too, because the error message includes the limit.
func (a Admission) equal(o Admission) bool {
	return maps.Equal(a.overQuota, o.overQuota) && (a.limit == o.limit || len(a.overQuota) == 0)
}

func (a Admission) differsFor(o Admission, g *v1alpha1.TargetGroup) bool {
	for i := range g.Spec.Targets {
		if previous, is := a.excessOf(g, i), o.excessOf(g, i); previous != is || is != 0 && a.limit != o.limit {
			return true
		}
	}
	return false
}

// quotaKey identifies a target for quota purposes by its UID and the addresses that receive
// traffic.
func quotaKey(t *v1alpha1.Target) string {
	switch v4, v6 := t.IPs(); {
	case v4.IsValid() && v6.IsValid():
		return t.UID + "/" + v4.String() + "," + v6.String()
	case v4.IsValid() || v6.IsValid():
		return t.UID + "/" + cmp.Or(v4, v6).String()
	}
	for _, s := range t.Addresses {
		if _, err := netip.ParseAddr(s); err != nil && s != "" {
			return t.UID + "/" + strings.ToLower(s)
		}
	}
	return t.UID + "/"
}
