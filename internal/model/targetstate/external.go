package targetstate

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Fairlead communicates with the controller of an externally managed load balancer through two
// Machine annotations. Each key is one of these prefixes followed by the LoadBalancer's name.
const (
	// DesiredStatePrefix starts the key of the annotation that holds the Machine's desired state,
	// Serving or Draining. Only the manager writes this annotation.
	DesiredStatePrefix = "desired-state.fairlead.dev/"
	// ObservedStatePrefix starts the key of the annotation that holds an ObservedState, optionally
	// followed by a colon and a message. The external controller writes this annotation, and the
	// manager removes it whenever the desired state changes.
	ObservedStatePrefix = "observed-state.fairlead.dev/"
)

// ObservedState is a Machine's state as reported by an external load balancer controller. Unknown
// values are ignored.
type ObservedState string

const (
	// ObservedHealthy means that a Machine whose desired state is Serving receives traffic and passes
	// its health check, if any.
	ObservedHealthy ObservedState = "Healthy"
	// ObservedUnhealthy means that a Machine whose desired state is Serving receives no traffic or
	// fails its health check.
	ObservedUnhealthy ObservedState = "Unhealthy"
	// ObservedGone means that a Machine whose desired state is Draining receives no new connections
	// and has none open.
	ObservedGone ObservedState = "Gone"
)

// DesiredStateIn returns a Machine's desired state in the named LoadBalancer, read from the
// Machine's annotations. It returns Absent if the annotation is not set.
func DesiredStateIn(annotations map[string]string, loadBalancer string) v1alpha1.TargetState {
	return v1alpha1.TargetState(annotations[DesiredStatePrefix+loadBalancer])
}

// ObservedStateIn returns the state and message that the external controller of the named
// LoadBalancer wrote to a Machine's annotations.
func ObservedStateIn(annotations map[string]string, loadBalancer string) (ObservedState, string) {
	state, text, _ := strings.Cut(annotations[ObservedStatePrefix+loadBalancer], ":")
	return ObservedState(strings.TrimSpace(state)), strings.TrimSpace(text)
}

// setDesiredState sets the annotation that tells an external load balancer controller the desired
// state of a Machine, or removes it if desired is Absent. If the state changes, the controller's
// observed state annotation is stale and is removed too.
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
// whether the target should be draining. If the Machine's desired state annotation does not reflect
// this yet, the controller's status is stale and is ignored.
func ObserveAnnotations(annotations map[string]string, loadBalancer, observer string, draining bool) TargetObservation {
	s := TargetObservation{Observer: observer}
	desired := DesiredStateIn(annotations, loadBalancer)
	observed, text := ObservedStateIn(annotations, loadBalancer)
	if draining {
		s.Drained = desired == v1alpha1.TargetDraining && observed == ObservedGone
		if s.Drained {
			return s
		}
		s.WaitReason = "the Machine does not have the annotation " + ObservedStatePrefix + loadBalancer + ": " + string(ObservedGone) + " yet"
		if desired == v1alpha1.TargetDraining && observed != "" {
			s.WaitReason += "; the current value is " + diagnostic.Truncate(annotations[ObservedStatePrefix+loadBalancer], 200)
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
			s.UnhealthyReason = diagnostic.Truncate(text, 200)
		}
	}
	return s
}
