package machines

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
)

func TestMissing(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*Facts)
		missing bool
	}{
		"all exist":                {func(*Facts) {}, false},
		"one exists":               {func(f *Facts) { f.Machines = f.Machines[:1] }, false},
		"one is being deleted":     {func(f *Facts) { f.Machines = f.Machines[:1]; f.Machines[0].Deleting = true }, false},
		"none":                     {func(f *Facts) { f.Machines = nil }, true},
		"replacement exists":       {func(f *Facts) { f.Machines = []Machine{of("3")} }, false},
		"replacement is deleted":   {func(f *Facts) { f.Machines = []Machine{of("3", deleting)} }, true},
		"only unselected Machines": {func(f *Facts) { f.Machines = []Machine{of("3", func(m *Machine) { m.Labels = nil })} }, true},
		"Cluster is being deleted": {func(f *Facts) { f.Machines, f.Shared.ClusterLeaving = nil, true }, false},
		"all missing and draining": {func(f *Facts) {
			f.Machines = nil
			for i := range f.Groups[0].Object.Spec.Targets {
				f.Groups[0].Object.Spec.Targets[i].State = v1alpha1.TargetDraining
			}
		}, false},
		"no targets": {func(f *Facts) { f.Machines, f.Groups[0].Object.Spec.Targets = nil, nil }, false},
	} {
		f := facts(of("1"), of("2"))
		c.change(&f)
		if why := Missing(f); (why != "") != c.missing || c.missing && !strings.Contains(why, "api-targets-0") {
			t.Errorf("%s: %q", name, why)
		}
	}
}

func TestNoted(t *testing.T) {
	f := facts(of("1"), of("2"))
	if cluster, placed := f.Noted(); cluster != "" || placed != 2 || !f.Serving()["uid-1"] {
		t.Errorf("%q, %d, %v", cluster, placed, f.Serving())
	}
	f.Groups[0].Object.Labels = map[string]string{v1alpha1.LabelCluster: "prod"}
	f.Groups = append(f.Groups, Group{})
	if cluster, placed := f.Noted(); cluster != "prod" || placed != 2 {
		t.Errorf("%q, %d", cluster, placed)
	}
}

func TestKept(t *testing.T) {
	for state, want := range map[lifecycle.State]bool{"": false, lifecycle.Waiting: true, lifecycle.Active: true, lifecycle.Disabled: true, lifecycle.Removing: false, lifecycle.Removed: false} {
		m := of("1", func(m *Machine) {
			m.Annotations = lifecycle.Annotate(nil, "api", lifecycle.Decision{State: state}, "", false)
		})
		if f := facts(); f.Kept(&m) != want {
			t.Errorf("%q", state)
		}
	}
}
