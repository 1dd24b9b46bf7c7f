//go:build long

package faults

import (
	"context"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
)

const (
	// rate is the minimum number of requests per second to each Service during a measurement.
	rate = 200
	// heldConns is the number of long-lived connections to each Service.
	heldConns = 50
	// waitTimeout is a generous limit for polling, not a latency requirement.
	waitTimeout  = time.Minute
	pollInterval = 50 * time.Millisecond
	// unreachableAfter is slightly longer than the manager takes to consider a proxy unreachable.
	unreachableAfter = 35 * time.Second
	// hangDetectionTime is how long a proxy may take to mark an unresponsive node unhealthy: up to 2
	// s until the first health check, two checks 2 s apart with 1 s timeouts, and jitter.
	hangDetectionTime = 8 * time.Second
	// inFlightTime is how long before a fault a request may have started and still fail because of it.
	inFlightTime = time.Second
)

// scaled returns the full duration if FAIRLEAD_FAULTS is "full", and the short one otherwise.
func scaled(short, full time.Duration) time.Duration {
	if os.Getenv("FAIRLEAD_FAULTS") == "full" {
		return full
	}
	return short
}

// fixture is a running hub with proxies and tenant clusters. Each tenant has a Service named web.
type fixture struct {
	*fleet.Fleet
	binary string
	// web holds the address of each tenant's web Service, or the zero value if the tenant was
	// deleted.
	web []netip.Addr
	// inconclusive is set if the machine was too busy to reach the required request rate.
	inconclusive bool
	// envoys and ingress are set only by newIngressFixture.
	envoys  []*testkit.Process
	ingress *envoytest.Ingress
}

// maxAttempts limits how often a scenario runs if its measurements are inconclusive.
const maxAttempts = 3

// scenario injects one kind of fault.
type scenario struct {
	name string
	run  func(*testing.T, *fixture)
	// expectsCrashes is true if the scenario kills processes of the fleet.
	expectsCrashes bool
	// once is true if the scenario cannot be repeated on the same fleet.
	once bool
}

// runScenarios runs scenarios in order on one fleet and stops at the first failure.
func runScenarios(t *testing.T, options fleet.Options, scenarios []scenario) {
	newFixture(t, options).run(t, scenarios)
}

func (w *fixture) run(t *testing.T, scenarios []scenario) {
	for _, s := range scenarios {
		w.inconclusive = true
		for try := 1; w.inconclusive; try++ {
			w.inconclusive = false
			passed := t.Run(s.name, func(t *testing.T) {
				s.run(t, w)
				if crashes := w.TakeCrashes(); !s.expectsCrashes && len(crashes) > 0 {
					t.Errorf("unexpected crashes: %s", strings.Join(crashes, "; "))
				}
			})
			if !passed {
				t.Fatalf("%s failed; not running the remaining scenarios, which share its fleet", s.name)
			}
			if w.inconclusive && (s.once || try == maxAttempts) {
				t.Fatalf("%s is inconclusive: the machine is too busy to reach the request rate", s.name)
			}
		}
	}
}

func newFixture(t *testing.T, o fleet.Options) *fixture {
	t.Helper()
	w := startFixture(t, o)
	w.serveWeb(t)
	return w
}

// startFixture returns a fixture that has no Services yet.
func startFixture(t *testing.T, o fleet.Options) *fixture {
	t.Helper()
	w := &fixture{binary: kubetest.Build(t, "cmd/fairlead")}
	o.Binary, o.Tenants = w.binary, 2
	w.Fleet = kubetest.StartFleet(t, o)
	return w
}

// entryPoint is a proxy that clients can send requests through.
type entryPoint interface {
	Route(a netip.Addr, port uint16) traffic.Route
}

// allProxies returns the fleet's proxies, followed by the given ones.
func (w *fixture) allProxies(more ...entryPoint) []entryPoint {
	proxies := []entryPoint{}
	for _, p := range w.Proxies {
		proxies = append(proxies, p)
	}
	return append(proxies, more...)
}

// services returns the traffic to generate, with held[i] long-lived connections to tenant i.
func (w *fixture) services(proxies []entryPoint, held [2]int) []traffic.Service {
	services := []traffic.Service{}
	for i, t := range w.Tenants {
		if !w.web[i].IsValid() {
			continue // The tenant was deleted.
		}
		routes := []traffic.Route{}
		for _, p := range proxies {
			routes = append(routes, p.Route(w.web[i], webPort))
		}
		services = append(services, traffic.Service{Name: t.Name(), Routes: routes, Rate: rate, Held: held[i], Allow: t.Pods.Allow("web")})
	}
	return services
}

// measure sends traffic to both tenants while event runs, and returns a report for each.
func (w *fixture) measure(t *testing.T, proxies []entryPoint, held [2]int, event func()) []traffic.Report {
	t.Helper()
	return measureServices(t, w.services(proxies, held), event)
}

func measureServices(t *testing.T, services []traffic.Service, event func()) []traffic.Report {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, s := range services {
		g.Add(ctx, s)
	}
	reports, err := g.Measure(ctx, func(context.Context) error {
		event()
		return nil
	})
	kubetest.Must(t, err)
	for _, r := range reports {
		t.Log(r.String())
	}
	return reports
}

// expectNoDisruption runs event and fails the test if any request or connection fails.
func (w *fixture) expectNoDisruption(t *testing.T, proxies []entryPoint, held [2]int, event func()) {
	t.Helper()
	reports := w.measure(t, proxies, held, event)
	for i := range reports {
		w.checkNoFailures(t, &reports[i])
	}
}

// isConclusive reports whether the required request rate was reached. If not, it marks the scenario
// as inconclusive.
func (w *fixture) isConclusive(t *testing.T, r *traffic.Report) bool {
	t.Helper()
	problem := r.CheckRate()
	if problem != "" {
		t.Log(problem)
		w.inconclusive = true
	}
	return problem == ""
}

func (w *fixture) checkNoFailures(t *testing.T, r *traffic.Report) {
	t.Helper()
	if !w.isConclusive(t, r) {
		return
	}
	if problem := r.Check(); problem != "" {
		t.Error(problem)
	}
}

// checkOutage checks that some requests failed, and only between from and to.
func (w *fixture) checkOutage(t *testing.T, r *traffic.Report, from, to time.Time) {
	t.Helper()
	if !w.isConclusive(t, r) {
		return
	}
	if problem := r.CheckOutage(from.Add(-inFlightTime), to); problem != "" {
		t.Error(problem)
	}
}

// checkFailuresBetween is like checkOutage, but also passes if no request failed.
func (w *fixture) checkFailuresBetween(t *testing.T, r *traffic.Report, from, to time.Time) {
	t.Helper()
	if !w.isConclusive(t, r) {
		return
	}
	if problem := r.FailedOutside(from.Add(-inFlightTime), to); problem != "" {
		t.Error(problem)
	}
}

// consistently polls f for the given duration and fails the test on the first error.
func consistently(t *testing.T, duration time.Duration, what string, f func(context.Context) error) {
	t.Helper()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for began := time.Now(); time.Since(began) < duration; {
		if err := f(t.Context()); err != nil {
			t.Fatalf("expected that %s, but the check failed after %s: %s", what, time.Since(began).Round(time.Millisecond), err)
		}
		select {
		case <-ticker.C:
		case <-t.Context().Done():
			t.Fatal(context.Cause(t.Context()))
		}
	}
}

// pause sleeps for d. It fails the test if the test's context is canceled.
func pause(t *testing.T, d time.Duration) {
	t.Helper()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.Context().Done():
		t.Fatal(context.Cause(t.Context()))
	}
}
