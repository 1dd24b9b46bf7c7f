package translate

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"k8s.io/apimachinery/pkg/labels"
)

// targetSelection caches the targets that a label selector matches. All LoadBalancers in a
// namespace with the same selector share it.
type targetSelection struct {
	key      string
	selector labels.Selector
	// indexLabel is a key=value label that every matching TargetGroup must have, or "". It is used to
	// look up candidate groups without scanning them all.
	indexLabel string
	// users holds the names of the LoadBalancers with this selector.
	users map[string]bool
	// served counts, per IP family, the LoadBalancers that send traffic to these targets.
	served byFamily[int]
	// retained keeps this selection cached because a frontend whose latest configuration was rejected
	// still uses it.
	retained bool

	groups byFamily[*lb.Group]
	check  *clusterv1.HealthCheck
	empty  bool
	// holders merges targetGroup.holders of the groups.
	holders map[netip.Addr]string
	// unknown describes a setting of the groups that this version lacks.
	unknown skew.Unknown
}

// usedSelections holds the selections of a LoadBalancer or Route, and the IP families in which it
// sends traffic to each. It is not a map, because most have one element.
type usedSelections []usedSelection

type usedSelection struct {
	selection *targetSelection
	families  byFamily[bool]
}

func (u usedSelections) index(c *targetSelection) int {
	return slices.IndexFunc(u, func(used usedSelection) bool { return used.selection == c })
}

func (u *usedSelections) add(c *targetSelection, f family) {
	i := u.index(c)
	if i < 0 {
		i = len(*u)
		*u = append(*u, usedSelection{selection: c})
	}
	(*u)[i].families[f] = true
}

// resolve recomputes the targets from the groups that match the selector. groupChanged is true if
// the targets changed. summaryChanged is true if c.check, c.empty, c.holders or c.unknown changed.
func (c *targetSelection) resolve(groups []*targetGroup) (groupChanged, summaryChanged bool) {
	groups = slices.DeleteFunc(groups, func(g *targetGroup) bool { return !c.selector.Matches(labels.Set(g.object.Labels)) })
	slices.SortFunc(groups, func(a, b *targetGroup) int { return strings.Compare(a.object.Name, b.object.Name) })
	var check *clusterv1.HealthCheck
	var unknown skew.Unknown
	for _, g := range groups {
		check = cmp.Or(check, g.check)
		if u := skew.UnknownOf(g.object); u.Setting() != "" && unknown.Required == "" {
			unknown = u
		}
	}
	none := len(groups) == 0
	holders := mergeHolders(groups)
	summaryChanged = c.groups[ipv4] == nil || none != c.empty || !equalCheck(check, c.check) || unknown != c.unknown ||
		!maps.Equal(holders, c.holders)
	c.check = check
	c.holders = holders
	c.empty = none
	c.unknown = unknown
	for f := range families {
		if next := union(groupID(f, c.key), groups, f); !next.Equal(c.groups[f]) {
			c.groups[f], groupChanged = next, true
		}
	}
	return groupChanged, summaryChanged
}

// mergeHolders returns the holders of all groups' virtual IPs, or nil if there are none.
func mergeHolders(groups []*targetGroup) (holders map[netip.Addr]string) {
	for _, g := range groups {
		if len(g.holders) > 0 && holders == nil {
			holders = map[netip.Addr]string{}
		}
		maps.Copy(holders, g.holders)
	}
	return holders
}

// union merges the targets of one IP family. For a duplicate target, the first TargetGroup wins.
func union(id lb.GroupID, groups []*targetGroup, f family) *lb.Group {
	n := 0
	for _, g := range groups {
		n += len(g.targets[f])
	}
	out := &lb.Group{ID: id, Targets: make([]lb.Target, 0, n)}
	for _, g := range groups {
		out.Targets = append(out.Targets, g.targets[f]...)
	}
	slices.SortStableFunc(out.Targets, func(a, b lb.Target) int { return a.Key().Compare(b.Key()) })
	out.Targets = slices.CompactFunc(out.Targets, func(a, b lb.Target) bool { return a.Key() == b.Key() })
	return out
}
