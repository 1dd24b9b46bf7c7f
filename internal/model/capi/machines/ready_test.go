package machines

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// A target's ready field follows its Machine's readiness only if the backend runs no health checks, or
// the targets are API servers.
func TestReadyTargets(t *testing.T) {
	no := false
	for name, c := range map[string]struct {
		says           string
		was, want      *bool
		fresh, checked bool
		role           clusterv1.Role
	}{
		"ready":               {says: "True", was: &no},
		"not ready":           {says: "False", want: &no},
		"unknown, was ready":  {says: "Unknown"},
		"unknown, was not":    {says: "Unknown", was: &no, want: &no},
		"unknown, and is new": {says: "Unknown", fresh: true, want: &no},
		"new":                 {fresh: true},
		"no condition":        {was: &no},
		"checked by proxies":  {says: "False", was: &no, checked: true},
		"API server":          {says: "False", want: &no, checked: true, role: clusterv1.RoleControlPlane},
		"API server, unknown": {says: "Unknown", checked: true, role: clusterv1.RoleControlPlane},
	} {
		f := newInput(activeMachine("1", func(m *Machine) { m.Ready = c.says }))
		f.NoHealthChecks = !c.checked
		f.LoadBalancer.Spec.Role = c.role
		f.Groups[0].Object.Spec.Targets[0].Ready = c.was
		if c.fresh {
			f.Groups[0].Object.Spec.Targets = nil
		}
		p := NewPlan(f)
		got := p.Groups[0][0].Ready
		if (got == nil) != (c.want == nil) || got != nil && *got != *c.want {
			t.Errorf("%s: %v", name, got)
		}
		if changes := c.fresh || (c.was == nil) != (c.want == nil); p.HasChanges(f) != changes {
			t.Errorf("%s: HasChanges() = %t, want %t", name, !changes, changes)
		}
	}
}

// An InfraMachine can report its address before Cluster API has written any status to the Machine.
func TestMachineWithoutStatusIsNotReady(t *testing.T) {
	f := newInput(activeMachine("1"))
	f.Machines[0].Infra.Addresses = f.Machines[0].Addresses
	f.Machines[0].Addresses = nil
	f.NoHealthChecks = true
	f.Groups[0].Object.Spec.Targets = nil

	if ready := NewPlan(f).Groups[0][0].Ready; ready == nil || *ready {
		t.Error("the new target is ready, want it to wait for the Machine's conditions")
	}
}

func TestKubeadmMachineIsNotReadyJustBecauseItsNodeIs(t *testing.T) {
	for owner, want := range map[string]string{"KubeadmControlPlane": "Unknown", "MachineSet": "True"} {
		nodeReady := map[string]any{"type": "NodeReady", "status": "True"}
		machine := &unstructured.Unstructured{Object: map[string]any{"status": map[string]any{"conditions": []any{nodeReady}}}}
		machine.SetOwnerReferences([]metav1.OwnerReference{{Kind: owner, Name: "prod", Controller: new(true)}})

		if got := Read(machine).Ready; got != want {
			t.Errorf("Machine of a %s: got the readiness %q, want %q", owner, got, want)
		}
	}
}
