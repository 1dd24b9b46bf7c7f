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
	DesiredStatePrefix = "desired-state.fairlead.dev/"
	// ObservedStatePrefix is for an ObservedState, optionally followed by a colon and a message. The
	// external controller writes this annotation, and the manager removes it whenever the desired
	// state changes.
	ObservedStatePrefix = "observed-state.fairlead.dev/"
)

// ObservedState is a Machine's state as reported by an external load balancer controller. Unknown
// values are ignored.
type ObservedState string

const (
	// ObservedHealthy means that a Serving Machine receives traffic and passes its health check, if
	// any.
	ObservedHealthy ObservedState = "Healthy"
	// ObservedUnhealthy means that a Serving Machine receives no traffic or fails its health check.
	ObservedUnhealthy ObservedState = "Unhealthy"
	// ObservedGone means that a Draining Machine receives no new connections and has none open.
	ObservedGone ObservedState = "Gone"
)

// DesiredStateIn returns the desired state annotation for a LoadBalancer, or Absent if it is not
// set.
func DesiredStateIn(annotations map[string]string, loadBalancer string) v1alpha1.TargetState {
	return v1alpha1.TargetState(annotations[DesiredStatePrefix+loadBalancer])
}

// ObservedStateIn returns the state and message in the observed state annotation for a
// LoadBalancer.
func ObservedStateIn(annotations map[string]string, loadBalancer string) (ObservedState, string) {
	state, text, _ := strings.Cut(annotations[ObservedStatePrefix+loadBalancer], ":")
	return ObservedState(strings.TrimSpace(state)), strings.TrimSpace(text)
}

// setDesiredState sets the desired state annotation, or removes it for Absent. A change also
// removes the observed state, which referred to the previous desired state.
func setDesiredState(annotations map[string]string, loadBalancer string, desired v1alpha1.TargetState) {
	if DesiredStateIn(annotations, loadBalancer) == desired {
		return
	}
	delete(annotations, ObservedStatePrefix+loadBalancer)
	delete(annotations, DesiredStatePrefix+loadBalancer)
	if desired != Absent {
		annotations[DesiredStatePrefix+loadBalancer] = string(desired)
	}
}

// ObserveAnnotations returns the health or drain status that an external load balancer controller
// wrote to a Machine's annotations. observer names that controller in messages. draining says
// whether the target should be draining. The status is ignored unless the Machine's desired state
// annotation agrees with draining.
func ObserveAnnotations(annotations map[string]string, loadBalancer, observer string, draining bool) TargetObservation {
	s := TargetObservation{Observer: observer}
	desired := DesiredStateIn(annotations, loadBalancer)
	observed, text := ObservedStateIn(annotations, loadBalancer)
	if draining {
		if s.Drained = desired == v1alpha1.TargetDraining && observed == ObservedGone; s.Drained {
			return s
		}
		s.WaitReason = "the Machine does not have the annotation " + ObservedStatePrefix + loadBalancer + ": " + string(ObservedGone) + " yet"
		if desired == v1alpha1.TargetDraining && observed != "" {
			s.WaitReason += "; the current value is " + diag.Truncate(annotations[ObservedStatePrefix+loadBalancer], 200)
		}
		return s
	}
	switch {
	case desired != v1alpha1.TargetServing:
	case observed == ObservedHealthy:
		s.Live, s.Healthy = 1, 1
	case observed == ObservedUnhealthy, observed == ObservedGone:
		s.Live, s.Unhealthy, s.UnhealthyReason = 1, 1, string(observed)
		if text != "" {
			s.UnhealthyReason = diag.Truncate(text, 200)
		}
	}
	return s
}
