package manager_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// reportState simulates the controller of a third-party load balancer. It waits until the manager
// requests a target state in a Machine annotation, and replies in another annotation.
func (f *targetFixture) reportState(m *unstructured.Unstructured, wanted v1alpha1.TargetState, answer string) {
	f.t.Helper()
	poll.Eventually(f.t, waitTimeout, fmt.Sprintf("desired state %s on Machine %s", wanted, m.GetName()), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		if got := targetstate.DesiredStateIn(m.GetAnnotations(), "api"); got != wanted {
			return fmt.Errorf("got desired state %q", got)
		}
		annotations := m.GetAnnotations()
		annotations[targetstate.ObservedStatePrefix+"api"] = answer
		m.SetAnnotations(annotations)
		return f.API.Update(ctx, m)
	})
}

// waitForDesiredState waits until the Machine's annotations request the given state from the
// third-party load balancer, and no longer contain its previous reply.
func (f *targetFixture) waitForDesiredState(m *unstructured.Unstructured, wanted v1alpha1.TargetState) {
	f.t.Helper()
	f.eventually(fmt.Sprintf("desired state %q on Machine %s", wanted, m.GetName()), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		if a := m.GetAnnotations(); targetstate.DesiredStateIn(a, "api") != wanted || a[targetstate.ObservedStatePrefix+"api"] != "" {
			return fmt.Errorf("%v", a)
		}
		return nil
	})
}

// testExternalBackend tests a hooksOnly class, where a third-party load balancer reports each
// Machine's state in an annotation. A Machine's deletion must wait until that annotation confirms
// the drain or maxWait expires.
func testExternalBackend(h *hub, restart func(meanwhile func())) {
	hooks := v1alpha1.LoadBalancerClassSpec{HooksOnly: &v1alpha1.ClassHooksOnly{InfrastructureRef: clusterv1.ObjectReference{APIGroup: "example.com", Kind: "F5Pool", Name: "by-hand"}}}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: hooks}
	f := h.newFixtureForClass(class, func(l *clusterv1.LoadBalancer) {
		l.Spec.Endpoint = &clusterv1.Endpoint{Host: "192.0.2.200", Port: 6443}
	})
	one, two := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=adding", "a2=adding")
	f.waitForConditions("Accepted=True", "AddressAllocated=True/ExternallyManaged", "Programmed=True/ExternallyManaged", "Ready=True", "Degraded=True/NoActiveTargets", "TargetsSynced=True", "EndpointPublished=True/Published")
	f.reportState(one, v1alpha1.TargetServing, "Healthy")
	f.reportState(two, v1alpha1.TargetServing, "Unhealthy: refused at port 6443")
	f.eventually("the status to include the report for a2", func(ctx ctx) error {
		if err := f.checkStates(ctx, "a1=active", "a2=adding"); err != nil {
			return err
		}
		if text := f.lb.Status.Targets[1].Message; !strings.Contains(text, "the controller of F5Pool by-hand") || !strings.Contains(text, "refused at port 6443") {
			return fmt.Errorf("got %q", text)
		}
		return nil
	})
	f.reportState(two, v1alpha1.TargetServing, "Healthy")
	f.waitForStates("a1=active", "a2=active")
	f.waitForConditions("Degraded=False")

	// Delete a Machine and restart the manager during the drain.
	f.Delete(f.t, one)
	f.waitForDesiredState(one, v1alpha1.TargetDraining)
	f.reportState(one, v1alpha1.TargetDraining, "Draining: 3 connections")
	f.waitForDraining(one, "3 connections")
	restart(func() {})
	f.reportState(one, v1alpha1.TargetDraining, "Draining: 2 connections")
	f.waitForDraining(one, "2 connections")
	f.reportState(one, v1alpha1.TargetDraining, "Gone")
	f.waitForHookRemoval(one)
	f.waitForStates("a1=removed", "a2=active")
	f.finalize(one)
	f.waitForGroupTargets("a2=Serving")

	// The third-party load balancer reports "Gone" when it has removed a Machine. The manager must
	// ignore "Gone" if it requested no drain, if the load balancer has since reported another state,
	// or if the report is for an earlier drain or an earlier Machine with the same name.
	third := f.createMachine("a1", "prod")
	f.waitForStates("a1=adding", "a2=active")
	f.reportState(third, v1alpha1.TargetServing, "Healthy")
	f.waitForStates("a1=active", "a2=active")
	f.annotate(third, clusterv1.DisabledAnnotation, "")
	f.reportState(third, v1alpha1.TargetDraining, "Gone")
	f.waitForStates("a1=disabled", "a2=active")
	f.annotate(third, targetstate.ObservedStatePrefix+"api", "-")
	f.waitForStates("a1=disabling", "a2=active")
	f.reportState(third, v1alpha1.TargetDraining, "Gone")
	f.waitForStates("a1=disabled", "a2=active")
	f.annotate(third, clusterv1.DisabledAnnotation, "-")
	f.waitForDesiredState(third, v1alpha1.TargetServing)
	f.reportState(third, v1alpha1.TargetServing, "Gone")
	f.waitForStates("a1=adding", "a2=active")
	f.Delete(f.t, third)
	f.waitForDesiredState(third, v1alpha1.TargetDraining)
	f.waitForDraining(third, "Gone yet")

	// If the load balancer never replies, the Machine's deletion proceeds when maxWait expires or the
	// LoadBalancer is deleted.
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.MachineHooks = &clusterv1.MachineHooks{MaxWait: &metav1.Duration{}}
	})
	f.waitForHookRemoval(third)
	f.finalize(third)
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.MachineHooks = &clusterv1.MachineHooks{MaxWait: &metav1.Duration{Duration: time.Hour}, OnMaxWait: clusterv1.OnMaxWaitBlock}
	})

	h.Delete(h.t, f.lb)
	f.waitForHookRemoval(two)
	f.waitForDesiredState(two, targetstate.Absent)
	h.WaitDeleted(h.t, f.lb)
	list := &v1alpha1.AddressList{}
	if err := h.API.List(h.t.Context(), list); err != nil || slices.ContainsFunc(list.Items, func(a v1alpha1.Address) bool {
		return slices.ContainsFunc(a.Spec.Holders, func(x v1alpha1.Holder) bool { return x.Namespace == h.name })
	}) {
		h.t.Error(errors.Join(err, errors.New("an Address was allocated to an externally managed LoadBalancer")))
	}
}
