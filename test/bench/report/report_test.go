package report

import (
	"math"
	"strings"
	"testing"
)

func TestRunWithoutMeasurementsFails(t *testing.T) {
	var r Report
	if r.Err() == nil {
		t.Error("a run without rows passed")
	}

	r.AddFailures("failed requests", 0, 0, None(), "")
	if r.Err() == nil {
		t.Error("a run without requests passed")
	}
}

func TestPrintShowsLimitsAndGoals(t *testing.T) {
	var r Report
	r.AddRatio("ingress", interval(1.06, 1.23, 1.4, 15), AtMost(1, 1.5), "slow")
	r.AddFailures("failed", 2, 100, None(), "")
	r.Add("memory", "MB", math.NaN(), AtMost(NoGoal, 1000), "")
	r.Note("time", "s", 12345, "")

	for format, want := range map[Format]string{
		Table: `
			STATUS     MEASUREMENT  RESULT                           LIMIT   GOAL         DETAILS
			ok         ingress      1.23 (1.06 to 1.4) in 15 rounds  ≤ 1.5   ≤ 1 not met  slow
			REGRESSED  failed       2 of 100                         ≤ 0     ≤ 0 not met
			MISSING    memory       NaN MB                           ≤ 1000
			           time         12345 s`,
		JSON: `{"trial": false, "rows": [
			{"name": "ingress", "result": 1.23, "interval": [1.06, 1.4], "rounds": 15, "operator": "≤", "goal": 1, "limit": 1.5,
				"verdict": {"goal": "not met", "limit": "ok"}, "details": "slow"},
			{"name": "failed", "result": 2, "unit": "of 100", "operator": "≤", "goal": 0, "limit": 0,
				"verdict": {"goal": "not met", "limit": "REGRESSED"}},
			{"name": "memory", "result": null, "unit": "MB", "operator": "≤", "limit": 1000, "verdict": {"limit": "MISSING"}},
			{"name": "time", "result": 12345, "unit": "s"}
		], "samples": [7]}`,
	} {
		var got strings.Builder
		if err := r.Print(&got, format, []int{7}); err != nil {
			t.Fatal(err)
		}
		if withoutSpace(got.String()) != withoutSpace(want) {
			t.Errorf("got:\n%s\nwant:\n%s", got.String(), want)
		}
	}
}

func withoutSpace(text string) string { return strings.Join(strings.Fields(text), "") }

func TestFormatRejectsUnknownName(t *testing.T) {
	var format Format
	if err := format.Set("json"); err != nil || format != JSON {
		t.Errorf("got format %q and error %v, want json", format, err)
	}
	if format.Set("yaml") == nil {
		t.Error("the format yaml was accepted")
	}
}
