package main

import (
	"cmp"
	"slices"
	"time"
)

// lanes is how many parts with SharesMachine run at the same time.
const lanes = 2

// nextGroup returns the parts to run next, or nil if none fits in the remaining time. The queue has the most urgent
// part first.
//
// The group is the first part that fits. If that part shares the machine, the group also has the later ones that do,
// as far as they take no time from a more urgent part. Its longest parts come first, so that the lanes end together.
func nextGroup(queue []standing, remaining time.Duration) []standing {
	var group []standing
	for _, s := range queue {
		if !s.SharesMachine {
			switch {
			case groupDuration(group)+s.expectedDuration() > remaining:
			case len(group) == 0:
				return []standing{s}
			default:
				remaining -= s.expectedDuration() // It runs after the group.
			}
			continue
		}

		larger := append(slices.Clone(group), s)
		slices.SortStableFunc(larger, func(a, b standing) int { return cmp.Compare(b.expectedDuration(), a.expectedDuration()) })
		if groupDuration(larger) <= remaining {
			group = larger
		}
	}
	return group
}

// groupDuration returns how long a group takes if each part starts as soon as a lane is free.
func groupDuration(group []standing) time.Duration {
	ends := make([]time.Duration, lanes)
	for _, s := range group {
		ends[0] += s.expectedDuration()
		slices.Sort(ends)
	}
	return ends[lanes-1]
}
