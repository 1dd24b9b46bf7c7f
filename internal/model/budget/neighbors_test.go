package budget

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// manyHostsWithExpressions returns Routes that each have plain paths on all hosts, and one Route for each host that
// turns those paths into expressions.
func manyHostsWithExpressions(followers, hosts int, standing Standing) (all []Candidate) {
	for i := range followers {
		list := subdomains(hosts, lb.VirtualHost{})
		for j := range list {
			list[j].Rules = rules(3, lb.PathPrefix, fmt.Sprintf("/route-%d/host-%d/%%d", i, j))
			for _, rule := range list[j].Rules {
				rule.Style = &lb.StyleChange{Written: rule.Path, Rank: len(rule.Path)}
			}
		}
		all = append(all, candidate(fmt.Sprint("plain-", i), int64(len(all)), list))
	}

	for i, host := range subdomains(hosts, lb.VirtualHost{PathsAreExpressions: true, Rules: rules(1, lb.PathRegex, "/%d(.*)")}) {
		c := candidate(fmt.Sprint("regex-", i), int64(len(all)), []lb.VirtualHost{host})
		c.Standing = standing
		all = append(all, c)
	}
	return all
}

func TestRouteWithManyHostsIsNotMeasuredForEachNeighbor(t *testing.T) {
	for _, standing := range []Standing{Unchanged, Edited} {
		all := manyHostsWithExpressions(10, 100, standing)
		a := decide(DefaultBytes, all...)

		for _, c := range all {
			name := c.Route.Name
			if result := a.Result(name); result.Rejection != "" || len(a.entries[name].variants) > 1 {
				t.Fatalf("%s has %d variants and the rejection %q, want at most one and none", name, len(a.entries[name].variants), result.Rejection)
			}
		}
	}
}

func TestEditedRouteThatAsksForExpressionsPaysForThem(t *testing.T) {
	all := manyHostsWithExpressions(30, 1, Edited)
	a := decide(DefaultBytes, all...)
	limit := a.tracker.totalBytes() - 1

	a = decide(limit, all...)
	for _, c := range all {
		if isRejected := a.Result(c.Route.Name).Rejection != ""; isRejected != (c.Standing == Edited) {
			t.Errorf("%s is rejected: %t", c.Route.Name, isRejected)
		}
	}
}
