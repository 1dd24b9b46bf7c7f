package translate

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/lb"
	"k8s.io/apimachinery/pkg/labels"
)

// targetSelection caches the targets that a label selector matches. All LoadBalancers in a
// namespace with the same selector share it.
type choice struct {
	key      string
	selector labels.Selector
	// indexLabel is a key=value label that the selector requires, or "".
	pair string
	// users holds the names of the LoadBalancers with this selector.
	users map[string]bool
	// served counts, per IP family, the users that have a target pool.
	served byFamily[int]
	// retained is true while a last good configuration may depend on this selection.
	kept bool

	groups byFamily[*lb.Group]
	check  *clusterv1.HealthCheck
	none   bool
}

// summary returns the part of the selection that affects the translation of a LoadBalancer.
func (c *choice) selected() *selected {
	return &selected{key: c.key, check: c.check, none: c.none}
}

// resolve recomputes the selection from candidate groups, which need not all match. It reports
// whether the targets changed and whether the summary changed.
func (c *choice) resolve(groups []*targetGroup) (group, known bool) {
	groups = slices.DeleteFunc(groups, func(g *targetGroup) bool { return !c.selector.Matches(labels.Set(g.object.Labels)) })
	slices.SortFunc(groups, func(a, b *targetGroup) int { return strings.Compare(a.object.Name, b.object.Name) })
	var check *clusterv1.HealthCheck
	for _, g := range groups {
		check = cmp.Or(check, g.check)
	}
	none := len(groups) == 0
	known = c.groups[ipv4] == nil || none != c.none || !equalCheck(check, c.check)
	c.check, c.none = check, none
	for f := range families {
		if next := union(groupID(f, c.key), groups, f); !next.Equal(c.groups[f]) {
			c.groups[f], group = next, true
		}
	}
	return group, known
}

// union merges the targets of one IP family. For a duplicate target, the first TargetGroup wins.
func union(id lb.GroupID, groups []*targetGroup, f family) *lb.Group {
	n := 0
	for _, g := range groups {
		n += len(g.members[f])
	}
	out := &lb.Group{ID: id, Members: make([]lb.Member, 0, n)}
	for _, g := range groups {
		out.Members = append(out.Members, g.members[f]...)
	}
	slices.SortStableFunc(out.Members, func(a, b lb.Member) int { return a.Key().Compare(b.Key()) })
	out.Members = slices.CompactFunc(out.Members, func(a, b lb.Member) bool { return a.Key() == b.Key() })
	return out
}
