package drain

import (
	"context"
	"errors"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// machineNamed returns a Machine annotated with its state as a target of the LoadBalancer "api".
func machineNamed(name string, state targetstate.State, annotations map[string]string) *unstructured.Unstructured {
	m := clitest.ClusterAPIObject("Machine", name, targetstate.Annotate(annotations, "api", targetstate.Decision{State: state, Hook: true}, "", false))
	m.SetUID(types.UID("uid-" + name))
	return m
}

// groupOfMachines returns a TargetGroup that is generated from the named Machines.
func groupOfMachines(loadBalancer string, names ...string) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{
		Namespace: "clusters", Name: machines.GroupName(loadBalancer, 0), UID: types.UID("uid-of-" + loadBalancer), Generation: 1,
		Labels: map[string]string{v1alpha1.LabelLoadBalancerName: loadBalancer, v1alpha1.LabelGeneratedFrom: "Machine"},
	}}
	for _, n := range names {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: n, UID: "uid-" + n, Addresses: []string{"10.0.0.1"}, State: v1alpha1.TargetServing})
	}
	return g
}

func plan(t *testing.T, h *inspect.Hub, targets Targets) (Result, error) {
	t.Helper()
	o, err := readTargetGroups(t.Context(), h, targets.Namespace)
	if err != nil {
		t.Fatal(err)
	}
	if err := ReadMachines(t.Context(), h, o, targets); err != nil {
		return Result{}, err
	}
	return Plan(o, targets)
}

func annotationsOf(t *testing.T, h *inspect.Hub, name string) map[string]string {
	t.Helper()
	m := clitest.ClusterAPIObject("Machine", name, nil)
	if err := h.Client.Get(t.Context(), client.ObjectKeyFromObject(m), m); err != nil {
		t.Fatal(err)
	}
	return m.GetAnnotations()
}

// Draining a target that was generated from a Machine annotates the Machine and leaves the
// TargetGroup unchanged.
func TestDrainAnnotatesMachines(t *testing.T) {
	group := groupOfMachines("api", "m1", "m2")
	h := clitest.FakeHub(t, clitest.ClusterAPIKinds(), group, groupOfMachines("apps", "m1"), clitest.ClusterAPIObject("Cluster", "prod", nil), machineNamed("m1", targetstate.Active, nil), machineNamed("m2", targetstate.Active, nil))
	one := Targets{Namespace: "clusters", Group: group.Name, Target: "m1"}
	d, err := plan(t, h, one)
	if err != nil || d.RejectIfUnsafe() || strings.Join(d.Groups, " ") != "clusters/api-targets-0 clusters/apps-targets-0" || len(d.Targets) != 2 {
		t.Fatalf("%+v, %v", d, err)
	}
	drained := func(want string) {
		t.Helper()
		got := ""
		for _, name := range []string{"m1", "m2"} {
			if _, is := annotationsOf(t, h, name)[clusterv1.DisabledAnnotation]; is {
				got += name + " "
			}
		}
		after := &v1alpha1.TargetGroup{}
		if err := h.Client.Get(t.Context(), client.ObjectKeyFromObject(group), after); err != nil {
			t.Fatal(err)
		}
		if strings.TrimSpace(got) != want || after.Spec.Targets[0].State != v1alpha1.TargetServing || len(after.Annotations) > 0 {
			t.Errorf("annotated Machines = %q, want %q; group annotations %v, targets %+v", got, want, after.Annotations, after.Spec.Targets)
		}
	}
	drained("")
	for _, c := range []struct {
		targets Targets
		undo    bool
		want    string
	}{{one, false, "m1"}, {one, false, "m1"}, {one, true, ""}, {one, true, ""}, {Targets{Namespace: "clusters", Group: group.Name}, false, "m1 m2"}, {one, true, "m2"}} {
		if blocker, err := Apply(t.Context(), h, c.targets, c.undo); err != nil || blocker != "" {
			t.Fatalf("%q, %v", blocker, err)
		}
		drained(c.want)
	}
}

func TestDrainRejectsMissingOrPausedMachines(t *testing.T) {
	group := groupOfMachines("api", "m1")
	one := Targets{Namespace: "clusters", Group: group.Name, Target: "m1"}
	prod, m1 := clitest.ClusterAPIObject("Cluster", "prod", nil), machineNamed("m1", targetstate.Active, nil)
	another := m1.DeepCopy()
	another.SetUID("another")
	for name, c := range map[string]struct {
		kinds    []string
		objects  []client.Object
		targets  Targets
		wantText string
	}{
		"Machine CRD not installed": {nil, nil, one, "run this command against the Cluster API management cluster"},
		"Machine not found":         {clitest.ClusterAPIKinds(), []client.Object{prod}, one, "no Machine clusters/m1 with UID uid-m1"},
		"Machine recreated":         {clitest.ClusterAPIKinds(), []client.Object{prod, another}, one, "no Machine clusters/m1 with UID uid-m1"},
		"Machine is not a target":   {clitest.ClusterAPIKinds(), []client.Object{prod, m1}, Targets{Namespace: "clusters", Group: group.Name, Target: "m2"}, "kubectl annotate machine m2 -n clusters"},
	} {
		h := clitest.FakeHub(t, c.kinds, append(c.objects, group)...)
		if _, err := plan(t, h, c.targets); !errors.Is(err, ErrCannotDrain) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", name, err)
		}
	}
	paused := map[string]string{clusterv1.PausedAnnotation: ""}
	for name, objects := range map[string][]client.Object{
		"Machine paused":      {prod, machineNamed("m1", targetstate.Active, paused)},
		"Cluster paused":      {clitest.ClusterAPIObject("Cluster", "prod", paused), m1},
		"Machine being moved": {prod, machineNamed("m1", targetstate.Active, map[string]string{clusterv1.MoveAnnotation: ""})},
		"Cluster being moved": {clitest.ClusterAPIObject("Cluster", "prod", map[string]string{clusterv1.MoveAnnotation: ""}), m1},
	} {
		d, err := plan(t, clitest.FakeHub(t, clitest.ClusterAPIKinds(), append(objects, group)...), one)
		if err != nil || !d.RejectIfUnsafe() || !strings.Contains(d.Message, "Machine m1: the Machine") || !strings.Contains(d.Fix, "Unpause the Machines") {
			t.Errorf("%s: %+v, %v", name, d, err)
		}
	}
}

func TestUndoReportsWhyMachineStaysDrained(t *testing.T) {
	disabled := func(more ...string) map[string]string {
		out := map[string]string{clusterv1.DisabledAnnotation: ""}
		for _, key := range more {
			out[key] = ""
		}
		return out
	}
	leaving := machineNamed("m1", targetstate.Disabled, disabled())
	now := metav1.Now()
	leaving.SetDeletionTimestamp(&now)
	leaving.SetFinalizers([]string{"a"})
	for want, m := range map[string]*unstructured.Unstructured{
		"Machine m1 is being deleted":                             leaving,
		"Machine m1 stays drained for now: the Machine is paused": machineNamed("m1", targetstate.Disabled, disabled(clusterv1.PausedAnnotation)),
	} {
		group := groupOfMachines("api", "m1")
		h := clitest.FakeHub(t, clitest.ClusterAPIKinds(), group, clitest.ClusterAPIObject("Cluster", "prod", nil), m)
		blocker, err := Apply(t.Context(), h, Targets{Namespace: "clusters", Group: group.Name, Target: "m1"}, true)
		if _, is := annotationsOf(t, h, "m1")[clusterv1.DisabledAnnotation]; err != nil || blocker != want || is {
			t.Errorf("%q, %v, want %q", blocker, err, want)
		}
	}
}

// A drain finishes only when both the TargetGroup's status and the Machine's annotation confirm it.
// A new drain waits until the status of the previous one is cleared.
func TestMachineDrainProgress(t *testing.T) {
	group := groupOfMachines("api", "m1", "m2")
	m1 := machineNamed("m1", targetstate.Active, nil)
	o := &inspect.Objects{TargetGroups: []*v1alpha1.TargetGroup{group}, Machines: []*unstructured.Unstructured{m1, machineNamed("m2", targetstate.Active, nil)}}
	d, err := Plan(o, Targets{Namespace: "clusters", Group: group.Name, Target: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		do       func()
		state    State
		wantText string
	}{
		{func() {}, Draining, "m1: waiting for the manager to start the drain"},
		{func() { group.Generation, group.Spec.Targets[0].State = 2, v1alpha1.TargetDraining }, Draining, "m1: waiting for the manager to report drain progress"},
		{func() {
			group.Status.Targets = []v1alpha1.TargetStatus{{Name: "m1", UID: "uid-m1", State: inspect.TargetDraining, OpenConnections: 2}}
			meta.SetStatusCondition(&group.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionHealthy, Status: metav1.ConditionTrue, ObservedGeneration: 2})
		}, Draining, "m1: 2 open connections"},
		{func() {
			group.Status.Targets[0].State, group.Status.Targets[0].OpenConnections = inspect.TargetDrained, 0
		}, Draining, "m1: waiting for the manager to confirm removal from LoadBalancer api"},
		{func() { o.Machines[0] = machineNamed("m1", targetstate.Disabled, nil) }, Drained, "no proxy has open connections"},
		{func() { o.Machines, group.Spec.Targets = o.Machines[1:], group.Spec.Targets[1:] }, Unknown, "removed from the TargetGroup"},
	} {
		step.do()
		if d.UpdateProgress(o); d.State != step.state || !strings.Contains(d.Message, step.wantText) || d.State == Draining && d.Fix == "" {
			t.Errorf("%s %q %q, want %s %q", d.State, d.Message, d.Fix, step.state, step.wantText)
		}
	}

	h := clitest.FakeHub(t, clitest.ClusterAPIKinds(), groupOfMachines("api", "m1"), machineNamed("m1", targetstate.Disabled, nil))
	ctx, cancel := context.WithTimeout(t.Context(), 3*pollInterval)
	defer cancel()
	_, err = Apply(ctx, h, Targets{Namespace: "clusters", Group: "api-targets-0", Target: "m1"}, false)
	if _, is := annotationsOf(t, h, "m1")[clusterv1.DisabledAnnotation]; is || err == nil || !strings.Contains(err.Error(), "an earlier drain was undone") {
		t.Errorf("annotated %v: %v", is, err)
	}
}
