package provider

import (
	"cmp"
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/sdk/contract"
)

// desiredTarget is a target from a selected TargetGroup.
type desiredTarget struct {
	Target
	// disabled is true if a user took the target out of service with an annotation.
	disabled bool
	// overQuota is true if the target exceeds the Tenant's quota. It is not added, but stays if
	// already registered.
	overQuota bool
	// notReady is true for a control plane Machine that Cluster API does not report as ready. The
	// provider's own check cannot tell if it is a TCP check, or if the API server refuses anonymous requests.
	notReady bool
	// missing explains why the target has no usable address.
	missing *diagnostic.Problem
	// drainTimeout limits how long open connections may continue during a drain. Zero means no limit.
	drainTimeout time.Duration
}

type planInput struct {
	targets []desiredTarget
	// complete is true if all desired targets are known. If it is false, targets that are registered
	// with the provider must not be removed just because they are missing from the desired targets.
	complete bool
	// forbidden, if set, selects registered targets that are removed even if complete is false.
	forbidden  func(address string) bool
	registered []TargetState
	// previousStatus is the previous value of status.targets.
	previousStatus []clusterv1.TargetStatus
	// stopped records, by address, when the provider first reported a target as draining or gone.
	// plan updates the map and measures drain times from it.
	stopped map[string]time.Time
	now     time.Time
	settle  time.Duration
	// drainTimeout limits the drain of targets that are registered with the provider but are not in
	// any TargetGroup.
	drainTimeout time.Duration
}

// targetPlan holds the targets to register with the provider and the statuses to report.
type targetPlan struct {
	want    []Target
	targets []clusterv1.TargetStatus
	// unexpected lists targets that someone added to the load balancer outside Fairlead.
	unexpected []string
	// inProgress is true if some target has not reached its desired state.
	inProgress bool
}

// plan computes the targets to register and derives their statuses from the state that the provider
// reported. A target that is being removed stays registered as draining until Options.Settle has
// elapsed and its connections have closed or timed out.
func plan(s planInput) targetPlan {
	registered := map[string]TargetState{}
	for _, m := range s.registered {
		registered[m.Address] = m
	}
	serving := map[string]bool{}
	for _, t := range s.targets {
		if t.Address != "" && !t.Draining && (!t.overQuota || isServing(registered, t.Address)) {
			serving[t.Address] = true
		}
	}
	// Without a ready alternative, all targets serve: a first Machine becomes ready only after it has
	// received traffic.
	hasReadyTarget := slices.ContainsFunc(s.targets, func(t desiredTarget) bool {
		return !t.notReady && !t.Draining && registered[t.Address].Health == TargetActive
	})

	var p targetPlan
	known := map[string]bool{}
	complete := s.complete
	for _, t := range s.targets {
		status := clusterv1.TargetStatus{Name: t.Name, Address: t.Address}
		switch {
		case t.Address == "":
			complete = false // Any unrecognized address at the provider could be this target's, so remove none of them.
			status.State = contract.StateWaiting
			if t.missing != nil {
				status.Reason, status.Message = t.missing.Reason, t.missing.Message
			}
		case !t.Draining && known[t.Address], t.Draining && serving[t.Address]:
			status.State, status.Reason = contract.StateWaiting, contract.ReasonDuplicateAddress
			status.Message = "Another target already uses this address. Remove one of the two targets."
			if t.Draining {
				status.State = contract.StateRemoving
			}
		case t.overQuota && !t.Draining && !isServing(registered, t.Address):
			known[t.Address] = true
			status.State, status.Reason = contract.StateWaiting, contract.ReasonQuotaExceeded
			status.Message = "The Tenant's target quota is exceeded. Remove other targets, or ask the hub administrator to raise spec.quota.targets."
			if m, present := registered[t.Address]; present { // The target is already draining; let it finish.
				left := p.drain(s, t.Target, m, present, t.drainTimeout, contract.StateRemoving, contract.StateRemoved)
				status.State = left.State
			}
		case t.notReady && !t.Draining && hasReadyTarget && registered[t.Address].Health != TargetActive:
			// An active target stays, because it may only look unready from the management cluster.
			known[t.Address] = true
			if m, present := registered[t.Address]; present {
				p.drain(s, t.Target, m, present, t.drainTimeout, contract.StateUnhealthy, contract.StateUnhealthy)
			}
			status.State, status.Message = contract.StateUnhealthy, "Cluster API does not report the Machine as ready."
			p.inProgress = true
		case !t.Draining:
			known[t.Address] = true
			delete(s.stopped, t.Address)
			p.want = append(p.want, t.Target)
			status.State = stateOf(registered[t.Address].Health)
			status.Message = diagnostic.Message(registered[t.Address].Message)
			p.inProgress = p.inProgress || status.State != contract.StateActive
		default:
			if known[t.Address] {
				continue // Report only the first draining target for each address.
			}
			known[t.Address] = true
			pendingState, finalState := contract.StateRemoving, contract.StateRemoved
			if t.disabled {
				pendingState, finalState = contract.StateDisabling, contract.StateDisabled
			}
			m, present := registered[t.Address]
			status = p.drain(s, t.Target, m, present, t.drainTimeout, pendingState, finalState)
		}
		p.targets = append(p.targets, status)
	}
	p.removeUnlisted(s, registered, known, complete)
	slices.SortFunc(p.want, func(a, b Target) int { return cmp.Compare(a.Address, b.Address) })
	return p
}

// removeUnlisted drains and removes the load balancer's targets that no TargetGroup lists. It
// leaves them unchanged unless complete is true, which means that all desired targets are known.
func (p *targetPlan) removeUnlisted(s planInput, registered map[string]TargetState, known map[string]bool, complete bool) {
	names := map[string]string{}
	for _, t := range s.previousStatus {
		if t.Address != "" && !known[t.Address] {
			names[t.Address] = t.Name
		}
	}
	left := maps.Clone(names)
	for a := range registered {
		if !known[a] && names[a] == "" {
			left[a] = a
		}
	}
	for _, a := range slices.Sorted(maps.Keys(left)) {
		m, present := registered[a]
		if !complete && (s.forbidden == nil || !s.forbidden(a)) {
			if present { // The address may belong to a desired target that is not known yet, so keep it registered.
				p.want = append(p.want, Target{Name: left[a], Address: a, Weight: 1, Draining: m.Health == TargetDraining})
			}
			continue
		}
		status := p.drain(s, Target{Name: left[a], Address: a, Weight: 1}, m, present, s.drainTimeout, contract.StateRemoving, contract.StateRemoved)
		if names[a] == "" {
			p.unexpected = append(p.unexpected, a)
		}
		if left[a] == a {
			status.Reason = contract.ReasonUnexpectedTarget
			status.Message = "This target was added directly at the provider and is being removed. Add targets through a TargetGroup instead."
		}
		if status.State != contract.StateRemoved {
			p.targets = append(p.targets, status)
		} else {
			delete(s.stopped, a)
		}
	}
}

// drain plans the next step in removing a target from the external load balancer. The returned
// status has pendingState until the target is gone, and then finalState.
func (p *targetPlan) drain(s planInput, m Target, observed TargetState, present bool, drainTimeout time.Duration, pendingState, finalState string) clusterv1.TargetStatus {
	status := clusterv1.TargetStatus{Name: m.Name, Address: m.Address, State: pendingState}
	m.Draining = true
	if present && observed.Health != TargetDraining {
		delete(s.stopped, m.Address)
		p.want, p.inProgress = append(p.want, m), true
		return status
	}
	if !present && slices.ContainsFunc(s.previousStatus, func(b clusterv1.TargetStatus) bool {
		return b.Name == m.Name && b.Address == m.Address && b.State == finalState
	}) {
		status.State = finalState // An earlier reconcile already finished this drain.
		return status
	}
	since, seen := s.stopped[m.Address]
	if !seen {
		since = s.now
		s.stopped[m.Address] = since
	}
	passed := s.now.Sub(since)
	settled := passed >= s.settle
	if !present && settled {
		status.State = finalState
		return status
	}
	p.inProgress = true
	status.Reason, status.Message = contract.ReasonWaitingForDrain, "Waiting for the load balancer to stop sending new connections to the target, and for open connections to close."
	ended := observed.Connections != nil && *observed.Connections == 0 || drainTimeout > 0 && passed >= drainTimeout || observed.Connections == nil && drainTimeout == 0
	if present && !(settled && ended) {
		p.want = append(p.want, m)
	}
	return status
}

// isServing reports whether address is registered and not draining.
func isServing(registered map[string]TargetState, address string) bool {
	m, present := registered[address]
	return present && m.Health != TargetDraining
}

func stateOf(h TargetHealth) string {
	switch h {
	case TargetActive:
		return contract.StateActive
	case TargetUnhealthy:
		return contract.StateUnhealthy
	}
	return contract.StateAdding
}

// targetsDiffer reports whether the registered addresses or their drain states differ from want,
// or a target is only partially registered.
func targetsDiffer(want []Target, registered []TargetState) bool {
	draining := map[string]bool{}
	for _, m := range registered {
		if m.Partial {
			return true
		}
		draining[m.Address] = m.Health == TargetDraining
	}
	return len(want) != len(draining) || slices.ContainsFunc(want, func(m Target) bool {
		d, present := draining[m.Address]
		return !present || d != m.Draining
	})
}
