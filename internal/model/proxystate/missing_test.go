package proxystate

import (
	"slices"
	"testing"
	"time"
)

func TestEvaluateMissing(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	day, soon, past := now.Add(OrphanRetention), now.Add(time.Minute), now.Add(-time.Second)
	for name, c := range map[string]struct {
		recorded Missing
		missing  []string
		want     Missing
		expired  bool
	}{
		"none is missing":            {},
		"holders reappear":           {recorded: Missing{[]string{"a/x"}, soon}},
		"one is missing":             {missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, day}},
		"still":                      {recorded: Missing{[]string{"a/x"}, soon}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, soon}},
		"retention expired":          {recorded: Missing{[]string{"a/x"}, past}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, past}, expired: true},
		"second holder goes missing": {recorded: Missing{[]string{"a/x"}, past}, missing: []string{"b/y", "a/x"}, want: Missing{[]string{"a/x", "b/y"}, day}},
		"one of two is back":         {recorded: Missing{[]string{"a/x", "b/y"}, soon}, missing: []string{"b/y"}, want: Missing{[]string{"b/y"}, soon}},
		"unparsable deadline":        {recorded: Missing{[]string{"a/x"}, time.Time{}}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, day}},
	} {
		got, expired := EvaluateMissing(c.recorded, c.missing, now)
		if !slices.Equal(got.Holders, c.want.Holders) || !got.Until.Equal(c.want.Until) || expired != c.expired {
			t.Errorf("%s: got %+v, expired %v", name, got, expired)
		}
	}
}
