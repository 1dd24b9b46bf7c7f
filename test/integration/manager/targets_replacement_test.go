package manager_test

import (
	"errors"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testLoadBalancerReplacement replaces a control plane LoadBalancer with another that selects the
// same Machines. Each adds its own deletion hook to the Machines, and must remove only that one.
func testLoadBalancerReplacement(f *targetFixture) {
	m, other := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	first, next := f.lb, f.lb.DeepCopy()
	next.ObjectMeta = metav1.ObjectMeta{Namespace: f.name, Name: "next"}
	next.Status = clusterv1.LoadBalancerStatus{}
	next.Spec.Selector = &metav1.LabelSelector{
		MatchLabels:      map[string]string{targetstate.ClusterNameLabel: "prod"},
		MatchExpressions: []metav1.LabelSelectorRequirement{{Key: targetstate.ControlPlaneLabel, Operator: metav1.LabelSelectorOpExists}},
	}
	f.Create(f.t, next)
	f.lb = next
	f.waitForStates("a1=active", "a2=active")
	f.waitForHookOwners(m, "api", "next")
	f.waitForHookOwners(other, "api", "next")

	third := f.createMachine("a3", "prod")
	f.waitForStates("a1=active", "a2=active", "a3=active")
	f.waitForHookOwners(third, "api", "next")
	f.proxy.targetConns = map[string]int64{"a3": 1}
	f.Delete(f.t, third)
	f.waitForMachineStatus(third, "api=removing,next=removing")
	f.waitForHookOwners(third, "api", "next")
	f.proxy.targetConns = map[string]int64{"next-targets-0/a3": 1}
	f.waitForMachineStatus(third, "api=removed,next=removing")
	f.waitForHookOwners(third, "next")
	f.proxy.targetConns = nil
	f.waitForHookOwners(third)
	f.finalize(third)
	f.waitForStates("a1=active", "a2=active")

	f.Delete(f.t, first)
	f.eventually("the first LoadBalancer to be deleted", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(first), first); !apierrors.IsNotFound(err) {
			return errors.Join(err, errors.New("the object still exists"))
		}
		return nil
	})
	f.waitForHookOwners(m, "next")
	f.waitForHookOwners(other, "next")
	f.waitForStates("a1=active", "a2=active")

	f.proxy.targetConns = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.waitForStates("a1=removing", "a2=active")
	f.waitForHookOwners(m, "next")
	f.proxy.targetConns = nil
	f.waitForHookOwners(m)
	f.finalize(m)
	f.waitForStates("a2=active")

	// A Machine that is deleted right after it got its hook drains without an address.
	brief := f.newMachine("a4", "prod")
	brief.SetAnnotations(map[string]string{targetstate.HookKey(clusterv1.HookPreDrain, "next"): targetstate.HookValue})
	f.Create(f.t, brief)
	f.Delete(f.t, brief)
	f.waitForHookOwners(brief)
	f.finalize(brief)
}

func (f *targetFixture) waitForMachineStatus(m *unstructured.Unstructured, want string) {
	f.t.Helper()
	f.eventually(fmt.Sprintf("Machine %s to have status annotation %s", m.GetName(), want), func(ctx ctx) error {
		err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m)
		if got := m.GetAnnotations()[targetstate.StatusAnnotation]; err == nil && got != want {
			err = fmt.Errorf("got %s", got)
		}
		return err
	})
}

// waitForHookOwners waits until exactly the given LoadBalancers ("api", "next" or both) have a
// deletion hook on the Machine.
func (f *targetFixture) waitForHookOwners(m *unstructured.Unstructured, want ...string) {
	f.t.Helper()
	f.eventually(fmt.Sprintf("Machine %s to have hooks for %v", m.GetName(), want), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		var got []string
		for _, name := range []string{"api", "next"} {
			if targetstate.HasHook(m.GetAnnotations(), name) {
				got = append(got, name)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("got hooks for %v: %v", got, m.GetAnnotations())
		}
		return nil
	})
}
