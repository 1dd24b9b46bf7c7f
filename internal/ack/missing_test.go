package ack

import (
	"slices"
	"testing"
	"time"
)

func TestEvaluateMissing(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	day, soon, past := now.Add(OrphanRetention), now.Add(time.Minute), now.Add(-time.Second)
	for name, c := range map[string]struct {
		noted   Missing
		missing []string
		want    Missing
		over    bool
	}{
		"none is missing":            {},
		"holders reappear":           {noted: Missing{[]string{"a/x"}, soon}},
		"one is missing":             {missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, day}},
		"still":                      {noted: Missing{[]string{"a/x"}, soon}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, soon}},
		"retention expired":          {noted: Missing{[]string{"a/x"}, past}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, past}, over: true},
		"second holder goes missing": {noted: Missing{[]string{"a/x"}, past}, missing: []string{"b/y", "a/x"}, want: Missing{[]string{"a/x", "b/y"}, day}},
		"one of two is back":         {noted: Missing{[]string{"a/x", "b/y"}, soon}, missing: []string{"b/y"}, want: Missing{[]string{"b/y"}, soon}},
		"unparsable deadline":        {noted: Missing{[]string{"a/x"}, time.Time{}}, missing: []string{"a/x"}, want: Missing{[]string{"a/x"}, day}},
	} {
		got, expired := EvaluateMissing(c.noted, c.missing, now)
		if !slices.Equal(got.Holders, c.want.Holders) || !got.Until.Equal(c.want.Until) || expired != c.over {
			t.Errorf("%s: got %+v, expired %v", name, got, expired)
		}
	}
}
