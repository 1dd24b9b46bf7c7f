package providertest

import (
	"context"
	"errors"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/sdk/contract"
	"fairlead.dev/fairlead/sdk/provider"
)

// createFailing creates a provider object and its LoadBalancer, and injects the fault before the
// first provider call.
func (p *fixture) createFailing(name string, inject fault) (provider.Object, *clusterv1.LoadBalancer) {
	p.t.Helper()
	e := p.Endpoint()
	o, l := p.newObjects(name, &e)
	p.create(o)
	p.waitFor(o, "Ready=False/NoLoadBalancer")
	p.faults.set(string(o.GetUID()), inject)
	p.create(l)
	return o, l
}

// testTransientError checks that the controller reports and retries a failing provider API, and that a load
// balancer that already exists stays Ready in the meantime.
func testTransientError(p *fixture) {
	o, _ := p.createFailing("transient", func(context.Context, string) error { return errors.New("503") })
	p.waitFor(o, "LBExists=Unknown/ProviderError", "Ready=False/ProviderError", "Degraded=True/ProviderError")
	p.faults.set(string(o.GetUID()), nil)
	p.waitFor(o, "Ready=True", "LBExists=True")
	p.faults.set(string(o.GetUID()), func(context.Context, string) error { return errors.New("503") })
	p.waitFor(o, "Degraded=True/ProviderError", "Ready=True", "LBExists=True") // An existing load balancer stays ready.
	p.faults.set(string(o.GetUID()), nil)
	p.waitFor(o, "Degraded=True/NoTargetGroups")
}

// testTerminalError checks that the controller retries a provider.Terminal error only after a change or
// resync, and serves other load balancers in the meantime.
func testTerminalError(p *fixture) {
	start := time.Now()
	o, _ := p.createFailing("refused", func(_ context.Context, method string) error {
		if method == "Ensure" {
			return provider.Terminal("load balancer quota exceeded")
		}
		return nil
	})
	p.waitFor(o, "Ready=False/ProviderRejected", "Degraded=True/ProviderRejected")
	p.createReady("meanwhile", p.Targets[0])
	// Allow a few calls for object changes, plus one per resync.
	n, limit := p.faults.count(string(o.GetUID()), "Ensure"), 5+int(time.Since(start)/p.Options.Resync)
	if n > limit {
		p.t.Errorf("got %d Ensure calls after a terminal error, want at most %d", n, limit)
	}
	p.faults.set(string(o.GetUID()), nil)
	p.waitFor(o, "Ready=True")
}

// testRejectedUpdate checks that a load balancer stays Ready, and that its targets are still synced, while a
// change to its settings is rejected or unsupported. Target changes must not cause extra retries of that
// change.
func testRejectedUpdate(p *fixture) {
	o, l, g := p.createReady("unchanged", p.Targets[0], p.Targets[1])
	start, before := time.Now(), p.faults.count(string(o.GetUID()), "Ensure")
	p.faults.set(string(o.GetUID()), func(_ context.Context, method string) error {
		if method == "Ensure" {
			return provider.Terminal("port limit exceeded")
		}
		return nil
	})
	update(p, l, func(l *clusterv1.LoadBalancer) {
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: l.Spec.Ports[0].Port + 1, TargetPort: p.TargetPort, Protocol: clusterv1.ProtocolTCP})
	})
	p.waitFor(o, "LBExists=True", "LBMatchesConfig=False/ProviderRejected", "Degraded=True/ProviderRejected", "Ready=True")
	update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetDraining })
	p.waitForTarget(o, "m1", contract.StateRemoved)
	if n, limit := p.faults.count(string(o.GetUID()), "Ensure")-before, 3+int(time.Since(start)/p.Options.Resync); n > limit {
		p.t.Errorf("got %d rejected Ensure calls while targets changed, want at most %d", n, limit)
	}
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.ProxyProtocol = "V2" })
	if !p.Options.Supports.ProxyProtocol {
		p.waitFor(o, "LBMatchesConfig=False/NotSupported", "Ready=True")
		update(p, g, func(g *v1alpha1.TargetGroup) { g.Spec.Targets[1].State = v1alpha1.TargetServing })
		p.waitForTarget(o, "m1", contract.StateActive)
	}
	p.faults.set(string(o.GetUID()), nil)
	update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.ProxyProtocol, l.Spec.Ports = "", l.Spec.Ports[:1] })
	p.waitFor(o, "LBMatchesConfig=True", "Degraded=False")
	p.checkUnconfirmedSourceRanges(o, l)
}

// checkUnconfirmedSourceRanges verifies that o is not Ready while the LoadBalancer's spec.sourceRanges may be
// unenforced: if the provider does not support them, fails, or has applied them to only some of its hosts.
func (p *fixture) checkUnconfirmedSourceRanges(o provider.Object, l *clusterv1.LoadBalancer) {
	const unconfirmed = "Ready=False/SourceRangesNotApplied"
	owner := string(o.GetUID())
	setRanges := func(ranges ...string) {
		update(p, l, func(l *clusterv1.LoadBalancer) { l.Spec.SourceRanges = ranges })
	}
	unavailable := func(context.Context, string) error { return errors.New("503") }

	if !p.Options.Supports.SourceRanges {
		setRanges("192.0.2.0/24")
		p.waitFor(o, unconfirmed, "Degraded=True/NotSupported")
		setRanges()
		p.waitFor(o, "Ready=True", "Degraded=False")
		return
	}

	p.faults.set(owner, unavailable)
	setRanges("192.0.2.0/24")
	p.waitFor(o, unconfirmed, "Degraded=True/ProviderError")

	p.faults.withOwner(owner, func(w *ownerState) { w.partial = true })
	p.faults.set(owner, nil)
	p.waitFor(o, unconfirmed, "Degraded=True/Drift")

	p.faults.withOwner(owner, func(w *ownerState) { w.partial = false })
	p.waitFor(o, "Ready=True", "LBMatchesConfig=True")

	p.faults.set(owner, unavailable)
	p.waitFor(o, "Ready=True", "Degraded=True/ProviderError") // The ranges are still applied.
	p.faults.set(owner, nil)
}

func testPanic(p *fixture) {
	o, _ := p.createFailing("panics", func(_ context.Context, method string) error { panic("a bug in " + method) })
	p.waitFor(o, "Ready=False/ProviderPanicked", "LBExists=Unknown/ProviderPanicked")
	p.createReady("meanwhile", p.Targets[0])
	p.faults.set(string(o.GetUID()), nil)
	p.waitFor(o, "Ready=True")
}

// testTimeout checks that a provider call that hangs and ignores its context is reported as a timeout, does
// not block other load balancers, and is not repeated until it returns.
func testTimeout(p *fixture) {
	free := make(chan struct{})
	o, _ := p.createFailing("silent", func(context.Context, string) error {
		<-free // Ignore the context on purpose.
		return nil
	})
	p.waitFor(o, "Ready=False/ProviderTimeout", "LBExists=Unknown/ProviderTimeout")
	p.createReady("meanwhile", p.Targets[0])
	if n := p.faults.count(string(o.GetUID()), "Describe"); n != 1 {
		p.t.Errorf("got %d concurrent Describe calls for one object, want 1", n)
	}
	p.faults.set(string(o.GetUID()), nil)
	close(free)
	p.waitFor(o, "Ready=True")
}
