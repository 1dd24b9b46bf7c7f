// Package drain implements "fairlead drain". Plan computes the effect of a drain, Apply starts it,
// and Result.Wait follows its progress.
//
// Draining stops new connections to a Node or another target before maintenance, and lets the open ones finish.
// proxy.go does the same for a proxy, and fence.go takes a lost proxy out of service.
package drain

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Targets selects the targets to drain in one hub namespace.
type Targets struct {
	Namespace string
	// Node is the name of a Node in the tenant cluster. If set, Group and Target are ignored.
	Node string
	// Group names a TargetGroup and Target one of its targets. An empty Target selects all targets.
	Group, Target string
}

func (t Targets) String() string {
	switch {
	case t.Node != "":
		return "Node " + t.Node
	case t.Target != "":
		return fmt.Sprintf("target %s of TargetGroup %s/%s", t.Target, t.Namespace, t.Group)
	}
	return fmt.Sprintf("all targets of TargetGroup %s/%s", t.Namespace, t.Group)
}

// ErrCannotDrain indicates that a target does not exist or must be drained with another command.
var ErrCannotDrain = errors.New("cannot drain")

// targetRef refers to group.Spec.Targets[index].
type targetRef struct {
	group *v1alpha1.TargetGroup
	index int
}

// trackedTarget identifies a draining target by UID, so that a replacement with the same name is
// not mistaken for it.
type trackedTarget struct {
	id   inspect.TargetID
	name string
}

// find looks up the target in o and reports whether it still exists.
func (m trackedTarget) find(o *inspect.Objects) (targetRef, bool) {
	for _, g := range o.TargetGroups {
		for i := range g.Spec.Targets {
			if inspect.IDOf(g, i) == m.id {
				return targetRef{g, i}, true
			}
		}
	}
	return targetRef{}, false
}

// find resolves the arguments of "fairlead drain node" or "fairlead drain target" to entries of TargetGroups.
// If they do not exist or cannot be drained that way, the error wraps ErrCannotDrain and tells the user what to
// do instead.
func (t Targets) find(o *inspect.Objects) ([]targetRef, error) {
	if t.Node != "" {
		g, i := inspect.FindTarget(o, t.Namespace, t.Node)
		if g == nil && inspect.HasTunnel(o.TenantOf(t.Namespace)) {
			return nil, fmt.Errorf("%w Node %s: the tunnel leads directly to Pods, which drain when they terminate; run kubectl drain %s",
				ErrCannotDrain, t.Node, t.Node)
		}
		if g == nil || !inspect.IsAgentNodeGroup(g) {
			return nil, fmt.Errorf("%w Node %s: not found in the agent's TargetGroups in hub namespace %s; run fairlead explain node %s", ErrCannotDrain, t.Node, t.Namespace, t.Node)
		}
		return []targetRef{{g, i}}, nil
	}
	at := slices.IndexFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool { return g.Namespace == t.Namespace && g.Name == t.Group })
	if at < 0 {
		return nil, fmt.Errorf("%w %s: namespace %s has no TargetGroup %s; list them with kubectl get targetgroups -n %s", ErrCannotDrain, t, t.Namespace, t.Group, t.Namespace)
	}
	g := o.TargetGroups[at]
	if t.Target == "" {
		out := make([]targetRef, len(g.Spec.Targets))
		for i := range g.Spec.Targets {
			out[i] = targetRef{g, i}
		}
		return out, nil
	}
	if inspect.IsAgentNodeGroup(g) {
		return nil, fmt.Errorf("%w %s: the agent manages this TargetGroup and would revert the change; use fairlead drain node %s", ErrCannotDrain, t, t.Target)
	}
	i := slices.IndexFunc(g.Spec.Targets, func(x v1alpha1.Target) bool { return x.Name == t.Target })
	if i < 0 {
		fix := ""
		if of := generatedFrom(g); of != "" {
			fix = annotateHint(of, t.Namespace, t.Target)
		}
		return nil, fmt.Errorf("%w %s: not found in spec.targets (available: %s)%s", ErrCannotDrain, t, diagnostic.List(targetNames(g), output.MaxListedNames), fix)
	}
	return []targetRef{{g, i}}, nil
}

// targetNames lists the targets of g for the error about an unknown target name. It returns "none" for an empty
// group, so the result is only for display.
func targetNames(g *v1alpha1.TargetGroup) []string {
	if len(g.Spec.Targets) == 0 {
		return []string{"none"}
	}
	var out []string
	for i := range g.Spec.Targets {
		out = append(out, g.Spec.Targets[i].Name)
	}
	return out
}

// recordTargets sets d.Groups and d.Targets from the current state of the targets.
func (d *Result) recordTargets(refs []targetRef) {
	d.Groups, d.Targets = []string{}, []TargetLine{}
	for _, p := range refs {
		if name := p.group.Namespace + "/" + p.group.Name; !slices.Contains(d.Groups, name) {
			d.Groups = append(d.Groups, name)
		}
		t := &p.group.Spec.Targets[p.index]
		x := TargetLine{Name: t.Name, Address: inspect.AddressOf(t), State: inspect.TargetActive}
		if m := inspect.TargetStatus(p.group, p.index); m != nil {
			x.State, x.OpenConnections, x.Message, x.Since = m.State, m.OpenConnections, m.Message, m.Since
		}
		d.Targets = append(d.Targets, x)
	}
}

// UpdateProgress updates the state of a planned drain from o. A target that was deleted or moved to
// another group does not count as drained, because it may still have open connections.
func (d *Result) UpdateProgress(o *inspect.Objects) {
	var refs []targetRef
	var messages, lost []string
	for _, m := range d.tracked {
		if p, ok := m.find(o); ok {
			refs = append(refs, p)
		} else {
			lost = append(lost, m.name)
		}
	}
	d.recordTargets(refs)
	d.State, d.Message, d.Fix = Drained, "", ""
	for _, p := range refs {
		if text, fix := drainBlocker(o, p); text != "" {
			d.State, d.Fix = Draining, fix
			messages = append(messages, text)
		}
	}
	if len(lost) > 0 {
		messages = append(messages, diagnostic.List(lost, output.MaxListedNames)+": removed from the TargetGroup in the hub, so open connections are no longer reported")
	}
	switch {
	case d.State == Draining:
		d.Message = diagnostic.List(messages, output.MaxListedNames)
	case len(lost) > 0:
		d.State, d.Message = Unknown, diagnostic.List(messages, output.MaxListedNames)
		d.Fix = "Before you shut down the host, check it for open connections or wait for the drain timeout."
	default:
		d.Message = "no proxy has open connections"
	}
}

// drainBlocker returns the reason why a target is not drained yet and a suggested fix. Both are
// empty if the target is drained.
func drainBlocker(o *inspect.Objects, p targetRef) (text, fix string) {
	g := p.group
	name := g.Spec.Targets[p.index].Name
	m := inspect.TargetStatus(g, p.index)
	switch {
	case !g.IsDraining(p.index) && generatedFrom(g) != "":
		return name + ": waiting for the manager to start the drain", explainHint(g)
	case !g.IsDraining(p.index):
		return name + ": waiting for the agent to sync the drain to the hub", "Check the tenant's agent: fairlead explain node " + diagnostic.Argument(name, "NODE")
	case !hasCurrentStatus(g) || m == nil || m.State != inspect.TargetDraining && m.State != inspect.TargetDrained:
		return name + ": waiting for the manager to report drain progress", "Check the manager: fairlead status"
	case m.State == inspect.TargetDraining:
		text = fmt.Sprintf("%s: %s", name, output.Count(int(m.OpenConnections), "open connection"))
		if m.Message != "" {
			text += "; " + strings.TrimSuffix(m.Message, ".")
		}
		return text, "If connections are open, wait for the drain timeout or close them."
	}
	if text := machineDrainBlocker(o, p); text != "" {
		return text, explainHint(g)
	}
	return "", ""
}

// hasCurrentStatus reports whether the status of g is for its current generation. An older status
// may describe a previous drain.
func hasCurrentStatus(g *v1alpha1.TargetGroup) bool {
	return inspect.CurrentCondition(g.Status.Conditions, v1alpha1.ConditionHealthy, g.Generation) != nil
}

// formatDrainTimeout formats LoadBalancerLine.DrainTimeout for the text output, where "" is unknown and zero is
// unlimited.
func formatDrainTimeout(s string) string {
	d, err := time.ParseDuration(s)
	switch {
	case s == "":
		return "unknown"
	case err == nil && d == 0:
		return "unlimited"
	case err == nil:
		return output.FormatDuration(d)
	}
	return s
}
