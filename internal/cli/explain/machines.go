package explain

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
)

// machinesStages returns the section of the explain output that covers l's Machine or Node targets,
// or nil for other target kinds.
func machinesStages(l *clusterv1.LoadBalancer) []output.Stage {
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionTargetsSynced)
	if c == nil {
		return nil
	}
	r := output.Stage{Name: "machines"}
	if translate.KindOf(l) == targetstate.Nodes {
		r.Name = "nodes"
	}
	r.FromCondition(c, output.Warning) // Existing targets keep serving when the sync fails.
	all := 0
	for i := range l.Status.Targets {
		if targetstate.State(l.Status.Targets[i].State) != targetstate.Removed {
			all++
		}
	}
	active := fmt.Sprintf("%d of %d targets active", len(l.Status.ActiveTargets), all)
	if r.State == output.OK {
		r.Reason, r.Message, r.Since = "", active, nil
	} else {
		r.Message = active + ". " + strings.TrimSuffix(c.Message, ".") // The condition's message includes the fix.
	}
	for i := range l.Status.Targets {
		t := &l.Status.Targets[i]
		if state := stateOfMachine(t); state != output.OK {
			r.Evidence = append(r.Evidence, output.Evidence{State: state, Text: machineText(t), Since: t.Since})
			if r.State == output.OK && state != output.Skipped {
				r.State = output.Warning
			}
		}
	}
	slices.SortStableFunc(r.Evidence, func(a, b output.Evidence) int { return a.State.Compare(b.State) })
	return []output.Stage{r}
}

// stateOfMachine returns the severity with which "fairlead explain" shows a Machine or Node target. One that
// was deliberately disabled or removed is Skipped, and one in transition is Waiting.
func stateOfMachine(t *clusterv1.TargetStatus) output.State {
	switch targetstate.State(t.State) {
	case targetstate.Active:
		return output.OK
	case targetstate.Unhealthy:
		return output.Broken
	case targetstate.Disabled, targetstate.Removed:
		return output.Skipped
	}
	return output.Waiting
}

// machineText formats a target in a LoadBalancer's status, such as a Cluster API Machine, as a detail line of
// "fairlead explain".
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
