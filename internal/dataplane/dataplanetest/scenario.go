package dataplanetest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
)

// scenario tests one user-visible behavior of a data plane.
type flow struct {
	// name is the name of the subtest.
	name string
	// description is the text in the generated feature table.
	says string
	// targets is the number of targets to start. They are numbered from 1.
	members int
	// requires returns services that use every feature the scenario needs. They are passed to Check.
	needs func() []service
	// run executes the scenario on a data plane that starts with an empty configuration.
	run func(w *world, p *proxy)
	// fallback replaces run if Factory.Limits lists the scenario. If it is nil, the scenario must not
	// be listed.
	without func(w *world, p *proxy)
}

// scenarios returns all scenarios in the order of the feature table.
func flows() []flow {
	return slices.Concat(servingFlows(), streamFlows(), udpFlows(), sctpFlows(), choiceFlows(), drainFlows(), healthFlows(), churnFlows(), restartFlows(), tenantFlows(), modelFlows())
}

// Run runs every scenario on every data plane and verifies that page matches the results. The
// package's TestMain must call Main.
func Run(t *testing.T, factories []Factory, page Page) {
	all := flows()
	results := map[string]map[string]result{}
	// Each scenario has its own network, so the data planes can run concurrently.
	var running sync.WaitGroup
	for _, f := range factories {
		byFlow := map[string]result{}
		results[f.Name] = byFlow
		running.Go(func() {
			t.Run(f.Name, func(t *testing.T) {
				checkLimits(t, f, all)
				for _, fl := range all {
					t.Run(fl.name, func(t *testing.T) { byFlow[fl.name] = fl.on(t, f) })
				}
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

// checkLimits fails the test if f.Limits has an invalid entry.
func checkLimits(t *testing.T, f Factory, all []flow) {
	for name, reason := range f.Limits {
		i := slices.IndexFunc(all, func(fl flow) bool { return fl.name == name })
		if i < 0 || all[i].without == nil || reason == "" {
			t.Errorf("data plane %s has an invalid limit %q: the scenario is unknown or mandatory, or the reason is empty", f.Name, name)
		}
	}
}

// result holds the reason why a scenario is unsupported. The reason is empty if it is supported.
type result struct{ reason string }

func (fl flow) on(t *testing.T, f Factory) result {
	w := newWorld(t, f)
	p := w.serve(max(1, fl.members))
	if reason := f.Limits[fl.name]; reason != "" {
		fl.without(w, p)
		return result{reason}
	}
	if problems := p.check(program(fl.needs()...)); len(problems) > 0 {
		return result{fl.refused(w, p, problems)}
	}
	fl.run(w, p)
	return result{}
}

// verifyUnsupported checks that the problems from Check are complete and that other load balancers
// still work. It returns the problems' messages.
func (fl flow) refused(w *world, p *proxy, problems []lb.Problem) string {
	w.Helper()
	needs := fl.needs()
	var reasons []string
	for _, problem := range problems {
		if problem.Field == "" || problem.Reason == "" || problem.Message == "" {
			w.Errorf("problem lacks a field, reason or message: %+v", problem)
		}
		if !slices.ContainsFunc(needs, func(s service) bool { return s.concerns(problem) }) {
			w.Errorf("problem refers to an object that is not in the configuration: %+v", problem)
		}
		if !slices.Contains(reasons, problem.Message) {
			reasons = append(reasons, problem.Message)
		}
	}
	neighbour := service{tenant: "neighbor", name: "neighbor", at: vip(8, 8000), port: echoPort, members: []lb.Member{m(1)}}
	sibling := neighbour
	sibling.tenant, sibling.name, sibling.at = shop, "sibling", vip(8, 8001)
	served := []service{neighbour, sibling}
	var left []service
	for _, s := range needs {
		if slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Effect == lb.Refused && s.concerns(p) }) {
			left = append(left, s)
		} else {
			served = append(served, s)
		}
	}
	late := p.applyProgram(program(served...)).Outcome.Refused
	for _, problem := range late { // Apply may reject only objects for which Check reported a problem.
		if !slices.ContainsFunc(problems, func(p lb.Problem) bool { return p.Object == problem.Object }) {
			w.Errorf("unexpected rejection: %v", problem)
		}
	}
	for _, s := range served {
		refused := slices.ContainsFunc(late, s.concerns)
		if s.protocol != lb.UDP && s.port != headedPort && len(s.members) > 0 && !refused {
			w.dial(s.at).drop()
		}
	}
	for _, s := range left {
		if s.protocol == lb.UDP {
			w.silent(w.packetsFrom(noSource, s.at))
		} else if s.protocol != lb.SCTP {
			w.unserved(noSource, s.at)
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
