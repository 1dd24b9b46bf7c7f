package report

import (
	"math"
	"slices"

	"fairlead.dev/fairlead/test/bench/stats"
)

const (
	// A goal inside a confidence interval is met only if that has minRounds values, and is within
	// maxUncertainty of its median.
	minRounds      = 10
	maxUncertainty = 0.05

	// maxExtension limits the rounds of an undecided measurement, as a multiple of the planned ones.
	maxExtension = 4
)

// NoGoal is the goal of a row that has only a limit.
const NoGoal = -1

type operator string

const (
	atMost  operator = "≤"
	atLeast operator = "≥"
)

func (o operator) holds(value, bound float64) bool {
	if o == atMost {
		return value <= bound
	}
	return value >= bound
}

// Bounds holds the goal and the limit of a row. The zero value has neither.
type Bounds struct {
	Goal, Limit float64

	operator    operator
	allowsZero  bool
	atEverySize bool
}

// AtMost returns the bounds of a result that should be low.
func AtMost(goal, limit float64) Bounds { return Bounds{Goal: goal, Limit: limit, operator: atMost} }

// AtLeast returns the bounds of a result that should be high.
func AtLeast(goal, limit float64) Bounds { return Bounds{Goal: goal, Limit: limit, operator: atLeast} }

// None returns the bounds of a count that must be zero, such as that of failed requests.
func None() Bounds { return AtMost(0, 0).AllowingZero().AtEverySize() }

// Control returns the bounds of a control, which must cause at least the given number of failures.
func Control(failures float64) Bounds {
	return AtLeast(failures, failures).AllowingZero().AtEverySize()
}

// AllowingZero returns bounds for which zero or less is a real result. Otherwise it counts as
// missing, because a broken measurement of time or memory would be within any upper limit.
func (b Bounds) AllowingZero() Bounds {
	b.allowsZero = true
	return b
}

// AtEverySize returns bounds whose limit also fails a trial run.
func (b Bounds) AtEverySize() Bounds {
	b.atEverySize = true
	return b
}

func (b Bounds) hasLimit() bool { return b.operator != "" }

func (b Bounds) hasGoal() bool { return b.hasLimit() && b.Goal != NoGoal }

// GoalVerdict compares a result with its goal. It never affects the exit status.
type GoalVerdict string

// Undecided means that the goal is inside a confidence interval that is too wide.
const (
	Met       GoalVerdict = "met"
	NotMet    GoalVerdict = "not met"
	Undecided GoalVerdict = "undecided"
)

// LimitVerdict compares a result with its limit.
type LimitVerdict string

// Regressed and Missing fail a benchmark. NotApplied marks a limit that a trial run ignores.
const (
	Within     LimitVerdict = "ok"
	Regressed  LimitVerdict = "REGRESSED"
	Missing    LimitVerdict = "MISSING"
	NotApplied LimitVerdict = "not applied"
)

// Verdict evaluates a result. A field is empty if the row lacks that bound.
type Verdict struct {
	Goal  GoalVerdict  `json:"goal,omitempty"`
	Limit LimitVerdict `json:"limit,omitempty"`

	// mayBeNoise is true if the median is beyond the limit, but its interval is not.
	mayBeNoise bool
}

// IsOpen reports whether more rounds could change the verdict.
func (v Verdict) IsOpen() bool { return v.Goal == Undecided || v.mayBeNoise }

// Evaluate compares the interval with the goal, and the median with the limit. A limit already allows
// for noise, so a wide interval cannot excuse a regression.
func (b Bounds) Evaluate(x stats.Interval) Verdict {
	if b.isMissing(x) {
		return Verdict{Limit: Missing}
	}
	if !b.hasLimit() {
		return Verdict{}
	}

	verdict := Verdict{Limit: Within}
	if b.hasGoal() {
		verdict.Goal = b.evaluateGoal(x)
	}
	if !b.operator.holds(x.Median, b.Limit) {
		verdict.Limit = Regressed
		verdict.mayBeNoise = b.operator.holds(x.Low, b.Limit) || b.operator.holds(x.High, b.Limit)
	}
	return verdict
}

// EvaluateRatios evaluates the ratios of values to a baseline from the same rounds.
func (b Bounds) EvaluateRatios(values, baseline []float64) Verdict {
	return b.Evaluate(stats.IntervalOf(stats.Ratios(values, baseline)))
}

func (b Bounds) isMissing(x stats.Interval) bool {
	for _, value := range []float64{x.Low, x.Median, x.High} {
		if math.IsNaN(value) || math.IsInf(value, 0) {
			return true
		}
	}
	mustBePositive := b.hasLimit() && !b.allowsZero
	return x.Count == 0 || mustBePositive && x.Low <= 0
}

func (b Bounds) evaluateGoal(x stats.Interval) GoalVerdict {
	lowMeets := b.operator.holds(x.Low, b.Goal)
	highMeets := b.operator.holds(x.High, b.Goal)
	isPrecise := x.Count >= minRounds && max(x.Median-x.Low, x.High-x.Median) <= maxUncertainty*x.Median
	switch {
	case lowMeets && highMeets:
		return Met
	case !lowMeets && !highMeets:
		return NotMet
	case isPrecise:
		return Met
	}
	return Undecided
}

// NeedsRound reports whether to measure another round, given the verdicts of those that are done. A plan
// with too few rounds for a close ratio is a quick run, which is not extended.
func NeedsRound(done, planned int, verdicts ...Verdict) bool {
	if done < planned {
		return true
	}
	return planned >= minRounds && done < maxExtension*planned && slices.ContainsFunc(verdicts, Verdict.IsOpen)
}
