package integration_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newFixtureForClass creates a class that uses no proxies, a Cluster and its control plane
// LoadBalancer.
func (h *hub) machinesOf(class *v1alpha1.LoadBalancerClass, change ...func(*clusterv1.LoadBalancer)) *fleetOf {
	h.t.Helper()
	c := h.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{lifecycle.NameAnnotation: "api"})
	f := &fleetOf{hub: h, lb: &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: h.name, ClusterName: "prod", Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
		},
	}}
	for _, x := range change {
		x(f.lb)
	}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, class, c, f.lb)
	return f
}

func (f *fleetOf) drainFor(d time.Duration) {
	f.t.Helper()
	f.change(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.DrainTimeout = &metav1.Duration{Duration: d}
	})
}

// waitForDraining waits until the Machine is draining with a message that contains want, and checks
// that it still has its hook. It returns the message.
func (f *fleetOf) drains(m *unstructured.Unstructured, want string) (message string) {
	f.t.Helper()
	f.until(m.GetName()+" to drain, "+want, func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, t := range f.lb.Status.Targets {
			if t.Name == m.GetName() && t.Reason == lifecycle.ReasonDraining && strings.Contains(t.Message, want) {
				message = t.Message
				return nil
			}
		}
		return fmt.Errorf("%+v", f.lb.Status.Targets)
	})
	if still, err := f.hooked(f.t.Context(), m); err != nil || !still {
		f.t.Errorf("Machine %s has no hook: %v, %v", m.GetName(), m.GetAnnotations(), err)
	}
	return message
}

// annotate sets an annotation on a Machine. The value "-" removes it.
func (f *fleetOf) annotated(m *unstructured.Unstructured, key, value string) {
	f.t.Helper()
	f.change(m, func(o client.Object) {
		annotations := maps.Clone(o.GetAnnotations())
		if annotations == nil {
			annotations = map[string]string{}
		}
		if annotations[key] = value; value == "-" {
			delete(annotations, key)
		}
		o.SetAnnotations(annotations)
	})
}

// testMachinesWithServiceBackend checks that, with the Service backend, a deleted Machine keeps its
// hook until it is not ready in any EndpointSlice and the drain timeout has passed, even across a
// manager restart.
func machinesByService(h *hub, restart func(meanwhile func())) {
	hour := func(l *clusterv1.LoadBalancer) { l.Spec.DrainTimeout = &metav1.Duration{Duration: time.Hour} }
	f := h.machinesOf(h.newServiceClass("LoadBalancer"), hour)
	one, two := f.machine("a1", "prod"), f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	f.endpoints("api", "10.0.0.1 ready serving", "10.0.0.2 ready serving")
	f.gives(h.service("api"), corev1.LoadBalancerIngress{IP: "203.0.113.9"})
	f.says("Accepted=True", "Programmed=True", "Ready=True", "Degraded=False", "TargetsSynced=True")

	f.Delete(f.t, one)
	f.endpoints("api", "10.0.0.1 serving terminating", "10.0.0.2 ready serving")
	before := f.drains(one, "the target gets no new connections")
	seen := time.Now().Unix()
	restart(func() { // the deadline in the message only changes after a full second
		poll.Eventually(f.t, soon, "the next second", func(ctx) error {
			if time.Now().Unix() == seen {
				return errors.New("still the same second")
			}
			return nil
		})
	})
	f.until("the new manager to restart the drain timeout", func(ctx ctx) error {
		if f.drains(one, "the target gets no new connections") == before {
			return errors.New("the deadline is unchanged")
		}
		return nil
	})
	f.drainFor(time.Second)
	f.unhooks(one)
	f.states("a1=removed", "a2=active")
	f.endpoints("api", "10.0.0.1 serving terminating", "10.0.0.2 ready serving")
	f.collect(one)
	f.places("a2=Serving")
	f.endpoints("api", "10.0.0.2 ready serving")

	// A ready endpoint in another controller's EndpointSlice also blocks the drain.
	f.machine("a3", "prod")
	f.states("a2=active", "a3=active")
	yes, name, port := true, "other", int32(6443)
	theirs := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: h.name, Name: "theirs", Labels: map[string]string{discoveryv1.LabelServiceName: "api"}},
		AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Name: &name, Port: &port}},
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.2"}, Conditions: discoveryv1.EndpointConditions{Ready: &yes}}},
	}
	h.Create(h.t, theirs)
	f.Delete(f.t, two)
	f.drains(two, "still ready in EndpointSlice theirs")
	h.Delete(h.t, theirs)
	f.annotated(two, "example.com/look", "again")
	f.unhooks(two)
	f.collect(two)

	// Disable and enable a Machine, then delete the LoadBalancer during a drain.
	f.machine("a4", "prod")
	f.states("a3=active", "a4=active")
	three := f.newMachine("a3", "prod")
	f.annotated(three, clusterv1.DisabledAnnotation, "")
	f.states("a3=disabled", "a4=active")
	f.drainFor(time.Hour)
	f.annotated(three, clusterv1.DisabledAnnotation, "-")
	f.states("a3=active", "a4=active")
	f.Delete(f.t, three)
	f.drains(three, "the target gets no new connections")
	h.Delete(h.t, f.lb)
	f.unhooks(three)
	h.WaitDeleted(h.t, f.lb)
	f.endpoints("api")
}

// testMachineReadiness checks that the Service backend derives endpoint readiness from the
// Machines' APIServerPodHealthy condition.
func machinesBefore(h *hub) {
	f := h.machinesOf(h.newServiceClass("ClusterIP"))
	one := f.machine("a1", "prod")
	f.states("a1=active") // a Machine without the condition is active
	f.condition(one, "APIServerPodHealthy", "True")
	two := f.machine("a2", "prod")
	f.states("a1=active", "a2=active") // even if other Machines have the condition
	f.condition(two, "APIServerPodHealthy", "False")
	f.states("a1=active", "a2=unhealthy")
	f.endpoints("api", "10.0.0.1 ready serving", "10.0.0.2")
	f.condition(two, "APIServerPodHealthy", "Unknown")
	f.condition(one, "APIServerPodHealthy", "Unknown")
	f.machine("a3", "prod")
	f.states("a1=active", "a2=unhealthy", "a3=active")
	f.condition(one, "APIServerPodHealthy", "False")
	f.condition(two, "APIServerPodHealthy", "True")
	f.states("a1=unhealthy", "a2=active", "a3=active")
	f.endpoints("api", "10.0.0.1", "10.0.0.2 ready serving", "10.0.0.3 ready serving")
}

// setMachineCondition replaces the Machine's conditions with the given one.
func (f *fleetOf) condition(m *unstructured.Unstructured, kind, status string) {
	f.t.Helper()
	poll.Eventually(f.t, soon, "Machine "+m.GetName()+" to have condition "+kind, func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		if err := unstructured.SetNestedSlice(m.Object, []any{map[string]any{
			"type": kind, "status": status, "reason": "X", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z",
		}}, "status", "conditions"); err != nil {
			return err
		}
		return f.API.Status().Update(ctx, m)
	})
}

// restarter returns a function that stops the current manager, calls meanwhile and starts a new
// manager.
func (h *hub) restarting(stop func()) func(meanwhile func()) {
	return func(meanwhile func()) {
		stop()
		meanwhile()
		stop = h.manager(app.LeaderElection{})
	}
}
