package nodetargets

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

const (
	namePrefix = "nodes-"
	// groupSize is the maximum number of targets in a TargetGroup.
	groupSize = 100
	// DefaultHealthPort and HealthPath locate kube-proxy's health endpoint.
	DefaultHealthPort = 10256
	HealthPath        = "/healthz"
)

// GroupName returns the name of the Node TargetGroup with the given index.
func GroupName(index int) string { return fmt.Sprintf("%s%d", namePrefix, index) }

// Index returns the number in a TargetGroup name that GroupName produced. It returns false for any
// other name.
func Index(name string) (int, bool) {
	text, ok := strings.CutPrefix(name, namePrefix)
	i, err := strconv.Atoi(text)
	return i, ok && err == nil && i >= 0 && GroupName(i) == name
}

// Labels returns the labels of a Node TargetGroup.
func Labels() map[string]string {
	return map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes}
}

// AssignGroups distributes targets over TargetGroups, keyed by index. Existing targets stay in
// their group, and new ones fill the lowest groups first. Empty groups are omitted, except group 0,
// so that selectors always match a group. Targets are sorted by name.
func AssignGroups(have map[int][]v1alpha1.Target, targets []v1alpha1.Target, check *clusterv1.HealthCheck) map[int]v1alpha1.TargetGroupSpec {
	at := map[string]int{}
	for _, index := range slices.Sorted(maps.Keys(have)) {
		for _, t := range have[index] {
			if _, twice := at[t.Name]; !twice {
				at[t.Name] = index
			}
		}
	}
	placed := map[int][]v1alpha1.Target{0: nil}
	var fresh []v1alpha1.Target
	for _, t := range targets {
		if index, ok := at[t.Name]; ok && len(placed[index]) < groupSize {
			placed[index] = append(placed[index], t)
		} else {
			fresh = append(fresh, t)
		}
	}
	slices.SortFunc(fresh, byName)
	index := 0
	for _, t := range fresh {
		for len(placed[index]) >= groupSize {
			index++
		}
		placed[index] = append(placed[index], t)
	}
	out := map[int]v1alpha1.TargetGroupSpec{}
	for index, targets := range placed {
		slices.SortFunc(targets, byName)
		out[index] = v1alpha1.TargetGroupSpec{
			HealthCheck: check.DeepCopy(),
			Targets:     targets,
		}
	}
	return out
}

func byName(a, b v1alpha1.Target) int { return cmp.Compare(a.Name, b.Name) }
