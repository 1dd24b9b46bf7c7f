package machines

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

func TestAllMissingMessage(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*Input)
		missing bool
	}{
		"all exist":                {func(*Input) {}, false},
		"one exists":               {func(f *Input) { f.Machines = f.Machines[:1] }, false},
		"one is being deleted":     {func(f *Input) { f.Machines = f.Machines[:1]; f.Machines[0].Deleting = true }, false},
		"none":                     {func(f *Input) { f.Machines = nil }, true},
		"replacement exists":       {func(f *Input) { f.Machines = []Machine{activeMachine("3")} }, false},
		"replacement is deleted":   {func(f *Input) { f.Machines = []Machine{activeMachine("3", deleting)} }, true},
		"only unselected Machines": {func(f *Input) { f.Machines = []Machine{activeMachine("3", func(m *Machine) { m.Labels = nil })} }, true},
		"Cluster is being deleted": {func(f *Input) { f.Machines, f.Shared.ClusterDeleting = nil, true }, false},
		"all missing and draining": {func(f *Input) {
			f.Machines = nil
			for i := range f.Groups[0].Object.Spec.Targets {
				f.Groups[0].Object.Spec.Targets[i].State = v1alpha1.TargetDraining
			}
		}, false},
		"no targets": {func(f *Input) { f.Machines, f.Groups[0].Object.Spec.Targets = nil, nil }, false},
	} {
		f := newInput(activeMachine("1"), activeMachine("2"))
		c.change(&f)
		if why := AllMissingMessage(f); (why != "") != c.missing || c.missing && !strings.Contains(why, "api-targets-0") {
			t.Errorf("%s: %q", name, why)
		}
	}
}

func TestRecordedCluster(t *testing.T) {
	f := newInput(activeMachine("1"), activeMachine("2"))
	if cluster, placed := f.RecordedCluster(); cluster != "" || placed != 2 || !f.ServingUIDs()["uid-1"] {
		t.Errorf("%q, %d, %v", cluster, placed, f.ServingUIDs())
	}
	f.Groups[0].Object.Labels = map[string]string{v1alpha1.LabelCluster: "prod"}
	f.Groups = append(f.Groups, Group{})
	if cluster, placed := f.RecordedCluster(); cluster != "prod" || placed != 2 {
		t.Errorf("%q, %d", cluster, placed)
	}
}

func TestWasTarget(t *testing.T) {
	for state, want := range map[targetstate.State]bool{"": false, targetstate.Waiting: true, targetstate.Active: true, targetstate.Disabled: true, targetstate.Removing: false, targetstate.Removed: false} {
		m := activeMachine("1", func(m *Machine) {
			m.Annotations = targetstate.Annotate(nil, "api", targetstate.Decision{State: state}, "", false)
		})
		if f := newInput(); f.WasTarget(&m) != want {
			t.Errorf("%q", state)
		}
	}
}
