package targetstate

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// State is the lifecycle state of a target, as shown in status.targets[].state and
// StatusAnnotation. It is empty for a new target. The package documentation describes the values.
type State string

const (
	Waiting   State = "waiting"
	Adding    State = "adding"
	Active    State = "active"
	Unhealthy State = "unhealthy"
	Disabling State = "disabling"
	Disabled  State = "disabled"
	Updating  State = "updating"
	Removing  State = "removing"
	Removed   State = "removed"
)

// States returns all valid states.
func States() []State {
	return []State{Waiting, Adding, Active, Unhealthy, Disabling, Disabled, Updating, Removing, Removed}
}

// Reasons that explain a target's state.
const (
	// ReasonNoAddress: the Machine or Node has no usable address. Check spec.addressTypes, or set the
	// Machine annotation fairlead.dev/target-address.
	ReasonNoAddress = "NoAddress"
	// ReasonWaitingForHook: the target will be added once its Machine has the hook that delays
	// deletion until connections are drained.
	ReasonWaitingForHook = "WaitingForHook"
	// ReasonHealthCheckPending: no proxy has reported a health check result for the target yet.
	ReasonHealthCheckPending = "HealthCheckPending"
	// ReasonHealthCheckFailed: the target fails its health check. Check the server on the target, or fix
	// spec.healthCheck.
	ReasonHealthCheckFailed = "HealthCheckFailed"
	// ReasonPartiallyHealthy: only some proxies report the target as healthy. Check that all proxies can
	// reach it.
	ReasonPartiallyHealthy = "PartiallyHealthy"
	// ReasonNoProxies: no live proxy is reporting the target's health.
	ReasonNoProxies = "NoProxies"
	// ReasonLastActiveTarget: the drain is postponed because this is the last active target.
	ReasonLastActiveTarget = "LastActiveTarget"
	// ReasonDraining: the proxies named in the message may still send traffic to the target or have
	// open connections to it.
	ReasonDraining = "Draining"
	// ReasonUpdating: the target is drained because its Machine is being updated in place.
	ReasonUpdating = "Updating"
	// ReasonScalingDown: the cluster autoscaler is about to delete the target's Node.
	ReasonScalingDown = "ScalingDown"
	// ReasonLeavingEtcd: the target is drained because its control plane provider is removing the
	// Machine from etcd.
	ReasonLeavingEtcd = "LeavingEtcd"
	// ReasonMaxWaitExceeded: the Machine's deletion was allowed to proceed because
	// spec.machineHooks.maxWait elapsed before all proxies had drained the Machine's connections.
	ReasonMaxWaitExceeded = "MaxWaitExceeded"
	// ReasonFrozen: the target is left unchanged, for example because its Machine or Cluster is
	// paused. The message gives the cause.
	ReasonFrozen = "Frozen"
)

// Cause says why Fairlead drains a target without a user's request: its Machine is being updated in
// place or is leaving etcd, or its Node is about to be removed by the autoscaler.
type Cause string

const (
	// NoCause means that nothing requires a drain.
	NoCause Cause = ""
	// InPlaceUpdate means that the Machine's Updating condition is true.
	InPlaceUpdate Cause = "InPlaceUpdate"
	// ScaleDown means that the Node has ScaleDownTaint.
	ScaleDown Cause = "ScaleDown"
	// LeavingEtcd means that the Machine has EtcdLeavingAnnotation.
	LeavingEtcd Cause = "LeavingEtcd"
)

// EtcdLeavingAnnotation is set to "true" by the Talos control plane provider before it removes a
// Machine from etcd. The provider can do so before it deletes the Machine, which is too early for a
// deletion hook.
const EtcdLeavingAnnotation = "controlplane.cluster.x-k8s.io/etcd-leaving"

// Absent is the state of a target that is not listed in any TargetGroup.
const Absent v1alpha1.TargetState = ""

// LoadBalancer holds the settings and state that apply to all targets of a LoadBalancer.
type LoadBalancer struct {
	// FrozenReason, if not empty, stops all changes to the targets and says why, for example "the
	// Cluster is paused".
	FrozenReason string
	// Deleting is true if the LoadBalancer is being deleted.
	Deleting bool
	// ClusterDeleting is true if the Cluster or its control plane object is being deleted.
	ClusterDeleting bool
	// HooksEnabled is true if a hook blocks the deletion of each Machine until it is drained. It is
	// always false for Nodes.
	HooksEnabled bool
	// MaxWait limits how long a hook blocks the deletion of a draining Machine.
	MaxWait time.Duration
	// ReleaseOnMaxWait lets a Machine's deletion proceed after MaxWait. If false, the deletion stays
	// blocked until the Machine is drained.
	ReleaseOnMaxWait bool
}

// Target is the observed state of one Machine or Node behind one LoadBalancer.
type Target struct {
	Name string

	// The following fields come from the Machine or Node.

	// Selected is true if the LoadBalancer selects the object.
	Selected bool
	// Deleting is true if the object has a deletion timestamp.
	Deleting bool
	// MachineUnhealthy is true if the Machine failed its MachineHealthCheck. It may still serve
	// traffic and need draining, for example if only the kubelet died.
	MachineUnhealthy bool
	// Disabled is true if a user has set the disabled annotation.
	Disabled bool
	// Cause is set if the target should drain although no user requested it.
	Cause Cause
	// HasAddress is true if the object has a usable address.
	HasAddress bool
	// HasHook is true if the Machine has this LoadBalancer's deletion hook.
	HasHook bool

	// The following fields describe the target in the data plane.

	// GroupState is the target's current state in its TargetGroup.
	GroupState v1alpha1.TargetState
	// Observation summarizes what the proxies report about the target's health and drain progress.
	Observation TargetObservation
	// PreviousState is the last recorded lifecycle state.
	PreviousState State
	// Waited is how long the target has been waiting to be removed. It is compared with MaxWait.
	Waited time.Duration
}

// Decision holds a target's lifecycle state and the changes to apply to it.
type Decision struct {
	// State is the target's new lifecycle state. It is empty for a new target whose Machine or
	// Cluster is paused.
	State           State
	Reason, Message string
	// DesiredGroupState is the state to write to the TargetGroup.
	DesiredGroupState v1alpha1.TargetState
	// DesiredExternalState is the value of the Machine's desired state annotation, which an external
	// load balancer controller reads. Absent removes the annotation.
	DesiredExternalState v1alpha1.TargetState
	// Hook is true if the Machine should have the deletion hook. Callers must add hooks before they
	// update the TargetGroup, and remove hooks afterward.
	Hook bool
}

// EffectiveWait returns how much of elapsed counts toward MaxWait, the limit on blocking a
// Machine's deletion. No time counts while changes to the target are paused. At most half of
// MaxWait counts while the target is serving, which leaves the other half for draining.
func EffectiveWait(l LoadBalancer, elapsed time.Duration, paused, serves bool) time.Duration {
	switch {
	case paused || l.FrozenReason != "":
		return 0
	case serves:
		return min(elapsed, l.MaxWait/2)
	}
	return elapsed
}

// Decide returns a decision for each target of a LoadBalancer, in the same order. It is
// deterministic.
func Decide(l LoadBalancer, targets []Target) []Decision {
	s := countRemaining(l, targets)
	out := make([]Decision, len(targets))
	for i := range targets {
		out[i] = decide(l, &targets[i], s)
	}
	return out
}

// targetCounts counts the targets that are staying in the load balancer, as opposed to being
// drained.
type targetCounts struct {
	// active counts the targets that accept connections now, and pending those that may do so later.
	active, pending int
}

// countRemaining counts the targets that are meant to keep serving: those that are already active, and those that
// are not yet. The counts keep the last active target from being drained too early.
func countRemaining(l LoadBalancer, targets []Target) targetCounts {
	var s targetCounts
	for i := range targets {
		m := &targets[i]
		switch {
		case m.shouldRemove(l) || m.Disabled || m.Cause != NoCause:
		case m.isActive():
			s.active++
		default:
			s.pending++
		}
	}
	return s
}

// shouldRemove reports whether the target must be removed permanently.
func (m *Target) shouldRemove(l LoadBalancer) bool { return m.Deleting || !m.Selected || l.Deleting }

// isActive reports whether the target is serving and healthy on at least one live proxy.
func (m *Target) isActive() bool {
	return m.GroupState == v1alpha1.TargetServing && m.Observation.Healthy > 0
}

// isDrained reports whether all proxies have confirmed the drain, or the target never received
// traffic.
func (m *Target) isDrained(l LoadBalancer) bool {
	return m.GroupState == v1alpha1.TargetDraining && m.Observation.Drained || m.GroupState == Absent && !m.wasListed() && !m.mayBeListed(l)
}

// mayBeListed reports whether the target may have just been added to a TargetGroup without the
// cache showing it. It returns false if deletion hooks are enabled, because the Machine is then
// annotated before it is added to a TargetGroup, and wasListed detects that.
func (m *Target) mayBeListed(l LoadBalancer) bool {
	return !l.HooksEnabled && m.HasAddress && (m.PreviousState == "" || m.PreviousState == Waiting)
}

// wasListed reports whether the target's previous state shows that it may have received traffic
// through a TargetGroup and has not been drained since.
func (m *Target) wasListed() bool {
	switch m.PreviousState {
	case "", Waiting, Removed, Disabled:
		return m.GroupState != Absent || m.HasHook
	}
	return true
}

// decide returns the next state of one Machine or Node behind a LoadBalancer: its entry in the TargetGroup, and
// whether it needs the hook that delays its deletion. s counts the targets that are meant to keep serving. Nothing
// changes while l has a FrozenReason.
func decide(l LoadBalancer, m *Target, s targetCounts) Decision {
	if l.FrozenReason != "" {
		return Decision{State: m.PreviousState, Reason: ReasonFrozen, Message: l.FrozenReason, DesiredGroupState: m.GroupState, Hook: m.HasHook}
	}
	var d Decision
	switch {
	case m.shouldRemove(l):
		d = m.decideRemoval(l, s)
	case m.Disabled:
		d = m.drain(l, Disabling, Disabled)
	case m.GroupState == Absent && !m.HasAddress && !m.wasListed():
		d = Decision{State: Waiting, Reason: ReasonNoAddress, Message: "the target has no usable address yet"}
	case m.Cause != NoCause:
		d = m.decideInferredDrain(l, s)
	default:
		d = m.serve()
	}
	d.Hook = m.needsHook(l, &d)
	if d.DesiredGroupState == v1alpha1.TargetServing && m.GroupState != d.DesiredGroupState && l.HooksEnabled && !m.HasHook {
		// Add the deletion hook before sending traffic, so that the Machine cannot be deleted
		// undrained.
		d.DesiredGroupState, d.Reason, d.Message = m.GroupState, ReasonWaitingForHook, "the target will be added once its Machine has the hook that delays deletion until connections are drained"
	}
	return d
}

// decideRemoval drains a Machine or Node that is being deleted or is no longer selected, or whose
// LoadBalancer is being deleted. The drain waits for a limited time if an unhealthy Machine has no health
// check result yet, or if this is the last active target and another one may become active.
func (m *Target) decideRemoval(l LoadBalancer, s targetCounts) Decision {
	if m.awaitsHealthReport(l) {
		return Decision{
			State: Removing, DesiredGroupState: m.GroupState, Reason: ReasonHealthCheckPending,
			Message: fmt.Sprintf("the Machine failed its MachineHealthCheck; waiting up to %s for a load balancer health check result before removing it", l.healthReportTimeout()),
		}
	}
	if m.Deleting && !l.Deleting && !l.ClusterDeleting && m.isActive() && s.active == 0 && s.pending > 0 && m.Waited < l.MaxWait/2 {
		return Decision{
			State: Removing, DesiredGroupState: m.GroupState, Reason: ReasonLastActiveTarget,
			Message: fmt.Sprintf("this is the last active target, so it keeps serving until another target becomes active, for at most %s", l.MaxWait/2),
		}
	}
	d := m.drain(l, Removing, Removed)
	if d.State == Removed && !m.Selected && !m.HasHook && m.PreviousState == Removed {
		d.DesiredGroupState = Absent // The Machine is already annotated as removed, so drop it from the TargetGroup.
	}
	return d
}

// decideInferredDrain handles a target without a drain request, whose Machine is about to stop serving, for
// example for an in-place update or because it leaves etcd (see Cause). It drains the target, unless no other is
// active.
func (m *Target) decideInferredDrain(l LoadBalancer, s targetCounts) Decision {
	if s.active == 0 {
		d := m.serve()
		if d.State == Active {
			d.Reason, d.Message = ReasonLastActiveTarget, "the target keeps serving because no other target is active, although "+m.Cause.text()
		}
		return d
	}
	during, after := Updating, Updating
	if m.Cause != InPlaceUpdate {
		during, after = Removing, Removed
	}
	d := m.drain(l, during, after)
	if d.State == after && m.isDrained(l) {
		d.Reason, d.Message = m.Cause.reason(), m.Cause.text()
	}
	return d
}

func (c Cause) reason() string {
	switch c {
	case ScaleDown:
		return ReasonScalingDown
	case LeavingEtcd:
		return ReasonLeavingEtcd
	}
	return ReasonUpdating
}

func (c Cause) text() string {
	switch c {
	case ScaleDown:
		return "its Node is about to be removed by an autoscaler"
	case LeavingEtcd:
		return "its Machine is leaving etcd"
	}
	return "its Machine is being updated in place"
}

// drain returns a Decision that drains the target. The parameter during is the State to report
// while the target may still have traffic, and after is the State to report once it has none.
func (m *Target) drain(l LoadBalancer, during, after State) Decision {
	switch {
	case m.isDrained(l):
		return Decision{State: after, DesiredGroupState: m.GroupState}
	case m.GroupState == Absent:
		// Proxies report drain progress only for targets in a TargetGroup, so add this target to one.
		return Decision{State: during, DesiredGroupState: v1alpha1.TargetDraining, Reason: ReasonDraining, Message: "adding the target to its TargetGroup as Draining so that proxies can confirm that it has no connections"}
	}
	d := Decision{State: during, DesiredGroupState: v1alpha1.TargetDraining, Reason: ReasonDraining, Message: "the target is starting to drain and will receive no new connections"}
	if m.GroupState == v1alpha1.TargetDraining {
		d.Message = m.Observation.waitMessage()
	}
	return d
}

// serve returns the state of a Machine or Node that should receive traffic. One healthy report makes it
// Active. A new target stays Adding while its checks fail, and a target that was Active or Unhealthy keeps
// that state while there are no results.
func (m *Target) serve() Decision {
	d := Decision{State: Adding, DesiredGroupState: v1alpha1.TargetServing}
	known := m.PreviousState == Active || m.PreviousState == Unhealthy
	if m.GroupState != v1alpha1.TargetServing {
		d.Reason, d.Message = ReasonHealthCheckPending, "the target is not receiving traffic yet"
		return d
	}
	v := &m.Observation
	switch {
	case v.Healthy > 0:
		d.State = Active
		if v.Healthy < v.Live {
			d.Reason = ReasonPartiallyHealthy
			d.Message = fmt.Sprintf("%d of %d live proxies report the target as healthy, and %d as unhealthy", v.Healthy, v.Live, v.Unhealthy)
		}
	case v.Observer != "" && v.Live == 0:
		d.Reason, d.Message = ReasonHealthCheckPending, fmt.Sprintf("%s has not reported the target's health yet", v.Observer)
		if known {
			d.State = m.PreviousState
		}
	case v.Observer != "" && v.Unhealthy > 0:
		d.Reason, d.Message = ReasonHealthCheckFailed, fmt.Sprintf("reported unhealthy by %s: %s", v.Observer, v.UnhealthyReason)
		if known {
			d.State = Unhealthy
		}
	case v.Live == 0:
		d.Reason, d.Message = ReasonNoProxies, "no live proxy is reporting the target's health"
		if known {
			d.State = m.PreviousState
		}
	case v.Unhealthy > 0:
		d.Reason, d.Message = ReasonHealthCheckFailed, fmt.Sprintf("reported unhealthy by %d of %d live proxies: %s", v.Unhealthy, v.Live, v.UnhealthyReason)
		if known {
			d.State = Unhealthy
		}
	default:
		d.Reason, d.Message = ReasonHealthCheckPending, "waiting for a health check result"
		if !m.HasAddress {
			d.Reason, d.Message = ReasonNoAddress, "the target no longer has a usable address"
		}
		if known {
			d.State = m.PreviousState
		}
	}
	return d
}

// needsHook reports whether the Machine should have the hook that blocks its deletion. If the hook
// is dropped because MaxWait has elapsed, needsHook records that as the reason in d.
func (m *Target) needsHook(l LoadBalancer, d *Decision) bool {
	switch {
	case !l.HooksEnabled, l.Deleting, l.ClusterDeleting:
		return false
	case !m.Deleting && m.Selected:
		return m.HasHook || m.GroupState != Absent || d.DesiredGroupState != Absent
	case !m.HasHook, d.State == Removed, m.failureConfirmed(l):
		return false
	case m.GroupState != v1alpha1.TargetServing && m.Waited >= l.MaxWait && (l.ReleaseOnMaxWait || !m.Selected):
		if d.State == Removing {
			d.Reason, d.Message = ReasonMaxWaitExceeded, fmt.Sprintf("Machine deletion is no longer blocked because maxWait (%s) has elapsed; %s", l.MaxWait, d.Message)
		}
		return false
	}
	return true
}
