// Package output holds what the results of all commands share: states, stages, suggested fixes, and
// the text, JSON and YAML formats.
//
// Start with Stage and State in stage.go, and Printer in text.go.
package output

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// State is the outcome of a stage or check.
type State string

const (
	// OK means that no action is needed.
	OK State = "ok"
	// Warning means that traffic is served, but something needs attention.
	Warning State = "warning"
	// Waiting means that an operation is still in progress.
	Waiting State = "waiting"
	// Broken means that a failure needs to be fixed.
	Broken State = "broken"
	// Skipped means that the stage or check was not evaluated.
	Skipped State = "skipped"
)

// Symbol returns the character that represents s in text output.
func (s State) Symbol() string {
	return map[State]string{OK: "✓", Warning: "!", Waiting: "…", Broken: "✗", Skipped: "–"}[s]
}

// IsFailing reports whether s is Broken or Waiting.
func (s State) IsFailing() bool { return s == Broken || s == Waiting }

// rank orders states by severity. Lower is more severe.
func rank(s State) int {
	return map[State]int{Broken: 0, Waiting: 1, Warning: 2, OK: 3, Skipped: 4}[s]
}

// Compare orders states with the most severe first.
func (s State) Compare(other State) int { return rank(s) - rank(other) }

// Worse returns the more severe of two states.
func Worse(a, b State) State {
	if rank(b) < rank(a) {
		return b
	}
	return a
}

// StateIf returns s if bad is true, and OK otherwise.
func StateIf(bad bool, s State) State {
	if bad {
		return s
	}
	return OK
}

// Stage is one step of an explanation, such as address allocation.
type Stage struct {
	Name   string `json:"name"`
	State  State  `json:"state"`
	Reason string `json:"reason,omitempty"`
	// Message describes the state or the cause of a failure.
	Message string `json:"message,omitempty"`
	// Evidence holds supporting details, such as the result on each proxy.
	Evidence []Evidence `json:"evidence,omitempty"`
	// Since is the time of the last state change, if known.
	Since *metav1.Time `json:"since,omitempty"`
	// Fix is the suggested remedy. It is set only on the first broken or waiting stage.
	Fix string `json:"fix,omitempty"`
}

// Evidence is one finding that supports a stage's state.
type Evidence struct {
	State State        `json:"state"`
	Text  string       `json:"text"`
	Since *metav1.Time `json:"since,omitempty"`
}

// FromCondition copies c into r. The state is OK if c is true, and failureState otherwise.
func (r *Stage) FromCondition(c *metav1.Condition, failureState State) {
	r.Reason, r.Message = c.Reason, c.Message
	if c.LastTransitionTime.Unix() > 0 { // The default conditions of Gateway API are dated 1970.
		r.Since = &c.LastTransitionTime
	}
	if c.Status == metav1.ConditionTrue {
		r.State = OK
	} else {
		r.State = failureState
	}
}
