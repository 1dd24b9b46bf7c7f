package cli

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	rules "fairlead.dev/fairlead/internal/lifecycle"
	"fairlead.dev/fairlead/internal/translate"
	"k8s.io/apimachinery/pkg/api/meta"
)

// machinesStages returns the section of the explain output that covers l's Machine or Node targets,
// or nil for other target kinds.
func machinesStages(l *clusterv1.LoadBalancer) []Stage {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionTargetsSynced)
	if c == nil {
		return nil
	}
	r := Stage{Name: "machines"}
	if translate.KindOf(l) == rules.Nodes {
		r.Name = "nodes"
	}
	r.fromCondition(c, Warning) // Existing targets keep serving when the sync fails.
	all := 0
	for i := range l.Status.Targets {
		if rules.State(l.Status.Targets[i].State) != rules.Removed {
			all++
		}
	}
	active := fmt.Sprintf("%d of %d targets active", len(l.Status.ActiveTargets), all)
	if r.State == OK {
		r.Reason, r.Message, r.Since = "", active, nil
	} else {
		r.Message = active + ". " + strings.TrimSuffix(c.Message, ".") // The condition's message includes the fix.
	}
	for i := range l.Status.Targets {
		t := &l.Status.Targets[i]
		if state := stateOfMachine(t); state != OK {
			r.Evidence = append(r.Evidence, Evidence{State: state, Text: machineText(t), Since: t.Since})
			if r.State == OK && state != Skipped {
				r.State = Warning
			}
		}
	}
	slices.SortStableFunc(r.Evidence, func(a, b Evidence) int { return rank(a.State) - rank(b.State) })
	return []Stage{r}
}

// stateOfMachine maps a target's lifecycle state to a display state.
func stateOfMachine(t *clusterv1.TargetStatus) State {
	switch rules.State(t.State) {
	case rules.Active:
		return OK
	case rules.Unhealthy:
		return Broken
	case rules.Disabled, rules.Removed:
		return Skipped
	}
	return Waiting
}

func machineText(t *clusterv1.TargetStatus) string {
	text := strings.TrimSpace(t.Name+" "+t.Address) + " " + t.State
	if t.Reason != "" {
		text += ", " + t.Reason
	}
	if t.Message != "" {
		text += ": " + strings.TrimSuffix(t.Message, ".")
	}
	return text
}
