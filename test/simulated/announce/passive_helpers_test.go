//go:build e2e || long

package announce_test

import (
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/traffic"
)

func (e env) exposeModes() lan.Modes {
	e.t.Helper()
	modes, err := e.ExposeModes(e.ctx)
	e.must(err)
	return modes
}

// observe calls event while mixed clients use the routes.
func (e env) observe(routes []traffic.Route, event func()) lan.Observation {
	e.t.Helper()
	stop, err := e.Observe(e.ctx, routes...)
	e.must(err)
	defer stop()

	clients := traffic.NewGenerator()
	defer func() {
		clients.Stop()
		e.t.Logf("requests: %+v", clients.Counts())
	}()
	for _, r := range routes {
		clients.Add(e.ctx, e.MixedClients(r))
	}

	event()
	seen, err := stop()
	e.must(err)
	return seen
}

// expectOnlyWarnings checks that evidence which clients can forge has changed nothing.
func (e env) expectOnlyWarnings(seen lan.Observation) {
	e.t.Helper()
	for _, change := range slices.Concat(seen.Moves, seen.Problems, seen.UnhealthyTargets) {
		e.t.Errorf("want at most a warning, but: %s", change)
	}
}

// expectWarning waits for the warning ConnectionsFailing, which must contain the examples.
func (e env) expectWarning(r traffic.Route, examples ...string) {
	e.t.Helper()
	message, err := e.WaitForWarning(e.ctx, r.Name)
	if err != nil {
		e.t.Error(err)
		return
	}

	e.t.Logf("%s: %s", r.Name, message)
	for _, example := range examples {
		if !strings.Contains(message, example) {
			e.t.Errorf("the warning of %s does not contain %q", r.Name, example)
		}
	}
	if n := utf8.RuneCountInString(message); n > 300 {
		e.t.Errorf("the warning of %s has %d characters, want at most 300", r.Name, n)
	}
}

// movesOnce makes the owner of an address lose all forwarded connections. The address must move, and stay
// for the given time, although the faulty proxy then has no failing clients.
func (e env) movesOnce(r traffic.Route, stay time.Duration) (repair func()) {
	e.t.Helper()
	routes := []traffic.Route{r}
	owner := e.settledOwner(r)
	seen := e.observe(routes, func() {
		began := time.Now()
		repair = e.inject(e.Target, lan.ForwardedPacketsLost(owner))
		e.owner(r, isNot(owner))
		e.t.Logf("the address moved after %s", time.Since(began).Round(time.Second))

		e.must(lan.WaitForResponses(e.ctx, routes))
		time.Sleep(stay)
	})

	if len(seen.Moves) != 1 || len(seen.UnhealthyTargets) > 0 {
		e.t.Errorf("got %+v, want one move and no unhealthy target", seen)
	}
	if out, _ := e.fairlead("status"); strings.Contains(out, "No problems") {
		e.t.Errorf("status does not report the faulty proxy:\n%s", out)
	}
	return repair
}
