package cli

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Symbol returns the character that represents s in text output.
func (s State) Symbol() string {
	return map[State]string{OK: "✓", Warning: "!", Waiting: "…", Broken: "✗", Skipped: "–"}[s]
}

func (s State) isFailing() bool { return s == Broken || s == Waiting }

// rank orders states by severity. Lower is more severe.
func rank(s State) int {
	return map[State]int{Broken: 0, Waiting: 1, Warning: 2, OK: 3, Skipped: 4}[s]
}

// Compare orders states with the most severe first.
func (s State) Compare(other State) int { return rank(s) - rank(other) }

func worse(a, b State) State {
	if rank(b) < rank(a) {
		return b
	}
	return a
}

// conclude sets e.Served to true if no stage of the explanation is failing. If several are failing,
// only the first one keeps its suggested fix.
func (e *Explanation) conclude() {
	e.Served = true
	for i := range e.Stages {
		r := &e.Stages[i]
		if !r.State.isFailing() {
			continue
		}
		if e.Served {
			e.Served = false
			if r.Fix == "" {
				r.Fix = Fix(r.Reason)
			}
			continue
		}
		r.Fix = ""
	}
}

// FirstFailure returns the first broken or waiting stage, or nil.
func (e *Explanation) FirstFailure() *Stage {
	for i := range e.Stages {
		if e.Stages[i].State.isFailing() {
			return &e.Stages[i]
		}
	}
	return nil
}

// fromCondition copies c into r. The state is OK if c is true, and failureState otherwise.
func (r *Stage) fromCondition(c *metav1.Condition, failureState State) {
	r.Reason, r.Message = c.Reason, c.Message
	if !c.LastTransitionTime.IsZero() {
		r.Since = &c.LastTransitionTime
	}
	if c.Status == metav1.ConditionTrue {
		r.State = OK
	} else {
		r.State = failureState
	}
}
