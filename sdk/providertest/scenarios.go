package providertest

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// These scenarios do not apply to every Suite.
const (
	roleUnknownScenario = "creates nothing if the role is unknown"
	unsupportedScenario = "rejects unsupported features"
)

// unmetRequirement returns what the Suite lacks for a scenario to apply, or "".
func (g *environment) unmetRequirement(scenario string) string {
	switch {
	case scenario == roleUnknownScenario && !g.restricted():
		return "a Suite.ControllerConfig with restricted permissions"
	case scenario == unsupportedScenario && g.Options.Supports.SCTP:
		return "a provider without SCTP support"
	}
	return ""
}

// scenarios holds the conformance tests by name.
var scenarios = map[string]func(*fixture){
	"waits for the endpoint to propagate":        testEndpointPropagation,
	"prefers the LoadBalancer endpoint":          testEndpointPrecedence,
	"chooses an endpoint if none is set":         testDefaultEndpoint,
	"uses an allocated address":                  testAllocatedAddress,
	"reports target states":                      testTargetStates,
	"keeps targets without a TargetGroup":        testNoTargetGroups,
	"removes manually added targets":             testUnexpectedTarget,
	"deletes the load balancer":                  testDeletion,
	"retains an adopted load balancer":           testAdoption,
	"makes no changes during a pause or move":    testPause,
	"recreates a missing load balancer":          testRecreation,
	"creates no duplicate after a lost response": testLostResponse,
	"retries transient errors":                   testTransientError,
	"delays retries of terminal errors":          testTerminalError,
	"isolates a panic":                           testPanic,
	"isolates a hanging call":                    testTimeout,
	"syncs targets after a rejected update":      testRejectedUpdate,
	"uses credentialRef":                         testCredentialRef,
	"inherits InfraCluster credentials":          testInheritedCredentials,
	roleUnknownScenario:                          testRoleUnknown,
	unsupportedScenario:                          testUnsupported,
	"enforces Tenant quota and suspension":       testTenant,
	"uses the class drain timeout":               testClassDrainTimeout,
}

// testEndpointPropagation checks that the controller creates no load balancer for a control plane until the
// LoadBalancer has the same endpoint as its Cluster API Cluster, and then creates it with that endpoint.
func testEndpointPropagation(p *fixture) {
	e := p.Endpoint()
	o, l := p.newObjects("gated", nil)
	p.create(o)
	p.waitFor(o, "Ready=False/NoLoadBalancer")
	l.Spec.Role, l.Spec.ClusterName = clusterv1.RoleControlPlane, "gated"
	l.Spec.TargetKind = &clusterv1.KindReference{Kind: "TargetGroup"}
	l.Spec.Ports = nil
	p.create(newCluster(p.namespace, "gated").withSpec(map[string]any{
		"controlPlaneEndpoint": map[string]any{"host": e.Host, "port": int64(e.Port)},
	}), l)
	p.waitFor(o, "Ready=False/EndpointNotPropagated")
	other := clusterv1.Endpoint{Host: e.Host, Port: e.Port + 1}
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = &other })
	p.waitFor(o, "Ready=False/EndpointConflict")
	if n := p.faults.count(string(o.GetUID()), "Ensure") + p.faults.count(string(o.GetUID()), "SetTargets"); n != 0 {
		p.t.Fatalf("got %d mutating provider calls before the endpoint propagated, want 0", n)
	}
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = &e })
	p.waitFor(o, "Ready=True", "LBExists=True", "LBMatchesConfig=True", "DNSResolvable=True")
	if got := specOf(o).Endpoint; got == nil || *got != e {
		p.t.Errorf("spec.endpoint = %v, want %v", got, e)
	}
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) {
		if w.firstEnsure.Endpoint != e || len(w.firstEnsure.Ports) != 1 || w.firstEnsure.Ports[0].Port != e.Port || w.firstEnsure.Ports[0].TargetPort != 6443 {
			p.t.Errorf("first Ensure got %+v, want endpoint %v and target port 6443", w.firstEnsure, e)
		}
	})
}

// testEndpointPrecedence checks that the LoadBalancer's endpoint overrides the provider object's at creation.
// A later change is only reported as a mismatch, and does not move the load balancer.
func testEndpointPrecedence(p *fixture) {
	objectEndpoint, lbEndpoint, later := p.Endpoint(), p.Endpoint(), p.Endpoint()
	o, l := p.newObjects("precedence", &lbEndpoint)
	specOf(o).Endpoint = &objectEndpoint
	p.create(l, o)
	p.waitFor(o, "Ready=True", "LBMatchesConfig=True")
	if got := *specOf(o).Endpoint; got != lbEndpoint {
		p.t.Fatalf("spec.endpoint = %v, want the LoadBalancer's endpoint %v", got, lbEndpoint)
	}
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = &later })
	p.waitFor(o, "Ready=True", "LBMatchesConfig=False/EndpointMismatch", "Degraded=True/EndpointMismatch")
	if got := *specOf(o).Endpoint; got != lbEndpoint {
		p.t.Errorf("spec.endpoint = %v, want the original endpoint %v", got, lbEndpoint)
	}
	p.create(p.group("precedence", p.Targets[0]))
	p.waitForTarget(o, "m0", contract.StateActive) // Targets are synced despite the endpoint mismatch.
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Endpoint = &lbEndpoint })
	p.waitFor(o, "LBMatchesConfig=True", "Degraded=False")
}

// testDefaultEndpoint checks that the provider chooses an endpoint if no object sets one, and that the
// controller records it in the provider object.
func testDefaultEndpoint(p *fixture) {
	o, l := p.newObjects("chosen", nil)
	specOf(o).Endpoint = &clusterv1.Endpoint{} // An empty endpoint counts as unset.
	p.create(l, o)
	p.waitFor(o, "Ready=True", "LBExists=True", "Degraded=True/NoTargetGroups")
	spec, status := o.Contract()
	if spec.ID == "" || spec.Endpoint == nil || spec.Endpoint.Host == "" || status.Endpoint == nil {
		p.t.Errorf("got spec.id %q, spec.endpoint %v and status.endpoint %v, want all set", spec.ID, spec.Endpoint, status.Endpoint)
	}
	if status.TargetKind != "TargetGroup.fairlead.dev" || status.TargetSelector != "scenario=chosen" {
		p.t.Errorf("unexpected targetKind %q or targetSelector %q", status.TargetKind, status.TargetSelector)
	}
}

// testAllocatedAddress checks that the provider serves on spec.address, the address from an AddressPool, or
// reports NotSupported if it does not declare that feature.
func testAllocatedAddress(p *fixture) {
	o, l := p.newObjects("allocated", nil)
	if !p.Options.Supports.Address {
		specOf(o).Address = "192.0.2.1"
		p.create(l, o)
		p.waitFor(o, "Ready=False/NotSupported")
		return
	}

	e := p.Endpoint()
	specOf(o).Address = e.Host
	l.Spec.Ports[0].Port = e.Port
	p.create(l, o)
	p.waitFor(o, "Ready=True")
	if _, status := o.Contract(); status.Endpoint == nil || *status.Endpoint != e {
		p.t.Errorf("status.endpoint = %v, want %v", status.Endpoint, e)
	}
}

// testTargetStates checks that the status and the provider's registered targets follow a TargetGroup whose
// targets are drained, removed, added without an address, and disabled.
func testTargetStates(p *fixture) {
	o, _, g := p.createReady("members", p.Targets[0], p.Targets[1])
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	p.waitForTarget(o, "m1", contract.StateRemoved)
	p.waitForRegistered(o, p.Targets[0]+":Active")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets = g.Spec.Targets[:1] })
	p.waitForTarget(o, "m1", "")
	update(p, g, func(g *v1alpha1.TargetGroup) {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: "m2", UID: "uid-2"})
	})
	p.waitForTarget(o, "m2", contract.StateWaiting)
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].Addresses = []string{p.Targets[2]} })
	p.waitForTarget(o, "m2", contract.StateActive)
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets = g.Spec.Targets[1:] }) // Remove m0 without draining it first.
	p.waitForTarget(o, "m0", "")
	p.waitForRegistered(o, p.Targets[2]+":Active")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Annotations = map[string]string{clusterv1.DisabledAnnotation: ""} })
	p.waitForTarget(o, "m2", contract.StateDisabled)
	p.waitFor(o, "Ready=True", "Degraded=True/NoActiveTargets")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Annotations = nil })
	p.waitForTarget(o, "m2", contract.StateActive)
}

func testNoTargetGroups(p *fixture) {
	o, _, g := p.createReady("unselected", p.Targets[0])
	p.delete(g)
	p.waitFor(o, "Degraded=True/NoTargetGroups")
	p.waitForRegistered(o, p.Targets[0]+":Active")
	p.create(p.group("unselected"))
	p.waitForRegistered(o) // An empty TargetGroup removes all targets.
}

// testUnexpectedTarget checks that the controller removes a target that was registered directly with the
// provider, and reports it in an event.
func testUnexpectedTarget(p *fixture) {
	o, _, _ := p.createReady("by-hand", p.Targets[0])
	unexpected := provider.Target{Name: "unexpected", Address: p.Targets[1], Weight: 1}
	if err := p.faults.Provider.SetTargets(p.t.Context(), ref(o), []provider.Target{{Name: "m0", Address: p.Targets[0], Weight: 1}, unexpected}); err != nil {
		p.t.Fatal(err)
	}
	p.waitForEvent(o, contract.ReasonUnexpectedTarget)
	p.waitForRegistered(o, p.Targets[0]+":Active")
	p.waitForTarget(o, unexpected.Address, "")
	p.waitForTarget(o, "m0", contract.StateActive)
}

// testDeletion checks that a provider object can be deleted, both with an external load balancer and before it
// ever had one.
func testDeletion(p *fixture) {
	o, _, _ := p.createReady("deleted", p.Targets[0])
	p.delete(o)
	p.waitForDeletion(o)
	never, _ := p.newObjects("never", nil)
	p.create(never)
	p.waitFor(never, "Ready=False/NoLoadBalancer")
	p.delete(never)
	p.waitForDeletion(never)
}

// testAdoption checks that an object can take over an existing external load balancer by naming it in spec.id,
// that a second object cannot, and that deleting the objects leaves that load balancer in place.
func testAdoption(p *fixture) {
	e := p.Endpoint()
	o, l := p.newObjects("adopted", &e)
	another := provider.Ref{Owner: "other-" + p.namespace, Object: o}
	existing, err := p.faults.Provider.Ensure(p.t.Context(), provider.Desired{Ref: another, Name: "another", Endpoint: e, Ports: l.Spec.Ports})
	if err != nil {
		p.t.Fatal(err)
	}
	specOf(o).ID = "nonexistent"
	p.create(p.group("adopted", p.Targets[0]), l, o)
	p.waitFor(o, "LBExists=False/NotFound", "Ready=False/NotFound")
	update(p, o, func(o provider.Object) { specOf(o).ID = existing.ID })
	p.waitForTarget(o, "m0", contract.StateActive)
	p.waitFor(o, "Ready=True")
	twin, l2 := p.newObjects("twin", &e)
	specOf(twin).ID = existing.ID
	p.create(l2, twin)
	p.waitFor(twin, "Ready=False/IDInUse")
	p.delete(twin)
	p.delete(o)
	eventually(p.t, p.Timeout, "both objects to be deleted", func(ctx context.Context) error {
		return errors.Join(checkDeleted(ctx, p.api, o), checkDeleted(ctx, p.api, twin))
	})
	another.ID = existing.ID
	if _, err := p.faults.Provider.Describe(p.t.Context(), another); err != nil {
		p.t.Errorf("adopted load balancer was not retained: %v", err)
	}
	eventually(p.t, p.Timeout, "cleanup of the adopted load balancer", func(ctx context.Context) error {
		if err := p.faults.Provider.Delete(ctx, another); !errors.Is(err, provider.ErrNotFound) {
			return fmt.Errorf("Delete() = %v, want ErrNotFound", err)
		}
		return nil
	})
}

// testPause checks that the controller does not delete the external load balancer during a clusterctl move, or
// while the LoadBalancer or its Cluster is paused, and that it finishes the deletion afterwards.
func testPause(p *fixture) {
	const paused, moving = clusterv1.PausedAnnotation, clusterv1.MoveAnnotation
	o, l, _ := p.createReady("held", p.Targets[0])
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Annotations = map[string]string{moving: ""} })
	p.waitFor(o, "Paused=True")
	p.delete(o)
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Annotations = map[string]string{paused: ""} })
	c := newCluster(p.namespace, "held").withSpec(map[string]any{"paused": true})
	p.create(c)
	update(p, o, func(o provider.Object) { o.SetLabels(map[string]string{clusterv1.ClusterNameLabel: "held"}) })
	p.wait(o, "to be paused by its Cluster", func() error {
		_, status := o.Contract()
		c := meta.FindStatusCondition(status.Conditions, contract.ConditionPaused)
		if c == nil || !strings.Contains(c.Message, "Cluster held is paused") {
			return fmt.Errorf("condition Paused is %v", c)
		}
		return nil
	})
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Annotations = nil })
	p.waitForRegistered(o, p.Targets[0]+":Active")
	if n := p.faults.count(string(o.GetUID()), "Delete"); n != 0 {
		p.t.Fatalf("got %d Delete calls while paused, want 0", n)
	}
	update(p, c, func(c *unstructured.Unstructured) { c.Object["spec"] = map[string]any{"paused": false} })
	p.waitForDeletion(o)
}

// testRecreation checks that the controller recreates an external load balancer that was deleted behind its
// back, with the same endpoint and targets.
func testRecreation(p *fixture) {
	o, _, _ := p.createReady("vanished", p.Targets[0])
	previous := *specOf(o).Endpoint
	eventually(p.t, p.Timeout, "manual deletion of the load balancer", func(ctx context.Context) error {
		err := p.faults.Provider.Delete(ctx, ref(o))
		if err != nil && !errors.Is(err, provider.ErrNotFound) {
			return err
		}
		return nil
	})
	p.waitForEvent(o, contract.ReasonRecreated)
	p.waitForRegistered(o, p.Targets[0]+":Active")
	p.waitFor(o, "Ready=True")
	if got := *specOf(o).Endpoint; got != previous {
		p.t.Errorf("endpoint after recreation = %v, want %v", got, previous)
	}
}

// testLostResponse checks that Ensure is idempotent: if the response to the call that created the load
// balancer is lost, the retry must find that load balancer instead of creating a second one.
func testLostResponse(p *fixture) {
	e := p.Endpoint()
	o, l := p.newObjects("lost", &e)
	p.create(o)
	p.waitFor(o, "Ready=False/NoLoadBalancer")
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) { w.dropResult = true })
	p.create(l)
	p.waitFor(o, "Ready=True")
	p.waitForEvent(o, contract.ReasonCreated)
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) {
		if w.droppedID == "" || w.droppedID != specOf(o).ID {
			p.t.Errorf("first Ensure created %q, but spec.id is %q", w.droppedID, specOf(o).ID)
		}
	})
}

// testCredentialRef checks that the controller waits for the Secret in spec.credentialRef and passes it to the
// provider, and that formatting the credentials does not reveal them.
func testCredentialRef(p *fixture) {
	e := p.Endpoint()
	o, l := p.newObjects("credentials", &e)
	specOf(o).CredentialRef = &contract.CredentialReference{Kind: "Secret", Name: "key"}
	p.create(l, o)
	p.waitFor(o, "Ready=False/CredentialsNotFound")
	p.create(p.secret("key"))
	p.waitFor(o, "Ready=True")
	p.faults.withOwner(string(o.GetUID()), func(w *ownerState) {
		c := w.firstEnsure.Credentials
		if c.Ref == nil || c.Ref.Name != "key" || string(c.Secret["token"]) != "hidden" {
			p.t.Errorf("Ensure got credentials %+v, want Secret key", c)
		}
		if got := fmt.Sprintf("%v %+v %s %#v", c, c, c.Secret, c.Secret); len(c.Secret) == 0 || strings.Contains(got, "hidden") || strings.Contains(got, "104 105") {
			p.t.Errorf("formatted credentials are not redacted: %s", got)
		}
	})
}

// testUnsupported checks that a feature that the provider does not declare, here SCTP, is reported as
// NotSupported without a call to Ensure.
func testUnsupported(p *fixture) {
	e := p.Endpoint()
	o, l := p.newObjects("unsupported", &e)
	l.Spec.Ports = []clusterv1.Port{{Port: e.Port, TargetPort: p.TargetPort, Protocol: clusterv1.ProtocolSCTP}}
	p.create(l, o)
	p.waitFor(o, "Ready=False/NotSupported")
	if n := p.faults.count(string(o.GetUID()), "Ensure"); n != 0 {
		p.t.Errorf("got %d Ensure calls with an unsupported protocol, want 0", n)
	}
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.Ports[0].Protocol = clusterv1.ProtocolTCP })
	p.waitFor(o, "Ready=True")
}

// testRestart checks that restarting the controller does not modify a healthy provider object. It
// runs last, so that the controller restarts with the other scenarios' objects present.
func testRestart(p *fixture, g *environment) {
	o, _, _ := p.createReady("restarted", p.Targets[0], p.Targets[1])
	previous := o.GetResourceVersion()
	if err := g.stop(); err != nil {
		p.t.Fatalf("controller failed: %v", err)
	}
	g.start(p.t)
	before := p.faults.count(string(o.GetUID()), "Describe")
	eventually(p.t, p.Timeout, "three reconciles after the restart", func(context.Context) error {
		if n := p.faults.count(string(o.GetUID()), "Describe") - before; n < 3 {
			return fmt.Errorf("got %d Describe calls", n)
		}
		return nil
	})
	p.waitFor(o, "Ready=True")
	if o.GetResourceVersion() != previous {
		p.t.Errorf("resourceVersion after the restart = %s, want %s", o.GetResourceVersion(), previous)
	}
	p.waitForRegistered(o, p.Targets[0]+":Active", p.Targets[1]+":Active")
}
