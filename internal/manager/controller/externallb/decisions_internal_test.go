package externallb

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/verdict"
	"k8s.io/apimachinery/pkg/util/sets"
)

// host is what is true of a proxy. The manager sees only the part that publish passes on.
type host struct {
	// isRestarting means that the process is down, while its kernel forwards. isConnecting means that its
	// tunnels are not up yet.
	isOff, lacksHub, isRestarting, isConnecting bool
	lacksTargets, lacksEnvoy, isDraining        bool
	// failsUpdates means that the proxy keeps forwarding with its old rules.
	failsUpdates bool
}

func (h *host) canServe() bool {
	return !h.isOff && !h.isConnecting && !h.lacksTargets && !h.lacksEnvoy
}

// isKnownToServe reports whether the manager has evidence that the proxy can serve.
func (h *host) isKnownToServe() bool { return h.canServe() && !h.lacksHub && !h.isRestarting }

// isPreferred reports whether the proxy must get traffic. The others get some only if there is no such proxy.
func (h *host) isPreferred() bool { return h.isKnownToServe() && !h.isDraining && !h.failsUpdates }

// publish updates the manager's view through the proxy's status.
func (h *host) publish(p *proxystate.Proxy) {
	p.Draining = h.isDraining
	p.Live = !h.isOff && !h.lacksHub
	if !p.Live {
		return
	}

	p.Fitness = v1alpha1.ProxyFit
	if h.failsUpdates {
		p.Fitness = v1alpha1.ProxyFailing
	}

	var finding verdict.Finding
	switch {
	case h.isRestarting:
	case h.lacksEnvoy:
		finding = verdict.Finding{Impairment: verdict.Impairment{Faults: 2, Margin: 1}, OfHost: true, Unusable: true}
	case h.lacksTargets:
		finding = verdict.Finding{Impairment: verdict.Impairment{Faults: 1, Margin: 1}, Unusable: true}
	case h.isConnecting:
		finding = verdict.Finding{Impairment: verdict.Impairment{Unchecked: 1, Margin: 1}}
	}
	findings := map[netip.Addr]verdict.Finding{netip.MustParseAddr("198.19.0.1"): finding}
	p.Impaired = verdict.FromStatus(verdict.ToStatus(findings, func(netip.Addr) bool { return true }))
	p.Reported = !h.isRestarting
}

// failure is a kind of fault or planned event. set causes it or repairs it.
type failure struct {
	name string
	set  func(h *host, isPresent bool)
}

func failures() []failure {
	return []failure{
		{"power cut", func(h *host, isPresent bool) { h.isOff, h.isConnecting = isPresent, true }},
		{"lost hub", func(h *host, isPresent bool) { h.lacksHub = isPresent }},
		{"restart", func(h *host, isPresent bool) { h.isRestarting = isPresent }},
		{"lost targets", func(h *host, isPresent bool) { h.lacksTargets = isPresent }},
		{"stopped Envoy", func(h *host, isPresent bool) { h.lacksEnvoy = isPresent }},
		{"failed updates", func(h *host, isPresent bool) { h.failsUpdates = isPresent }},
		{"drain", func(h *host, isPresent bool) { h.isDraining = isPresent }},
	}
}

// TestFailoverDecisions checks which proxies an external load balancer gets, for every ordered pair of faults
// and of repairs.
func TestFailoverDecisions(t *testing.T) {
	for _, letters := range []string{"ab", "abc"} {
		for _, first := range failures() {
			for _, second := range failures() {
				for secondHost := range 2 {
					name := fmt.Sprintf("%d proxies/%s of a, %s of %c", len(letters), first.name, second.name, letters[secondHost])
					t.Run(name, func(t *testing.T) {
						t.Parallel()
						p := &pool{endpointsFixture: newEndpointsFixtureOf(t, letters), hosts: make([]host, len(letters))}
						p.ready = readyNodes(p.reconcileAfter(0))
						for _, isPresent := range []bool{true, false} {
							p.change(first, 0, isPresent)
							p.change(second, secondHost, isPresent)
						}
						if len(p.ready) != len(letters) {
							t.Errorf("only %v get traffic after all repairs", sets.List(p.ready))
						}
					})
				}
			}
		}
	}
}

// pool has a host for each of the fixture's proxies. ready names those that get traffic.
type pool struct {
	*endpointsFixture
	hosts []host
	ready sets.Set[string]
}

// change causes or repairs a fault, and checks the rules until all delays have passed.
func (p *pool) change(f failure, number int, isPresent bool) {
	event := fmt.Sprintf("%s of %s became %t", f.name, p.proxies[number].Name, isPresent)
	f.set(&p.hosts[number], isPresent)
	p.step(event, 0)
	p.step(event, time.Second)

	for i := range p.hosts {
		p.hosts[i].isConnecting = p.hosts[i].isOff
	}
	for _, elapsed := range []time.Duration{0, targetFaultDelay, defaultDeregistration, defaultDeregistration} {
		p.step(event, elapsed)
	}

	if !slices.ContainsFunc(p.hosts, func(h host) bool { return h.isPreferred() }) {
		return
	}
	for i, h := range p.hosts {
		if isReady := p.ready.Has(p.proxies[i].Name); isReady != h.isPreferred() && !h.isRestarting {
			p.Fatalf("after %s, %v get traffic; the hosts are %+v", event, sets.List(p.ready), p.hosts)
		}
	}
}

// step reconciles once, and checks the proxies that have joined or left.
func (p *pool) step(event string, elapsed time.Duration) {
	for i := range p.hosts {
		p.hosts[i].publish(p.proxies[i])
	}
	before := p.ready
	p.ready = readyNodes(p.reconcileAfter(elapsed))

	var couldServe, canServe bool
	for i, h := range p.hosts {
		couldServe = couldServe || h.canServe() && before.Has(p.proxies[i].Name)
		canServe = canServe || h.canServe() && p.ready.Has(p.proxies[i].Name)
	}
	if len(p.ready) == 0 || couldServe && !canServe {
		p.Fatalf("after %s, the traffic has moved from %v to %v; the hosts are %+v", event, sets.List(before), sets.List(p.ready), p.hosts)
	}

	for i, h := range p.hosts {
		name := p.proxies[i].Name
		if p.ready.Has(name) && !before.Has(name) && couldServe && !h.isKnownToServe() {
			p.Fatalf("after %s, %s has joined without proof that it can serve; the hosts are %+v", event, name, p.hosts)
		}
	}
}

func TestUnprovedProxyDoesNotReplaceDrainingOne(t *testing.T) {
	f := newEndpointsFixture(t)
	(&host{isDraining: true}).publish(f.a)
	(&host{isConnecting: true}).publish(f.b)
	f.expectAfter(defaultDeregistration, "ab", v1alpha1.ExternalReceiving)
}
