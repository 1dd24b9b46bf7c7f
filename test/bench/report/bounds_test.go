package report

import (
	"math"
	"slices"
	"testing"

	"fairlead.dev/fairlead/test/bench/stats"
)

func interval(low, median, high float64, rounds int) stats.Interval {
	return stats.Interval{Low: low, Median: median, High: high, Count: rounds}
}

func TestGoalInsideIntervalNeedsPrecision(t *testing.T) {
	for _, c := range []struct {
		bounds Bounds
		x      stats.Interval
		want   GoalVerdict
	}{
		{AtLeast(0.95, 0.8), interval(0.95, 1.2, 2, 6), Met},
		{AtLeast(0.95, 0.8), interval(0.92, 0.93, 0.94, 10), NotMet},
		{AtLeast(0.95, 0.8), interval(0.91, 0.94, 0.97, 10), Met},
		{AtLeast(0.95, 0.8), interval(0.91, 0.94, 0.97, 9), Undecided},
		{AtLeast(0.95, 0.8), interval(0.89, 0.94, 0.99, 15), Undecided},
		{AtMost(2, 5), interval(1, 1.5, 2, 10), Met},
		{AtMost(2, 5), interval(2.1, 3, 4, 10), NotMet},
		{AtMost(2, 5), single(2.01), NotMet},
		{AtMost(2, 5), stats.Interval{}, ""},
		{AtMost(NoGoal, 5), single(1), ""},
	} {
		if got := c.bounds.Evaluate(c.x).Goal; got != c.want {
			t.Errorf("%+v with %+v is %q, want %q", c.bounds, c.x, got, c.want)
		}
	}
}

func TestOnlyLimitsAndMissingResultsFailRun(t *testing.T) {
	oneNaN := append(slices.Repeat([]float64{1}, 20), math.NaN())
	noBaseline := stats.Ratios([]float64{1, 1, 1}, []float64{1, 1, 0})
	for _, c := range []struct {
		name        string
		bounds      Bounds
		x           stats.Interval
		full, trial LimitVerdict
	}{
		{"goal not met", AtMost(1, 1.5), interval(1.06, 1.23, 1.6, 15), Within, NotApplied},
		{"at the upper limit", AtMost(1, 1.5), single(1.5), Within, NotApplied},
		{"at the lower limit", AtLeast(1, 0.8), single(0.8), Within, NotApplied},
		{"goal met beyond the limit", AtMost(200, 12), single(13), Regressed, NotApplied},
		{"limit inside a precise interval", AtLeast(1, 0.95), interval(0.91, 0.94, 0.97, 10), Regressed, NotApplied},
		{"no goal", AtLeast(NoGoal, 0.3), single(0.2), Regressed, NotApplied},
		{"no failures", None(), single(0), Within, Within},
		{"one failure", None(), single(1), Regressed, Regressed},
		{"control fails", Control(1), single(1), Within, Within},
		{"control succeeds", Control(1), single(0), Regressed, Regressed},
		{"no rounds", None(), stats.Interval{}, Missing, Missing},
		{"zero", AtMost(1, 2), single(0), Missing, Missing},
		{"infinity", AtLeast(1, 1), single(math.Inf(1)), Missing, Missing},
		{"NaN in one round", AtMost(1, 2), stats.IntervalOf(oneNaN), Missing, Missing},
		{"no baseline in one round", AtMost(1, 2), stats.IntervalOf(noBaseline), Missing, Missing},
		{"NaN without bounds", Bounds{}, single(math.NaN()), Missing, Missing},
		{"zero without bounds", Bounds{}, single(0), "", ""},
	} {
		for isTrial, want := range map[bool]LimitVerdict{false: c.full, true: c.trial} {
			r := Report{IsTrial: isTrial}
			r.AddRatio(c.name, c.x, c.bounds, "")

			got := r.rows[0].verdict.Limit
			wantErr := want == Regressed || want == Missing
			if err := r.Err(); got != want || (err != nil) != wantErr {
				t.Errorf("%s (trial: %t): got %q and error %v, want %q", c.name, isTrial, got, err, want)
			}
		}
	}
}

func TestOnlyUndecidedMeasurementGetsMoreRounds(t *testing.T) {
	for _, c := range []struct {
		name          string
		x             stats.Interval
		planned, want int
	}{
		{"goal met", interval(1, 1.5, 2, 10), 10, 10},
		{"goal not met", interval(3, 4, 6, 10), 10, 10},
		{"goal undecided", interval(1, 2, 3, 10), 10, 40},
		{"goal undecided in a quick run", interval(1, 2, 3, 6), 6, 6},
		{"possible regression", interval(4, 6, 7, 10), 10, 40},
		{"clear regression", interval(6, 7, 8, 10), 10, 10},
	} {
		done := 0
		for NeedsRound(done, c.planned, Verdict{Goal: Met}, AtMost(2, 5).Evaluate(c.x)) {
			done++
		}
		if done != c.want {
			t.Errorf("%s: got %d rounds, want %d", c.name, done, c.want)
		}
	}
}
