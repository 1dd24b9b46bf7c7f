package budget

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// costlyRoutes returns Routes that each repeat an expression in restricted rules.
func costlyRoutes(count, rulesEach int, expression string) (routes []Candidate) {
	for i := range count {
		list := allowListed(prefixes(rulesEach))
		for _, rule := range list {
			rule.PathType = lb.PathRegex
			rule.Path = expression
			rule.RewritePath = "/$1$2$3$4$5$6$7$8$9"
		}
		routes = append(routes, candidate(fmt.Sprint("costly", i), int64(i), onHost(fmt.Sprintf("h%d.test", i), list)))
	}
	return routes
}

func TestAnalysisEndsAtAGuardThatCannotFit(t *testing.T) {
	expression := "/" + strings.Repeat("(.)", 9) + strings.Repeat(`\w`, 150) + strings.Repeat("[ -~]", 110) + "x"
	allocations := func(rules int) float64 {
		routes := costlyRoutes(1, rules, expression)
		return testing.AllocsPerRun(1, func() { decide(DefaultBytes, routes...) })
	}

	// The bound is relative, because the race detector adds allocations.
	if one, many := allocations(1), allocations(1200); many > 2*one {
		t.Errorf("got %.0f allocations for 1,200 rules, want at most twice the %.0f for one", many, one)
	}
}

func TestManyRoutesDoNotMultiplyTheAnalysis(t *testing.T) {
	routes := append(costlyRoutes(200, 1, "/[ab]*a[ab]{50}"), candidate("plain", 1000, onHost("plain.test", prefixes(2))))
	a := decide(DefaultBytes, routes...)

	last := a.Result("costly199")
	if !strings.Contains(last.Rejection, "to analyze") {
		t.Fatalf("got the rejection %q, want the Route not to be analyzed", last.Rejection)
	}
	if last.Route == nil || !lb.RefusesHost(last.Route.Hosts[0].Rules) {
		t.Error("the host of a restricted rule stays open")
	}
	if got := a.Result("plain"); got.Rejection+got.Warning != "" {
		t.Errorf("got %+v, want a Route without expressions to be served", got)
	}

	slices.Reverse(routes)
	reversed := decide(DefaultBytes, routes...)
	for _, c := range routes {
		if name := c.Route.Name; a.Result(name).Rejection != reversed.Result(name).Rejection {
			t.Errorf("the result for %s depends on the order of arrival", name)
		}
	}
}
