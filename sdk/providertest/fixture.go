package providertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/provider"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fixture is the state of one scenario, which runs in its own namespace.
type fixture struct {
	*environment
	t         *testing.T
	namespace string
}

// newFixture gives one scenario of the provider test suite its own namespace, so that scenarios can run in
// parallel against one controller.
func (g *environment) newFixture(t *testing.T) *fixture {
	t.Helper()
	ns := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "scenario-"}}
	if err := g.api.Create(t.Context(), ns); err != nil {
		t.Fatal(err)
	}
	// Load balancers that are left behind would slow down the other scenarios.
	t.Cleanup(func() {
		if err := g.api.DeleteAllOf(context.Background(), g.New(), client.InNamespace(ns.Name)); err != nil {
			t.Error(err)
		}
	})
	return &fixture{environment: g, t: t, namespace: ns.Name}
}

func (p *fixture) create(objects ...client.Object) {
	p.t.Helper()
	for _, o := range objects {
		if err := p.api.Create(p.t.Context(), o); err != nil {
			p.t.Fatalf("creating %T %s: %v", o, o.GetName(), err)
		}
	}
}

// update applies f to the latest version of o, retrying on conflicts and other errors.
func update[T client.Object](p *fixture, o T, f func(T)) {
	p.t.Helper()
	eventually(p.t, p.Timeout, "an update of "+o.GetName(), func(ctx context.Context) error {
		if err := p.api.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		f(o)
		return p.api.Update(ctx, o)
	})
}

// newObjects returns a provider object and a LoadBalancer that refers to it, without creating them.
// e may be nil.
func (p *fixture) newObjects(name string, e *clusterv1.Endpoint) (provider.Object, *clusterv1.LoadBalancer) {
	o := p.New()
	o.SetNamespace(p.namespace)
	o.SetName(name)
	gvk, err := p.api.GroupVersionKindFor(o)
	if err != nil {
		p.t.Fatal(err)
	}
	port := cmp.Or(p.DefaultPort, 6443)
	if e != nil {
		port = e.Port
	}
	return o, &clusterv1.LoadBalancer{
		ObjectMeta: objectMeta(p.namespace, name),
		Spec: clusterv1.LoadBalancerSpec{
			Endpoint:          e,
			InfrastructureRef: &clusterv1.ObjectReference{APIGroup: gvk.Group, Kind: gvk.Kind, Name: name},
			Selector:          &metav1.LabelSelector{MatchLabels: map[string]string{"scenario": name}},
			Ports:             []clusterv1.Port{{Port: port, TargetPort: p.TargetPort, Protocol: clusterv1.ProtocolTCP}},
			DrainTimeout:      &metav1.Duration{Duration: 2 * time.Second}, // Ends drains for providers that cannot count open connections.
		},
	}
}

func (p *fixture) secret(name string) *corev1.Secret {
	data := map[string][]byte{}
	maps.Copy(data, p.Secret)
	data["token"] = []byte("hidden")
	return &corev1.Secret{ObjectMeta: objectMeta(p.namespace, name), Data: data}
}

// group returns a TargetGroup that the named LoadBalancer selects.
func (p *fixture) group(name string, addresses ...string) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: objectMeta(p.namespace, name)}
	g.Labels = map[string]string{"scenario": name}
	for i, a := range addresses {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprintf("m%d", i), UID: fmt.Sprintf("uid-%d", i), Addresses: []string{a}})
	}
	return g
}

// createReady creates a load balancer and waits until it is ready and its targets are active.
func (p *fixture) createReady(name string, targets ...string) (provider.Object, *clusterv1.LoadBalancer, *v1alpha1.TargetGroup) {
	p.t.Helper()
	e := p.Endpoint()
	o, l := p.newObjects(name, &e)
	g := p.group(name, targets...)
	p.create(g, l, o)
	wants := []string{"Ready=True"}
	if len(targets) > 0 {
		wants = append(wants, "Degraded=False")
	}
	p.waitFor(o, wants...)
	for i := range targets {
		p.waitForTarget(o, fmt.Sprintf("m%d", i), "active")
	}
	return o, l, g
}

// wait refreshes o until check returns nil.
func (p *fixture) wait(o provider.Object, what string, check func() error) {
	p.t.Helper()
	eventually(p.t, p.Timeout, fmt.Sprintf("%s: %s", o.GetName(), what), func(ctx context.Context) error {
		if err := p.api.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		return check()
	})
}

// waitFor waits for conditions, given as Type=Status or Type=Status/Reason, at the current
// generation of o.
func (p *fixture) waitFor(o provider.Object, wants ...string) {
	p.t.Helper()
	p.wait(o, strings.Join(wants, ", "), func() error {
		for _, want := range wants {
			if err := checkCondition(o, want); err != nil {
				return err
			}
		}
		return nil
	})
}

// waitForTarget waits until a target has the given state, or is absent from the status if want is
// empty.
func (p *fixture) waitForTarget(o provider.Object, target, want string) {
	p.t.Helper()
	p.wait(o, fmt.Sprintf("target %s to be %q", target, want), func() error {
		_, status := o.Contract()
		got := ""
		for _, t := range status.Targets {
			if t.Name == target {
				got = t.State
			}
		}
		active := false
		for _, a := range status.ActiveTargets {
			active = active || a == target
		}
		if got != want {
			return fmt.Errorf("got state %q in targets %v", got, status.Targets)
		}
		if active != (want == "active") {
			return fmt.Errorf("got activeTargets %v", status.ActiveTargets)
		}
		return nil
	})
}

// waitForTargetReason waits until a target has the given state and reason.
func (p *fixture) waitForTargetReason(o provider.Object, target, state, reason string) {
	p.t.Helper()
	p.wait(o, fmt.Sprintf("target %s to be %s, %s", target, state, reason), func() error {
		_, status := o.Contract()
		for _, t := range status.Targets {
			if t.Name == target && t.State == state && t.Reason == reason {
				return nil
			}
		}
		return fmt.Errorf("got targets %v", status.Targets)
	})
}

func ref(o provider.Object) provider.Ref {
	return provider.Ref{ID: specOf(o).ID, Owner: string(o.GetUID()), Object: o}
}

// waitForRegistered waits until Describe returns exactly the given targets, written as
// address:health.
func (p *fixture) waitForRegistered(o provider.Object, want ...string) {
	p.t.Helper()
	eventually(p.t, p.Timeout, fmt.Sprintf("targets %v at the provider", want), func(ctx context.Context) error {
		if err := p.api.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		s, err := p.faults.Provider.Describe(ctx, ref(o))
		if err != nil {
			return err
		}
		got := map[string]bool{}
		for _, m := range s.Targets {
			got[m.Address+":"+string(m.Health)] = true
		}
		for _, w := range want {
			if !got[w] {
				return fmt.Errorf("got targets %v", s.Targets)
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("got targets %v", s.Targets)
		}
		return nil
	})
}

// waitForDeletion waits until both o and its external load balancer are deleted.
func (p *fixture) waitForDeletion(o provider.Object) {
	p.t.Helper()
	previous := ref(o)
	eventually(p.t, p.Timeout, o.GetName()+" to be deleted", func(ctx context.Context) error {
		if err := checkDeleted(ctx, p.api, o); err != nil {
			return err
		}
		_, err := p.faults.Provider.Describe(ctx, previous)
		if !errors.Is(err, provider.ErrNotFound) {
			return fmt.Errorf("Describe() = %v, want ErrNotFound", err)
		}
		return nil
	})
}

func (p *fixture) delete(o client.Object) {
	p.t.Helper()
	if err := p.api.Delete(p.t.Context(), o); err != nil {
		p.t.Fatalf("deleting %s: %v", o.GetName(), err)
	}
}

// waitForEvent waits for an event about o with the given reason.
func (p *fixture) waitForEvent(o provider.Object, reason string) {
	p.t.Helper()
	eventually(p.t, p.Timeout, "an event "+reason, func(ctx context.Context) error {
		all := &eventsv1.EventList{}
		if err := p.api.List(ctx, all, client.InNamespace(p.namespace)); err != nil {
			return err
		}
		for _, e := range all.Items {
			if e.Reason == reason && e.Regarding.Name == o.GetName() {
				return nil
			}
		}
		return fmt.Errorf("none of %d events match", len(all.Items))
	})
}
