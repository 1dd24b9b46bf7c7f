package budget

import (
	"fmt"
	"reflect"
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

func TestVariantsAgreesWithAdmission(t *testing.T) {
	all := manyHostsWithExpressions(30, 1, Edited)
	enough := decide(DefaultBytes, all...).tracker.totalBytes()

	// With the lower limit, the Route that asks for expressions is rejected.
	for _, limit := range []int64{enough, enough - 1} {
		a := decide(limit, all...)
		var admitted, rejected []*lb.Route
		for _, c := range all {
			if a.Result(c.Route.Name).Rejection == "" {
				admitted = append(admitted, c.Route)
			} else {
				rejected = append(rejected, c.Route)
			}
		}

		variants := Variants(admitted, rejected)
		for _, r := range admitted {
			if got, want := variants[r], a.Result(r.Name).Route; !reflect.DeepEqual(got, want) {
				t.Errorf("%s with %d rejected Routes: got %+v, want %+v", r.Name, len(rejected), got, want)
			}
		}
	}
}
