package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/lifecycle"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

// machineNamed returns a Machine annotated with its state as a target of the LoadBalancer "api".
func machineNamed(name string, state lifecycle.State, annotations map[string]string) *unstructured.Unstructured {
	m := clusterAPIObject("Machine", name, lifecycle.Annotate(annotations, "api", lifecycle.Decision{State: state, Hook: true}, "", false))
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

// drainHub returns a fake hub that serves the given Cluster API kinds and contains objects.
func drainHub(t *testing.T, kinds []string, objects ...client.Object) *Hub {
	t.Helper()
	h := cleanupHub(t)
	scheme := h.client.Scheme()
	for _, add := range []func() error{func() error { return v1alpha1.AddToScheme(scheme) }, func() error { return clusterv1.AddToScheme(scheme) }} {
		if err := add(); err != nil {
			t.Fatal(err)
		}
	}
	mapper := meta.NewDefaultRESTMapper(nil)
	for _, kind := range kinds {
		mapper.Add(clusterAPI.WithKind(kind), meta.RESTScopeNamespace)
	}
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(v1alpha1.GroupVersion.WithKind("TargetGroup"), meta.RESTScopeNamespace)
	mapper.Add(clusterv1.GroupVersion.WithKind("LoadBalancer"), meta.RESTScopeNamespace)
	h.client = fake.NewClientBuilder().WithScheme(scheme).WithRESTMapper(mapper).WithObjects(objects...).Build()
	return h
}

func plan(t *testing.T, h *Hub, targets Targets) (Drain, error) {
	t.Helper()
	o, err := h.ReadTargetGroups(t.Context(), targets.Namespace)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.ReadMachines(t.Context(), o, targets); err != nil {
		return Drain{}, err
	}
	return PlanDrain(o, targets)
}

func annotationsOf(t *testing.T, h *Hub, name string) map[string]string {
	t.Helper()
	m := clusterAPIObject("Machine", name, nil)
	if err := h.client.Get(t.Context(), client.ObjectKeyFromObject(m), m); err != nil {
		t.Fatal(err)
	}
	return m.GetAnnotations()
}

var clusterAPIKinds = []string{"Machine", "Cluster"}

// Draining a target that was generated from a Machine annotates the Machine and leaves the
// TargetGroup unchanged.
func TestDrainAnnotatesMachines(t *testing.T) {
	group := groupOfMachines("api", "m1", "m2")
	h := drainHub(t, clusterAPIKinds, group, groupOfMachines("apps", "m1"), clusterAPIObject("Cluster", "prod", nil), machineNamed("m1", lifecycle.Active, nil), machineNamed("m2", lifecycle.Active, nil))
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
		if err := h.client.Get(t.Context(), client.ObjectKeyFromObject(group), after); err != nil {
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
		if blocker, err := h.DrainTargets(t.Context(), c.targets, c.undo); err != nil || blocker != "" {
			t.Fatalf("%q, %v", blocker, err)
		}
		drained(c.want)
	}
}

func TestDrainRejectsMissingOrPausedMachines(t *testing.T) {
	group := groupOfMachines("api", "m1")
	one := Targets{Namespace: "clusters", Group: group.Name, Target: "m1"}
	prod, m1 := clusterAPIObject("Cluster", "prod", nil), machineNamed("m1", lifecycle.Active, nil)
	another := m1.DeepCopy()
	another.SetUID("another")
	for name, c := range map[string]struct {
		kinds    []string
		objects  []client.Object
		targets  Targets
		wantText string
	}{
		"Machine CRD not installed": {nil, nil, one, "run this command against the Cluster API management cluster"},
		"Machine not found":         {clusterAPIKinds, []client.Object{prod}, one, "no Machine clusters/m1 with UID uid-m1"},
		"Machine recreated":         {clusterAPIKinds, []client.Object{prod, another}, one, "no Machine clusters/m1 with UID uid-m1"},
		"Machine is not a target":   {clusterAPIKinds, []client.Object{prod, m1}, Targets{Namespace: "clusters", Group: group.Name, Target: "m2"}, "kubectl annotate machine m2 -n clusters"},
	} {
		h := drainHub(t, c.kinds, append(c.objects, group)...)
		if _, err := plan(t, h, c.targets); !errors.Is(err, ErrCannotDrain) || !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %v", name, err)
		}
	}
	paused := map[string]string{clusterv1.PausedAnnotation: ""}
	for name, objects := range map[string][]client.Object{
		"Machine paused":      {prod, machineNamed("m1", lifecycle.Active, paused)},
		"Cluster paused":      {clusterAPIObject("Cluster", "prod", paused), m1},
		"Machine being moved": {prod, machineNamed("m1", lifecycle.Active, map[string]string{clusterv1.MoveAnnotation: ""})},
		"Cluster being moved": {clusterAPIObject("Cluster", "prod", map[string]string{clusterv1.MoveAnnotation: ""}), m1},
	} {
		d, err := plan(t, drainHub(t, clusterAPIKinds, append(objects, group)...), one)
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
	leaving := machineNamed("m1", lifecycle.Disabled, disabled())
	now := metav1.Now()
	leaving.SetDeletionTimestamp(&now)
	leaving.SetFinalizers([]string{"a"})
	for want, m := range map[string]*unstructured.Unstructured{
		"Machine m1 is being deleted":                             leaving,
		"Machine m1 stays drained for now: the Machine is paused": machineNamed("m1", lifecycle.Disabled, disabled(clusterv1.PausedAnnotation)),
	} {
		group := groupOfMachines("api", "m1")
		h := drainHub(t, clusterAPIKinds, group, clusterAPIObject("Cluster", "prod", nil), m)
		blocker, err := h.DrainTargets(t.Context(), Targets{Namespace: "clusters", Group: group.Name, Target: "m1"}, true)
		if _, is := annotationsOf(t, h, "m1")[clusterv1.DisabledAnnotation]; err != nil || blocker != want || is {
			t.Errorf("%q, %v, want %q", blocker, err, want)
		}
	}
}

// A drain finishes only when both the TargetGroup's status and the Machine's annotation confirm it.
// A new drain waits until the status of the previous one is cleared.
func TestMachineDrainProgress(t *testing.T) {
	group := groupOfMachines("api", "m1", "m2")
	m1 := machineNamed("m1", lifecycle.Active, nil)
	o := &Objects{TargetGroups: []*v1alpha1.TargetGroup{group}, Machines: []*unstructured.Unstructured{m1, machineNamed("m2", lifecycle.Active, nil)}}
	d, err := PlanDrain(o, Targets{Namespace: "clusters", Group: group.Name, Target: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		do       func()
		state    DrainState
		wantText string
	}{
		{func() {}, DrainDraining, "m1: waiting for the manager to start the drain"},
		{func() { group.Generation, group.Spec.Targets[0].State = 2, v1alpha1.TargetDraining }, DrainDraining, "m1: waiting for the manager to report drain progress"},
		{func() {
			group.Status.Targets = []v1alpha1.TargetStatus{{Name: "m1", UID: "uid-m1", State: stateDraining, OpenConnections: 2}}
			meta.SetStatusCondition(&group.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionHealthy, Status: metav1.ConditionTrue, ObservedGeneration: 2})
		}, DrainDraining, "m1: 2 open connections"},
		{func() { group.Status.Targets[0].State, group.Status.Targets[0].OpenConnections = stateDrained, 0 }, DrainDraining, "m1: waiting for the manager to confirm removal from LoadBalancer api"},
		{func() { o.Machines[0] = machineNamed("m1", lifecycle.Disabled, nil) }, DrainDrained, "no proxy has open connections"},
		{func() { o.Machines, group.Spec.Targets = o.Machines[1:], group.Spec.Targets[1:] }, DrainUnknown, "removed from the TargetGroup"},
	} {
		step.do()
		if d.UpdateProgress(o); d.State != step.state || !strings.Contains(d.Message, step.wantText) || d.State == DrainDraining && d.Fix == "" {
			t.Errorf("%s %q %q, want %s %q", d.State, d.Message, d.Fix, step.state, step.wantText)
		}
	}

	h := drainHub(t, clusterAPIKinds, groupOfMachines("api", "m1"), machineNamed("m1", lifecycle.Disabled, nil))
	ctx, cancel := context.WithTimeout(t.Context(), 3*pollInterval)
	defer cancel()
	_, err = h.DrainTargets(ctx, Targets{Namespace: "clusters", Group: "api-targets-0", Target: "m1"}, false)
	if _, is := annotationsOf(t, h, "m1")[clusterv1.DisabledAnnotation]; is || err == nil || !strings.Contains(err.Error(), "an earlier drain was undone") {
		t.Errorf("annotated %v: %v", is, err)
	}
}
