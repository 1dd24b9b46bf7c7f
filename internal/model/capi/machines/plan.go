package machines

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/labels"
)

// Group is one of a LoadBalancer's generated TargetGroups.
type Group struct {
	// Object is nil if the TargetGroup does not exist.
	Object *v1alpha1.TargetGroup
	// Proxies are the proxies that may send traffic to the group's targets, sorted by name.
	Proxies []*proxystate.Proxy
	// Since returns the TargetGroup resource version in which a target last changed. Proxies must
	// have applied that version for their reports to count.
	Since func(*v1alpha1.Target) proxystate.Version
	// Observer, if set, supplies the health or drain status of Object.Spec.Targets[index]. Proxies is
	// then ignored.
	Observer func(index int) targetstate.TargetObservation
}

// Input is the observed state from which NewPlan computes a Plan.
type Input struct {
	LoadBalancer *clusterv1.LoadBalancer
	// Kind is the kind of the targets. It defaults to Machines.
	Kind targetstate.Kind
	// Shared holds the settings and state that apply to all targets.
	Shared targetstate.LoadBalancer
	// Selects reports whether the LoadBalancer selects a Machine.
	Selects func(*Machine) bool
	// Machines holds the candidate targets: all Machines in the namespace or, if Kind is Nodes, all
	// Nodes.
	Machines []Machine
	// Groups holds the LoadBalancer's TargetGroups. Groups[n] is the one named
	// "<LoadBalancer>-targets-<n>".
	Groups []Group
	// Cluster is the name of the Machines' Cluster, or "" if it is unknown.
	Cluster string
	// NoHealthChecks is true if the backend does not check targets. Their readiness is then copied
	// from the Machines. So is that of a control plane, whose checks can be inconclusive.
	NoHealthChecks bool
	// ExternallyManaged is true if an external controller manages the load balancer and reads the
	// desired state from Machine annotations.
	ExternallyManaged bool
	// Waited returns the time since a target's removal began, even if its Machine no longer exists.
	Waited func(uid string) time.Duration
}

// KindName returns "Machine" or "Node", for use in messages.
func (f *Input) KindName() string { return string(cmp.Or(f.Kind, targetstate.Machines)) }

// Key returns the string that identifies the LoadBalancer in the annotations of its Machines or
// Nodes.
func (f *Input) Key() string { return f.Kind.Key(f.LoadBalancer.Namespace, f.LoadBalancer.Name) }

// Target is a Machine or Node that is or was behind the LoadBalancer, with the changes planned for
// it.
type Target struct {
	Machine *Machine
	Kind    targetstate.Kind
	// Observed is the target's current state, from which Decision was computed.
	Observed targetstate.Target
	targetstate.Decision
	// Address is the address at which the target receives, or would receive, traffic.
	Address string
	// Detached is true if the target is fully removed, and only Fairlead's annotations on the Machine
	// or Node remain to be cleaned up.
	Detached bool
}

// Annotations returns the desired annotations of the target's Machine.
func (m *Target) Annotations(l *clusterv1.LoadBalancer) map[string]string {
	d := m.Decision
	if m.Detached {
		d.State, d.DesiredExternalState = "", targetstate.Absent
	}
	return m.Kind.Annotate(m.Machine.Annotations, m.Kind.Key(l.Namespace, l.Name), d, HookType(l), m.Observed.Deleting)
}

// InTransition reports whether the target's next state change depends on a report from a proxy.
func (m *Target) InTransition() bool {
	switch m.State {
	case targetstate.Adding, targetstate.Unhealthy, targetstate.Removing, targetstate.Disabling, targetstate.Updating:
		return true
	}
	return m.Reason == targetstate.ReasonPartiallyHealthy || m.Reason == targetstate.ReasonLastActiveTarget
}

// Plan is the desired state of a LoadBalancer's targets and TargetGroups.
type Plan struct {
	// Targets is sorted by name.
	Targets []Target
	// Groups holds the targets of each TargetGroup, indexed by the number in the TargetGroup's name.
	Groups [][]v1alpha1.Target
	// HasOrphans is true if Groups contains a target whose Machine no longer exists.
	HasOrphans bool
	// AddressProblem is set if a selected Machine has no usable address and a user has to act.
	AddressProblem *diagnostic.Problem
}

// HookType returns the type of deletion hook that a LoadBalancer sets on its Machines.
func HookType(l *clusterv1.LoadBalancer) clusterv1.HookType {
	if h := l.Spec.MachineHooks; h != nil && h.Type != "" {
		return h.Type
	}
	return clusterv1.HookPreDrain
}

// DefaultMaxWait is the default for spec.machineHooks.maxWait.
const DefaultMaxWait = 10 * time.Minute

// HookPolicy returns a LoadBalancer's effective deletion hook settings. Nodes have no hooks, but
// MaxWait still limits how long the target of a deleted Node drains.
func HookPolicy(kind targetstate.Kind, l *clusterv1.LoadBalancer) targetstate.LoadBalancer {
	if kind == targetstate.Nodes {
		return targetstate.LoadBalancer{MaxWait: DefaultMaxWait, ReleaseOnMaxWait: true}
	}
	out := targetstate.LoadBalancer{HooksEnabled: HookType(l) != clusterv1.HookNone, MaxWait: DefaultMaxWait, ReleaseOnMaxWait: true}
	if h := l.Spec.MachineHooks; h != nil {
		if h.MaxWait != nil {
			out.MaxWait = h.MaxWait.Duration
		}
		out.ReleaseOnMaxWait = h.OnMaxWait != clusterv1.OnMaxWaitBlock
	}
	return out
}

// loadBalancerAddresses returns the addresses and endpoint hosts of l itself. They can appear in the status
// of a Machine or Node that runs a proxy, and must not be chosen as that target's address.
func loadBalancerAddresses(l *clusterv1.LoadBalancer) []string {
	out := slices.Clone(l.Spec.Addresses)
	for _, a := range l.Status.Addresses {
		out = append(out, a.Value)
	}
	if l.Spec.Endpoint != nil {
		out = append(out, l.Spec.Endpoint.Host)
	}
	for _, e := range l.Spec.AlternateEndpoints {
		out = append(out, e.Host)
	}
	return out
}

// position locates a target within the TargetGroups.
type position struct {
	group *Group
	at    int
}

// ready returns the target's Ready field: false if the Machine is not ready, and nil if it is. If
// readiness is unknown, for example while the Cluster is unreachable, an existing target keeps its
// value and a new one is not ready.
func (m *Machine) ready(p position) *bool {
	// An address from the InfraMachine or an annotation can precede the Machine's first status.
	hasNoStatus := m.Ready == "" && len(m.Addresses) == 0
	isUnknown := m.Ready == "Unknown" || hasNoStatus

	switch {
	case m.Ready == "False", isUnknown && p.group == nil:
		return new(false)
	case isUnknown:
		return p.group.Object.Spec.Targets[p.at].Ready
	}
	return nil
}

// NewPlan computes the desired TargetGroup entries and the state of each target. The targets are the Cluster
// API Machines or hub Nodes that a LoadBalancer selects, or that it selected before and must still drain. If
// f has a FrozenReason, the TargetGroups stay as they are.
func NewPlan(f Input) Plan {
	l := f.LoadBalancer
	have := make([][]v1alpha1.Target, len(f.Groups))
	places := map[string]position{}
	for i := range f.Groups {
		if f.Groups[i].Object == nil {
			continue
		}
		have[i] = f.Groups[i].Object.Spec.Targets
		for index := range have[i] {
			if uid := have[i][index].UID; places[uid].group == nil {
				places[uid] = position{&f.Groups[i], index}
			}
		}
	}
	var out Plan
	choices := map[string]addressChoice{}
	for i := range f.Machines {
		m := &f.Machines[i]
		p, placed := places[m.UID]
		x := Target{Machine: m, Kind: f.Kind}
		x.Observed = targetstate.Target{
			Name: m.Name, Selected: f.Selects(m), Deleting: m.Deleting, MachineUnhealthy: m.Unhealthy, Disabled: m.Disabled(), Cause: m.Cause,
			HasHook: f.Kind.HasHook(m.Annotations, f.Key()), PreviousState: f.Kind.StateIn(m.Annotations, f.Key()), Waited: f.Waited(m.UID),
		}
		if !placed && !x.Observed.Selected && !x.Observed.HasHook && x.Observed.PreviousState == "" {
			continue
		}
		choices[m.UID] = f.addressesOf(m)
		addresses := choices[m.UID].addresses
		x.Observed.HasAddress = len(addresses) > 0
		x.Address = (&v1alpha1.Target{Addresses: addresses}).PrimaryAddress()
		if placed {
			t := &p.group.Object.Spec.Targets[p.at]
			x.Address = t.PrimaryAddress()
			x.Observed.GroupState = t.State
			if x.Observed.GroupState != v1alpha1.TargetDraining {
				x.Observed.GroupState = v1alpha1.TargetServing
			}
			x.Observed.Observation = p.group.Observe(p.at)
		}
		out.Targets = append(out.Targets, x)
	}
	slices.SortFunc(out.Targets, func(a, b Target) int { return strings.Compare(a.Machine.Name, b.Machine.Name) })
	out.decide(f.Shared)
	out.explainAddresses(choices)
	for i := range out.Targets {
		if x := &out.Targets[i]; x.Machine.PauseReason() != "" {
			x.DesiredExternalState = targetstate.DesiredStateIn(x.Machine.Annotations, l.Name)
		} else if f.ExternallyManaged {
			// An external load balancer controller learns of a drain from one Machine annotation and
			// confirms it in another. The two are removed together, so keep requesting Draining until the
			// target has left the TargetGroup. Otherwise the confirmation would be lost.
			x.DesiredExternalState = x.DesiredGroupState
			if x.DesiredGroupState == targetstate.Absent && x.Observed.GroupState == v1alpha1.TargetDraining {
				x.DesiredExternalState = x.Observed.GroupState
			}
		}
	}
	if f.Shared.FrozenReason != "" {
		out.Groups = have
		return out
	}
	var targets []targetstate.Resolved
	for i := range out.Targets {
		x := &out.Targets[i]
		r := targetstate.Resolved{Name: x.Machine.Name, UID: x.Machine.UID, Zone: x.Machine.Zone, State: x.DesiredGroupState}
		r.VirtualIPs = x.Machine.virtualIPs()
		if f.NoHealthChecks || l.Spec.Role == clusterv1.RoleControlPlane && f.Kind != targetstate.Nodes {
			r.Ready = x.Machine.ready(places[x.Machine.UID])
		}
		if x.DesiredGroupState == v1alpha1.TargetServing && x.Machine.PauseReason() == "" {
			// Update only serving targets.
			// A draining target keeps its old address, because proxies report drain progress for that address.
			r.Addresses = choices[x.Machine.UID].addresses
		}
		targets = append(targets, r)
	}
	orphans := out.orphanedTargets(f)
	out.HasOrphans = len(orphans) > 0
	out.Groups = targetstate.Place(have, append(targets, orphans...))
	return out
}

// Observe returns the reported health or drain progress of the target at the given index in the
// TargetGroup's spec.targets.
func (g *Group) Observe(index int) targetstate.TargetObservation {
	if g.Observer != nil {
		return g.Observer(index)
	}
	t := &g.Object.Spec.Targets[index]
	return targetstate.Observe(targetstate.TargetQuery{
		Removal: proxystate.Removal{
			Namespace: g.Object.Namespace, GroupUID: string(g.Object.UID), TargetUID: t.UID, Address: t.PrimaryAddress(), Version: g.Since(t),
		},
		Draining: g.Object.IsDraining(index),
	}, g.Proxies)
}

// decide computes the next state of each target. A paused Machine is left unchanged, but its state
// still affects the decisions for other targets.
func (p *Plan) decide(shared targetstate.LoadBalancer) {
	in := make([]targetstate.Target, len(p.Targets))
	for i := range p.Targets {
		in[i] = p.Targets[i].Observed
	}
	for i, d := range targetstate.Decide(shared, in) {
		x := &p.Targets[i]
		if why := x.Machine.PauseReason(); why != "" {
			d = targetstate.Decision{
				State:             x.Observed.PreviousState,
				Reason:            targetstate.ReasonFrozen,
				Message:           why,
				DesiredGroupState: x.Observed.GroupState,
				Hook:              x.Observed.HasHook,
			}
		}
		x.Decision = d
		x.Detached = d.State == targetstate.Removed && !x.Observed.Selected && !x.Observed.Deleting &&
			x.Observed.GroupState == targetstate.Absent && !x.Observed.HasHook && !d.Hook
	}
}

// HasChanges reports whether the plan requires a write to any TargetGroup or Machine. The controller first
// plans from its cache. If that plan has changes, it plans again with uncached reads, so that a stale cache
// never removes a target.
func (p *Plan) HasChanges(f Input) bool {
	if f.Shared.FrozenReason != "" {
		return false
	}
	if len(p.Groups) != len(f.Groups) {
		return true
	}
	for i := range f.Groups {
		o := f.Groups[i].Object
		if o == nil ||
			f.Cluster != "" && o.Labels[v1alpha1.LabelCluster] != f.Cluster ||
			f.Kind != "" && o.Labels[v1alpha1.LabelGeneratedFrom] != string(f.Kind) ||
			!SameTargets(o.Spec.Targets, p.Groups[i]) {
			return true
		}
	}
	return slices.ContainsFunc(p.Targets, func(m Target) bool {
		return !maps.Equal(m.Machine.Annotations, m.Annotations(f.LoadBalancer))
	})
}

// SameTargets reports whether a and b are equal in the fields that a Plan sets.
func SameTargets(a, b []v1alpha1.Target) bool {
	return slices.EqualFunc(a, b, func(x, y v1alpha1.Target) bool {
		return x.Name == y.Name && x.UID == y.UID && x.Zone == y.Zone && x.State == y.State && slices.Equal(x.VirtualIPs, y.VirtualIPs) &&
			(x.Ready == nil) == (y.Ready == nil) && (x.Ready == nil || *x.Ready == *y.Ready) && slices.Equal(x.Addresses, y.Addresses)
	})
}

// GroupName returns the name of a LoadBalancer's generated TargetGroup with the given number.
func GroupName(loadBalancer string, number int) string {
	return fmt.Sprintf("%s-targets-%d", loadBalancer, number)
}

// ParseGroupName is the inverse of GroupName. It returns false for any other name.
func ParseGroupName(name string) (loadBalancer string, number int, ok bool) {
	i := strings.LastIndex(name, "-targets-")
	if i <= 0 {
		return "", 0, false
	}
	number, err := strconv.Atoi(name[i+len("-targets-"):])
	if err != nil || number < 0 || number > 1000 || GroupName(name[:i], number) != name {
		return "", 0, false
	}
	return name[:i], number, true
}

// ResolveCluster returns the name of a LoadBalancer's Cluster. It uses the LoadBalancer's spec,
// then the name recorded on the TargetGroups, then the Cluster of the selected Machines. foreign
// lists selected Machines that belong to other Clusters. problem is set if the Cluster is
// ambiguous.
func ResolveCluster(
	l *clusterv1.LoadBalancer, selector labels.Selector, all []Machine, recorded string,
) (cluster string, foreign []string, problem string) {
	cluster = cmp.Or(targetstate.ClusterName(l), recorded)
	clusters := map[string]bool{}
	for i := range all {
		m := &all[i]
		if !selector.Matches(labels.Set(m.Labels)) {
			continue
		}
		clusters[m.Cluster()] = true
		if cluster != "" && m.Cluster() != cluster {
			foreign = append(foreign, m.Name)
		}
	}
	slices.Sort(foreign)
	switch names := slices.Sorted(maps.Keys(clusters)); {
	case cluster != "", len(names) == 0:
	case len(names) == 1:
		cluster = names[0]
	default:
		problem = fmt.Sprintf("spec.selector matches Machines of several Clusters (%s): set spec.clusterName", strings.Join(names, ", "))
	}
	return cluster, foreign, problem
}
