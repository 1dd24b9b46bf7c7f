package budget

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The manager and the proxies serve no other tenant while they measure a Route.
func TestRepeatedExpressionDoesNotMultiplyTheWorkForGuards(t *testing.T) {
	allocations := func(count int) float64 {
		list := prefixes(count)
		for i, rule := range list {
			rule.PathType = lb.PathRegex
			rule.Path = "/" + strings.Repeat("(.)", 9) + strings.Repeat("[0-9]", 180)
			rule.RewritePath = fmt.Sprintf("/%d/$1$2$3$4$5$6$7$8$9", i)
		}
		return testing.AllocsPerRun(1, func() {
			if decide(DefaultBytes, candidate("web", 1, onHost("a.test", list))).Result("web").Rejection == "" {
				t.Errorf("%d rules are accepted", count)
			}
		})
	}

	if few, many := allocations(100), allocations(500); many > 1.2*few {
		t.Errorf("got %.0f allocations for 100 rules and %.0f for 500, want about the same", few, many)
	}
}
