package manager_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newFixtureForClass creates a class that uses no proxies, a Cluster and its control plane
// LoadBalancer.
func (h *hub) newFixtureForClass(class *v1alpha1.LoadBalancerClass, change ...func(*clusterv1.LoadBalancer)) *targetFixture {
	h.t.Helper()
	c := h.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{targetstate.NameAnnotation: "api"})
	f := &targetFixture{hub: h, lb: &clusterv1.LoadBalancer{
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

func (f *targetFixture) setDrainTimeout(d time.Duration) {
	f.t.Helper()
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.DrainTimeout = &metav1.Duration{Duration: d}
	})
}

// waitForDraining waits until the Machine is draining with a message that contains want, and
// returns the message. The Machine must still have its deletion hook.
func (f *targetFixture) waitForDraining(m *unstructured.Unstructured, want string) (message string) {
	f.t.Helper()
	f.eventually(m.GetName()+" to drain, "+want, func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, t := range f.lb.Status.Targets {
			if t.Name == m.GetName() && t.Reason == targetstate.ReasonDraining && strings.Contains(t.Message, want) {
				message = t.Message
				return nil
			}
		}
		return fmt.Errorf("%+v", f.lb.Status.Targets)
	})
	if still, err := f.hasHook(f.t.Context(), m); err != nil || !still {
		f.t.Errorf("Machine %s has no hook: %v, %v", m.GetName(), m.GetAnnotations(), err)
	}
	return message
}

// annotate sets an annotation on a Machine. The value "-" removes it.
func (f *targetFixture) annotate(m *unstructured.Unstructured, key, value string) {
	f.t.Helper()
	f.update(m, func(o client.Object) {
		annotations := maps.Clone(o.GetAnnotations())
		if annotations == nil {
			annotations = map[string]string{}
		}
		if value == "-" {
			delete(annotations, key)
		} else {
			annotations[key] = value
		}
		o.SetAnnotations(annotations)
	})
}

// testMachinesWithServiceBackend tests a LoadBalancer that is implemented by a Service. A Machine's
// deletion must wait until no EndpointSlice lists it as ready and the drain timeout has passed,
// even across a manager restart.
func testMachinesWithServiceBackend(h *hub, restart func(meanwhile func())) {
	hour := func(l *clusterv1.LoadBalancer) { l.Spec.DrainTimeout = &metav1.Duration{Duration: time.Hour} }
	f := h.newFixtureForClass(h.newServiceClass("LoadBalancer"), hour)
	one, two := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	f.waitForEndpointSlices("api", "10.0.0.1 ready serving", "10.0.0.2 ready serving")
	f.setIngress(h.service("api"), corev1.LoadBalancerIngress{IP: "203.0.113.9"})
	f.waitForConditions("Accepted=True", "Programmed=True", "Ready=True", "Degraded=False", "TargetsSynced=True")

	f.Delete(f.t, one)
	f.waitForEndpointSlices("api", "10.0.0.1 serving terminating", "10.0.0.2 ready serving")
	before := f.waitForDraining(one, "the target gets no new connections")
	seen := time.Now().Unix()
	restart(func() { // Keep the manager down long enough to detect whether restarting it resets the drain deadline.
		poll.Eventually(f.t, waitTimeout, "the next second", func(ctx) error {
			if time.Now().Unix() == seen {
				return errors.New("still the same second")
			}
			return nil
		})
	})
	f.eventually("the new manager to restart the drain timeout", func(ctx ctx) error {
		if f.waitForDraining(one, "the target gets no new connections") == before {
			return errors.New("the deadline is unchanged")
		}
		return nil
	})
	f.setDrainTimeout(time.Second)
	f.waitForHookRemoval(one)
	f.waitForStates("a1=removed", "a2=active")
	f.waitForEndpointSlices("api", "10.0.0.1 serving terminating", "10.0.0.2 ready serving")
	f.finalize(one)
	f.waitForGroupTargets("a2=Serving")
	f.waitForEndpointSlices("api", "10.0.0.2 ready serving")

	// A ready endpoint in another controller's EndpointSlice also blocks the drain.
	f.createMachine("a3", "prod")
	f.waitForStates("a2=active", "a3=active")
	yes, name, port := true, "other", int32(6443)
	theirs := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: h.name, Name: "theirs", Labels: map[string]string{discoveryv1.LabelServiceName: "api"}},
		AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Name: &name, Port: &port}},
		Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"10.0.0.2"}, Conditions: discoveryv1.EndpointConditions{Ready: &yes}}},
	}
	h.Create(h.t, theirs)
	f.Delete(f.t, two)
	f.waitForDraining(two, "still ready in EndpointSlice theirs")
	h.Delete(h.t, theirs)
	f.annotate(two, "example.com/look", "again")
	f.waitForHookRemoval(two)
	f.finalize(two)

	// Disable and enable a Machine, then delete the LoadBalancer during a drain.
	f.createMachine("a4", "prod")
	f.waitForStates("a3=active", "a4=active")
	three := f.newMachine("a3", "prod")
	f.annotate(three, clusterv1.DisabledAnnotation, "")
	f.waitForStates("a3=disabled", "a4=active")
	f.setDrainTimeout(time.Hour)
	f.annotate(three, clusterv1.DisabledAnnotation, "-")
	f.waitForStates("a3=active", "a4=active")
	f.Delete(f.t, three)
	f.waitForDraining(three, "the target gets no new connections")
	h.Delete(h.t, f.lb)
	f.waitForHookRemoval(three)
	h.WaitDeleted(h.t, f.lb)
	f.waitForEndpointSlices("api")
}

// testMachineReadiness checks that a Machine's APIServerPodHealthy condition decides whether it is
// ready in the EndpointSlices that the manager writes.
func testMachineReadiness(h *hub) {
	f := h.newFixtureForClass(h.newServiceClass("ClusterIP"))
	one := f.createMachine("a1", "prod")
	f.waitForStates("a1=active") // a1 has no APIServerPodHealthy condition and counts as ready
	f.setMachineCondition(one, "APIServerPodHealthy", "True")
	two := f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active") // A Machine without the APIServerPodHealthy condition (a2) counts as ready.
	f.setMachineCondition(two, "APIServerPodHealthy", "False")
	f.waitForStates("a1=active", "a2=unhealthy")
	f.waitForEndpointSlices("api", "10.0.0.1 ready serving", "10.0.0.2")
	f.setMachineCondition(two, "APIServerPodHealthy", "Unknown")
	f.setMachineCondition(one, "APIServerPodHealthy", "Unknown")
	f.createMachine("a3", "prod")
	f.waitForStates("a1=active", "a2=unhealthy", "a3=active")
	f.setMachineCondition(one, "APIServerPodHealthy", "False")
	f.setMachineCondition(two, "APIServerPodHealthy", "True")
	f.waitForStates("a1=unhealthy", "a2=active", "a3=active")
	f.waitForEndpointSlices("api", "10.0.0.1", "10.0.0.2 ready serving", "10.0.0.3 ready serving")
}

// setMachineCondition replaces the Machine's conditions with the given one.
func (f *targetFixture) setMachineCondition(m *unstructured.Unstructured, kind, status string) {
	f.t.Helper()
	poll.Eventually(f.t, waitTimeout, "Machine "+m.GetName()+" to have condition "+kind, func(ctx ctx) error {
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
func (h *hub) restarter(stop func()) func(meanwhile func()) {
	return func(meanwhile func()) {
		stop()
		meanwhile()
		stop = h.startManager(app.LeaderElection{})
	}
}
