package integration_test

import (
	"errors"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testLoadBalancerReplacement replaces a control plane LoadBalancer with another that selects the
// same Machines. Each has its own hook on a Machine, and deleting one LoadBalancer must leave the
// other's hooks in place.
func exchanged(f *fleetOf) {
	m, other := f.machine("a1", "prod"), f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	first, next := f.lb, f.lb.DeepCopy()
	next.ObjectMeta = metav1.ObjectMeta{Namespace: f.name, Name: "next"}
	next.Status = clusterv1.LoadBalancerStatus{}
	next.Spec.Selector = &metav1.LabelSelector{
		MatchLabels:      map[string]string{lifecycle.ClusterNameLabel: "prod"},
		MatchExpressions: []metav1.LabelSelectorRequirement{{Key: lifecycle.ControlPlaneLabel, Operator: metav1.LabelSelectorOpExists}},
	}
	f.Create(f.t, next)
	f.lb = next
	f.states("a1=active", "a2=active")
	f.holders(m, "api", "next")
	f.holders(other, "api", "next")

	third := f.machine("a3", "prod")
	f.states("a1=active", "a2=active", "a3=active")
	f.holders(third, "api", "next")
	f.proxy.busy = map[string]int64{"a3": 1}
	f.Delete(f.t, third)
	f.annotates(third, "api=removing,next=removing")
	f.holders(third, "api", "next")
	f.proxy.busy = map[string]int64{"next-targets-0/a3": 1}
	f.annotates(third, "api=removed,next=removing")
	f.holders(third, "next")
	f.proxy.busy = nil
	f.holders(third)
	f.collect(third)
	f.states("a1=active", "a2=active")

	f.Delete(f.t, first)
	f.until("the first LoadBalancer to be deleted", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(first), first); !apierrors.IsNotFound(err) {
			return errors.Join(err, errors.New("the object still exists"))
		}
		return nil
	})
	f.holders(m, "next")
	f.holders(other, "next")
	f.states("a1=active", "a2=active")

	f.proxy.busy = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.states("a1=removing", "a2=active")
	f.holders(m, "next")
	f.proxy.busy = nil
	f.holders(m)
	f.collect(m)
	f.states("a2=active")
}

// waitForMachineStatus waits until the Machine's status annotation equals want.
func (f *fleetOf) annotates(m *unstructured.Unstructured, want string) {
	f.t.Helper()
	f.until(fmt.Sprintf("Machine %s to have status annotation %s", m.GetName(), want), func(ctx ctx) error {
		err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m)
		if got := m.GetAnnotations()[lifecycle.StatusAnnotation]; err == nil && got != want {
			err = fmt.Errorf("got %s", got)
		}
		return err
	})
}

// waitForHookOwners waits until the Machine has hooks for exactly the given LoadBalancers, out of
// api and next.
func (f *fleetOf) holders(m *unstructured.Unstructured, want ...string) {
	f.t.Helper()
	f.until(fmt.Sprintf("Machine %s to have hooks for %v", m.GetName(), want), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		var got []string
		for _, name := range []string{"api", "next"} {
			if lifecycle.Hooked(m.GetAnnotations(), name) {
				got = append(got, name)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("got hooks for %v: %v", got, m.GetAnnotations())
		}
		return nil
	})
}
