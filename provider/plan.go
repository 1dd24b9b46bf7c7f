package provider

import (
	"cmp"
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/provider/contract"
)

// desiredTarget is a target from a selected TargetGroup.
type target struct {
	Member
	// disabled is true if the target drains because of the disabled annotation rather than for
	// removal.
	disabled bool
	// overQuota is true if the target exceeds the Tenant's quota. It is not added, but stays if
	// already registered.
	beyond bool
	// missing explains why the target has no usable address.
	missing *diag.Problem
	// drainTimeout limits how long open connections may continue during a drain. Zero means no limit.
	drainFor time.Duration
}

// planInput is the input to plan.
type scene struct {
	targets []target
	// complete is false if targets may be missing entries. In that case, unlisted targets stay
	// registered.
	complete bool
	outside  []MemberState
	// before is the previous value of status.targets.
	before []clusterv1.TargetStatus
	// stopped maps an address to the time when this process first saw it draining or deregistered.
	// plan updates the map.
	stopped map[string]time.Time
	now     time.Time
	settle  time.Duration
	// drainTimeout applies to registered targets that are not in any TargetGroup.
	drainFor time.Duration
}

// targetPlan holds the targets to register with the provider and the statuses to report.
type planned struct {
	want    []Member
	targets []clusterv1.TargetStatus
	// unexpected lists addresses that were added directly at the provider.
	strangers []string
	// inProgress is true if some target has not reached its desired state.
	again bool
}

// plan computes the targets to register and derives their statuses from the state that the provider
// reported. A target that is being removed stays registered as draining until Options.Settle has
// elapsed and its connections have closed or timed out.
func plan(s scene) planned {
	outside := map[string]MemberState{}
	for _, m := range s.outside {
		outside[m.Address] = m
	}
	serving := map[string]bool{}
	for _, t := range s.targets {
		if t.Address != "" && !t.Draining && (!t.beyond || takes(outside, t.Address)) {
			serving[t.Address] = true
		}
	}
	var p planned
	known := map[string]bool{}
	complete := s.complete
	for _, t := range s.targets {
		status := clusterv1.TargetStatus{Name: t.Name, Address: t.Address}
		switch {
		case t.Address == "":
			complete = false // An unknown registered address could belong to this target.
			status.State = contract.StateWaiting
			if t.missing != nil {
				status.Reason, status.Message = t.missing.Reason, t.missing.Message
			}
		case !t.Draining && known[t.Address], t.Draining && serving[t.Address]:
			status.State, status.Reason = contract.StateWaiting, contract.ReasonDuplicateAddress
			status.Message = "Another target already uses this address. Remove one of them."
			if t.Draining {
				status.State = contract.StateRemoving
			}
		case t.beyond && !t.Draining && !takes(outside, t.Address):
			known[t.Address] = true
			status.State, status.Reason = contract.StateWaiting, contract.ReasonQuotaExceeded
			status.Message = "The Tenant's target quota is exceeded. Remove other targets, or ask the hub operator to raise spec.quota.targets."
			if m, there := outside[t.Address]; there { // Let the drain finish.
				left := p.leave(s, t.Member, m, there, t.drainFor, contract.StateRemoving, contract.StateRemoved)
				status.State = left.State
			}
		case !t.Draining:
			known[t.Address] = true
			delete(s.stopped, t.Address)
			p.want = append(p.want, t.Member)
			status.State = stateOf(outside[t.Address].Health)
			p.again = p.again || status.State != contract.StateActive
		default:
			if known[t.Address] {
				continue // Report only the first draining target for each address.
			}
			known[t.Address] = true
			going, gone := contract.StateRemoving, contract.StateRemoved
			if t.disabled {
				going, gone = contract.StateDisabling, contract.StateDisabled
			}
			m, there := outside[t.Address]
			status = p.leave(s, t.Member, m, there, t.drainFor, going, gone)
		}
		p.targets = append(p.targets, status)
	}
	p.others(s, outside, known, complete)
	slices.SortFunc(p.want, func(a, b Member) int { return cmp.Compare(a.Address, b.Address) })
	return p
}

// removeUnlisted drains addresses that are registered or in the previous status, but not in any
// TargetGroup.
func (p *planned) others(s scene, outside map[string]MemberState, known map[string]bool, complete bool) {
	names := map[string]string{}
	for _, t := range s.before {
		if t.Address != "" && !known[t.Address] {
			names[t.Address] = t.Name
		}
	}
	left := maps.Clone(names)
	for a := range outside {
		if !known[a] && names[a] == "" {
			left[a] = a
		}
	}
	for _, a := range slices.Sorted(maps.Keys(left)) {
		m, there := outside[a]
		if !complete {
			if there { // Keep the target registered in its current state.
				p.want = append(p.want, Member{Name: left[a], Address: a, Weight: 1, Draining: m.Health == MemberDraining})
			}
			continue
		}
		status := p.leave(s, Member{Name: left[a], Address: a, Weight: 1}, m, there, s.drainFor, contract.StateRemoving, contract.StateRemoved)
		if names[a] == "" {
			p.strangers = append(p.strangers, a)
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

// drain advances the removal of a target and returns its status.
func (p *planned) leave(s scene, m Member, now MemberState, there bool, drainFor time.Duration, going, gone string) clusterv1.TargetStatus {
	status := clusterv1.TargetStatus{Name: m.Name, Address: m.Address, State: going}
	m.Draining = true
	if there && now.Health != MemberDraining {
		delete(s.stopped, m.Address)
		p.want, p.again = append(p.want, m), true
		return status
	}
	if !there && slices.ContainsFunc(s.before, func(b clusterv1.TargetStatus) bool {
		return b.Name == m.Name && b.Address == m.Address && b.State == gone
	}) {
		status.State = gone // Trust the previous status, which survives controller restarts.
		return status
	}
	since, seen := s.stopped[m.Address]
	if !seen {
		since = s.now
		s.stopped[m.Address] = since
	}
	passed := s.now.Sub(since)
	settled := passed >= s.settle
	if !there && settled {
		status.State = gone
		return status
	}
	p.again = true
	status.Reason, status.Message = contract.ReasonWaitingForDrain, "Waiting for the drain to take full effect and for open connections to close."
	ended := now.Connections != nil && *now.Connections == 0 || drainFor > 0 && passed >= drainFor || now.Connections == nil && drainFor == 0
	if there && !(settled && ended) {
		p.want = append(p.want, m)
	}
	return status
}

// isServing reports whether address is registered and not draining.
func takes(outside map[string]MemberState, address string) bool {
	m, there := outside[address]
	return there && m.Health != MemberDraining
}

func stateOf(h MemberPhase) string {
	switch h {
	case MemberActive:
		return contract.StateActive
	case MemberUnhealthy:
		return contract.StateUnhealthy
	}
	return contract.StateAdding
}

// targetsDiffer reports whether the registered addresses or their drain states differ from want.
func differ(want []Member, outside []MemberState) bool {
	draining := map[string]bool{}
	for _, m := range outside {
		draining[m.Address] = m.Health == MemberDraining
	}
	return len(want) != len(draining) || slices.ContainsFunc(want, func(m Member) bool {
		d, there := draining[m.Address]
		return !there || d != m.Draining
	})
}
