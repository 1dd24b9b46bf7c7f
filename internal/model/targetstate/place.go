package targetstate

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// MaxTargets is the maximum number of targets in a TargetGroup.
const MaxTargets = 100

// Resolved is the desired TargetGroup entry for a Machine or Node.
type Resolved struct {
	Name, UID, Zone string
	// Addresses are the usable addresses in order of preference. If there are none, the target keeps
	// its previous addresses, so that traffic continues when a provider briefly clears a Machine's
	// addresses.
	Addresses []string
	// State is the desired state of the target. The value Absent removes the target from its
	// TargetGroup.
	State v1alpha1.TargetState
	// Ready is false if the target is known not to be ready, and nil otherwise.
	Ready *bool
	// VirtualIPs lists the load balancer addresses that the target's host can claim itself.
	VirtualIPs []string
}

// Place distributes targets over a LoadBalancer's TargetGroups and returns their new contents,
// sorted by name. Existing targets stay in their group and new ones go to the first group with
// room, so a change to one target affects only one group.
//
// Trailing empty groups are dropped, but there is always at least one group. Fields that Resolved
// lacks, such as the weight, are preserved. The arguments are not modified.
func Place(groups [][]v1alpha1.Target, targets []Resolved) [][]v1alpha1.Target {
	at := map[string]int{}
	had := map[string]v1alpha1.Target{}
	for i, g := range groups {
		for _, t := range g {
			if _, twice := at[t.UID]; !twice {
				at[t.UID], had[t.UID] = i, t
			}
		}
	}
	out := make([][]v1alpha1.Target, max(len(groups), 1))
	var fresh []v1alpha1.Target
	for _, r := range targets {
		if r.State == Absent {
			continue
		}
		t := had[r.UID]
		t.Name, t.UID, t.Zone, t.State, t.Ready = r.Name, r.UID, r.Zone, r.State, r.Ready
		t.VirtualIPs = r.VirtualIPs
		if len(r.Addresses) > 0 {
			t.Addresses = r.Addresses
		}
		if i, stays := at[r.UID]; stays && len(out[i]) < MaxTargets {
			out[i] = append(out[i], t)
		} else {
			fresh = append(fresh, t)
		}
	}
	byName := func(a, b v1alpha1.Target) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.UID, b.UID)) }
	slices.SortFunc(fresh, byName)
	for _, t := range fresh {
		i := slices.IndexFunc(out, func(g []v1alpha1.Target) bool { return len(g) < MaxTargets })
		if i < 0 {
			i, out = len(out), append(out, nil)
		}
		out[i] = append(out[i], t)
	}
	for len(out) > 1 && len(out[len(out)-1]) == 0 {
		out = out[:len(out)-1]
	}
	for _, g := range out {
		slices.SortFunc(g, byName)
	}
	return out
}
