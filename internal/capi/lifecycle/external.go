package lifecycle

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
)

// Fairlead communicates with the controller of an externally managed load balancer through two
// Machine annotations. Each key is one of these prefixes followed by the LoadBalancer's name.
const (
	// DesiredStatePrefix is for the Machine's desired state, Serving or Draining. Only the manager
	// writes this annotation.
	WantedPrefix = "desired-state.fairlead.dev/"
	// ObservedStatePrefix is for an ObservedState, optionally followed by a colon and a message. The
	// external controller writes this annotation, and the manager removes it whenever the desired
	// state changes.
	AnswerPrefix = "observed-state.fairlead.dev/"
)

// ObservedState is a Machine's state as reported by an external load balancer controller. Unknown
// values are ignored.
type Answer string

const (
	// ObservedHealthy means that a Serving Machine receives traffic and passes its health check, if
	// any.
	AnswerHealthy Answer = "Healthy"
	// ObservedUnhealthy means that a Serving Machine receives no traffic or fails its health check.
	AnswerUnhealthy Answer = "Unhealthy"
	// ObservedGone means that a Draining Machine receives no new connections and has none open.
	AnswerGone Answer = "Gone"
)

// DesiredStateIn returns the desired state annotation for a LoadBalancer, or Absent if it is not
// set.
func WantedIn(annotations map[string]string, loadBalancer string) v1alpha1.TargetState {
	return v1alpha1.TargetState(annotations[WantedPrefix+loadBalancer])
}

// ObservedStateIn returns the state and message in the observed state annotation for a
// LoadBalancer.
func AnswerIn(annotations map[string]string, loadBalancer string) (Answer, string) {
	word, text, _ := strings.Cut(annotations[AnswerPrefix+loadBalancer], ":")
	return Answer(strings.TrimSpace(word)), strings.TrimSpace(text)
}

// setDesiredState sets the desired state annotation, or removes it for Absent. A change also
// removes the observed state, which referred to the previous desired state.
func ask(annotations map[string]string, loadBalancer string, wanted v1alpha1.TargetState) {
	if WantedIn(annotations, loadBalancer) == wanted {
		return
	}
	delete(annotations, AnswerPrefix+loadBalancer)
	delete(annotations, WantedPrefix+loadBalancer)
	if wanted != Absent {
		annotations[WantedPrefix+loadBalancer] = string(wanted)
	}
}

// ObserveAnnotations builds an observation from the state that an external controller, named by
// observer, reported on a Machine. It ignores the report unless the desired state annotation
// matches draining, which is the target's current state in its TargetGroup.
func Answered(annotations map[string]string, loadBalancer, by string, draining bool) Sight {
	s := Sight{By: by}
	asked := WantedIn(annotations, loadBalancer)
	answer, text := AnswerIn(annotations, loadBalancer)
	if draining {
		if s.Gone = asked == v1alpha1.TargetDraining && answer == AnswerGone; s.Gone {
			return s
		}
		s.Waits = "the Machine does not have the annotation " + AnswerPrefix + loadBalancer + ": " + string(AnswerGone) + " yet"
		if asked == v1alpha1.TargetDraining && answer != "" {
			s.Waits += "; the current value is " + diag.Truncate(annotations[AnswerPrefix+loadBalancer], 200)
		}
		return s
	}
	switch {
	case asked != v1alpha1.TargetServing:
	case answer == AnswerHealthy:
		s.Live, s.Healthy = 1, 1
	case answer == AnswerUnhealthy, answer == AnswerGone:
		s.Live, s.Unhealthy, s.Why = 1, 1, string(answer)
		if text != "" {
			s.Why = diag.Truncate(text, 200)
		}
	}
	return s
}
