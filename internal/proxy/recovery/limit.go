package recovery

import (
	"slices"
	"sort"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// A namespace retains up to retainedGroups deleted TargetGroups, plus retainedGroupsPerAddress for
// each address of each LoadBalancer. Retained LoadBalancers need no such bound, because each holds
// an Address.
const retainedGroups, retainedGroupsPerAddress = 32, 2

// excessGroups returns the retained TargetGroups that the proxy must stop using. A retained group was deleted
// from the hub but still serves traffic, so without a bound, a tenant could exceed its target quota by
// creating and deleting groups. The oldest are kept. It considers only namespaces in which changes write a
// TargetGroup: deletions add nothing to the proxy, and losing objects must not stop traffic.
func (p *Store) excessGroups(changes []watch.Change) (excess []watch.Key) {
	written := map[string]bool{}
	for _, c := range changes {
		if c.Resource == watch.TargetGroups && c.Object != nil {
			written[c.Key.Namespace] = true
		}
	}
	retained := map[string][]*v1alpha1.TargetGroup{}
	for k := range p.retained[watch.TargetGroups] {
		if g, ok := p.effective[watch.TargetGroups][k].(*v1alpha1.TargetGroup); ok && written[k.Namespace] {
			retained[k.Namespace] = append(retained[k.Namespace], g)
		}
	}
	for namespace, groups := range retained {
		slices.SortFunc(groups, tenancy.CompareAge[*v1alpha1.TargetGroup])
		keep := min(len(groups), retainedGroups+retainedGroupsPerAddress*p.allocatedIn[namespace])
		t := tenancy.TenantOf(namespace, tenantsIn(&p.effective))
		if t != nil && t.Spec.Quota != nil && t.Spec.Quota.Targets != nil {
			var live []*v1alpha1.TargetGroup
			for k, g := range p.effective[watch.TargetGroups] {
				if k.Namespace == namespace && !p.retained[watch.TargetGroups][k] {
					live = append(live, g.(*v1alpha1.TargetGroup))
				}
			}
			keep = sort.Search(keep, func(i int) bool {
				return translate.CountTargets(slices.Concat(live, groups[:i+1])) > int(*t.Spec.Quota.Targets)
			})
		}
		for _, g := range groups[keep:] {
			excess = append(excess, watch.KeyOf(g))
		}
	}
	return excess
}

// Retained counts the objects in each namespace that are still in use but missing from the hub.
func (p *Store) Retained() map[string]int {
	out := map[string]int{}
	for _, keys := range p.retained {
		for k := range keys {
			if k.Namespace != "" {
				out[k.Namespace]++
			}
		}
	}
	return out
}
