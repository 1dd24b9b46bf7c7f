package dataplanetest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sync/errgroup"
)

// scenario tests one user-visible behavior of a data plane.
type scenario struct {
	// name is the name of the subtest.
	name string
	// description is the text in the generated feature table.
	description string
	// targets is the number of targets to start. They are numbered from 1.
	targets int
	// requires returns services that use every feature the scenario needs. If Dataplane.Check reports
	// a problem with them, the scenario counts as unsupported.
	requires func() []service
	// run executes the scenario on a data plane that starts with an empty configuration.
	run func(w *testEnv, p *proxy)
	// fallback is a weaker test that replaces run for a data plane that declares this scenario
	// unsupported in Factory.Limits. A scenario without a fallback must not appear in Factory.Limits.
	fallback func(w *testEnv, p *proxy)
}

// scenarios returns the conformance tests that Run executes on every layer 4 data plane. Each is also a row in
// the generated feature table of the documentation, in this order.
func scenarios() []scenario {
	return slices.Concat(
		servingScenarios(),
		streamScenarios(),
		proxyProtocolScenarios(),
		udpScenarios(),
		staleFlowScenarios(),
		externalScenarios(),
		sctpScenarios(),
		balancingScenarios(),
		splitScenarios(),
		drainScenarios(),
		healthScenarios(),
		churnScenarios(),
		restartScenarios(),
		tenantScenarios(),
		counterScenarios(),
		directScenarios(),
		handshakeScenarios(),
		modelScenarios(),
	)
}

// Run runs every scenario on every data plane and verifies that the feature table in the
// documentation page matches the results. The package's TestMain must call Main.
func Run(t *testing.T, factories []Factory, page Page) {
	all := scenarios()
	results := map[string]map[string]result{}
	// Each scenario has its own network, so several can run concurrently.
	var running sync.WaitGroup
	for _, f := range factories {
		byScenario := map[string]result{}
		results[f.Name] = byScenario
		running.Go(func() {
			t.Run(f.Name, func(t *testing.T) {
				checkLimits(t, f, all)
				runScenarios(t, f, all, byScenario)
			})
		})
	}
	running.Wait()
	if t.Failed() {
		return
	}
	for _, f := range factories {
		if len(results[f.Name]) < len(all) {
			return // The -run flag selected only some scenarios.
		}
	}
	page.check(t, factories, all, results)
}

// concurrentScenarios is how many scenarios run at once on each data plane. Most of them wait for timers.
const concurrentScenarios = 2

// runScenarios runs scenarios on one data plane, and records the results by name.
func runScenarios(t *testing.T, f Factory, all []scenario, results map[string]result) {
	var mu sync.Mutex
	var running errgroup.Group
	running.SetLimit(concurrentScenarios)
	for _, s := range all {
		running.Go(func() error {
			t.Run(s.name, func(t *testing.T) {
				r := s.runOn(t, f)
				mu.Lock()
				defer mu.Unlock()
				results[s.name] = r
			})
			return nil
		})
	}
	running.Wait()
}

// checkLimits fails the test unless each entry in f.Limits names an optional scenario and gives a
// reason why the data plane does not support it.
func checkLimits(t *testing.T, f Factory, all []scenario) {
	for name, reason := range f.Limits {
		i := slices.IndexFunc(all, func(fl scenario) bool { return fl.name == name })
		if i < 0 || all[i].fallback == nil || reason == "" {
			t.Errorf("data plane %s has an invalid limit %q: the scenario is unknown or mandatory, or the reason is empty", f.Name, name)
		}
	}
}

// result holds the reason why a scenario is unsupported. The reason is empty if it is supported.
type result struct{ reason string }

// runOn runs one conformance scenario on a data plane in a new network, and returns its entry for the feature
// table. If the data plane declares the scenario as a limitation, the weaker fallback runs instead. If its
// Check method reports a required feature as unsupported, runOn only verifies that this is handled cleanly.
func (fl scenario) runOn(t *testing.T, f Factory) result {
	w := newTestEnv(t, f)
	p := w.serve(max(1, fl.targets))
	if reason := f.Limits[fl.name]; reason != "" {
		fl.fallback(w, p)
		return result{reason}
	}
	if problems := p.check(buildConfig(fl.requires()...)); len(problems) > 0 {
		return result{fl.verifyUnsupported(w, p, problems)}
	}
	fl.run(w, p)
	return result{}
}

// verifyUnsupported runs in place of a scenario that the data plane does not support. It checks
// that each problem has a field, reason and message, and that other load balancers still work. It
// returns the messages.
func (fl scenario) verifyUnsupported(w *testEnv, p *proxy, problems []lb.Problem) string {
	w.Helper()
	needs := fl.requires()
	var reasons []string
	for _, problem := range problems {
		if problem.Field == "" || problem.Reason == "" || problem.Message == "" {
			w.Errorf("problem lacks a field, reason or message: %+v", problem)
		}
		if !slices.ContainsFunc(needs, func(s service) bool { return s.isAffectedBy(problem) }) {
			w.Errorf("problem refers to an object that is not in the configuration: %+v", problem)
		}
		if !slices.Contains(reasons, problem.Message) {
			reasons = append(reasons, problem.Message)
		}
	}
	otherTenant := service{tenant: "neighbor", name: "neighbor", addr: vip(8, 8000), port: echoPort, targets: []lb.Target{m(1)}}
	sibling := otherTenant
	sibling.tenant, sibling.name, sibling.addr = shop, "sibling", vip(8, 8001)
	served := []service{otherTenant, sibling}
	var left []service
	for _, s := range needs {
		if slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Effect == lb.Rejected && s.isAffectedBy(p) }) {
			left = append(left, s)
		} else {
			served = append(served, s)
		}
	}
	late := p.applyConfig(buildConfig(served...)).Outcome.Rejected
	for _, problem := range late { // Apply may reject only objects for which Check reported a problem.
		if !slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Object == problem.Object }) {
			w.Errorf("unexpected rejection: %v", problem)
		}
	}
	for _, s := range served {
		rejected := slices.ContainsFunc(late, s.isAffectedBy)
		if s.protocol != lb.UDP && s.port != proxyProtocolPort && len(s.targets) > 0 && !rejected {
			w.dial(s.addr).abort()
		}
	}
	for _, s := range left {
		if s.protocol == lb.UDP {
			w.expectNoReply(w.dialUDP(noSource, s.addr))
		} else if s.protocol != lb.SCTP {
			w.expectUnreachable(noSource, s.addr)
		}
	}
	return strings.Join(reasons, "; ")
}

// String formats the result for logs.
func (r result) String() string {
	if r.reason == "" {
		return "yes"
	}
	return fmt.Sprintf("no: %s", r.reason)
}
