package dataplanetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// churnScenarios returns the conformance tests that change the configuration rapidly under load, and expect no
// failed request. The last one causes an outage on purpose, to prove that the traffic generator would notice.
func churnScenarios() []scenario {
	return []scenario{
		{
			name: "TargetChurn", description: "3,000 target changes under load cause no failed requests or lost connections", targets: 4,
			requires: func() []service { return []service{httpService(m(1), m(2), m(3), m(4))} },
			run: func(w *testEnv, p *proxy) {
				const changes = 3000
				p.apply(httpService(m(1), m(2), m(3), m(4)))
				random := rand.New(rand.NewPCG(1, 2))
				start, took := time.Now(), time.Duration(0)
				w.expectNoDisruption(func(context.Context) error {
					pace := time.NewTicker(time.Millisecond)
					defer pace.Stop()
					for range changes {
						<-pace.C
						out := p.applyConfig(buildConfig(httpService(randomTargets(random)...)))
						if len(out.Outcome.Rejected) > 0 {
							return fmt.Errorf("rejected frontends: %v", out.Outcome.Rejected)
						}
						took += out.Duration
					}
					return nil
				})
				w.Logf("%d changes in %s, %s in Apply each", changes, time.Since(start).Round(time.Millisecond), took/changes)
			},
		},
		{
			name: "FrontendChurn", description: "Adding and removing 2,000 other ports under load causes no failed requests or lost connections", targets: 2,
			requires: func() []service { return []service{httpService(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(httpService(m(1), m(2)))
				w.expectNoDisruption(func(context.Context) error {
					var others []service
					for range 4 {
						for i := range 500 {
							others = append(others, service{
								tenant: "neighbor", name: fmt.Sprintf("other%d", i), addr: vip(2+i%5, 1000+i), port: echoPort, group: "nodes",
								targets: []lb.Target{m(1), m(2)},
							})
							if i%50 == 49 {
								p.apply(append(others, httpService(m(1), m(2)))...)
							}
						}
						w.expectTargets(vip(2+7%5, 1007), 1, 2)
						others = nil
						p.apply(httpService(m(1), m(2)))
					}
					return nil
				})
			},
		},
		{
			name: "Control", description: "Test control: a 50 ms outage is detected", targets: 2,
			requires: func() []service { return []service{httpService(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(httpService(m(1), m(2)))
				report := w.measure(func(ctx context.Context) error {
					p.apply(httpService())
					short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
					defer cancel()
					<-short.Done()
					p.apply(httpService(m(1), m(2)))
					return nil
				})
				if report.Failed == 0 || !strings.Contains(report.Check(), "failed") {
					w.Errorf("the traffic generator did not detect the outage: %s", &report)
				}
				if report.Failed > report.Sent/10 {
					w.Errorf("too many failed requests for a 50 ms outage: %s", &report)
				}
			},
		},
	}
}

// httpService returns a service whose targets speak the traffic generator's HTTP protocol.
func httpService(targets ...lb.Target) service {
	s := web(targets...)
	s.port = webPort
	return s
}

// randomTargets returns up to four targets in random states. At least one accepts connections.
func randomTargets(random *rand.Rand) []lb.Target {
	always := 1 + random.IntN(4)
	var out []lb.Target
	for n := 1; n <= 4; n++ {
		switch kind := random.IntN(5); {
		case n == always:
			out = append(out, m(n))
		case kind == 0: // Leave this target out.
		case kind == 1:
			out = append(out, draining(m(n)))
		default:
			out = append(out, withWeight(m(n), kind-1))
		}
	}
	return out
}

// measureOnce sends traffic to the web service while event runs. It sends 200 requests per second
// on new connections and keeps 100 connections open.
func (w *testEnv) measureOnce(event func(context.Context) error) traffic.Report {
	w.Helper()
	g := traffic.NewGenerator()
	defer g.Stop()
	g.Add(context.Background(), traffic.Service{
		Name: "web", Routes: []traffic.Route{{Name: "lb1", Address: vip(1, 80)}}, Rate: 200, Held: 100, Dial: w.dialContext,
	})
	reports, err := g.Measure(context.Background(), event)
	w.must(err)
	return reports[0]
}

// measure calls measureOnce, and repeats it if the test host was too overloaded to generate enough
// traffic.
func (w *testEnv) measure(event func(context.Context) error) traffic.Report {
	w.Helper()
	for left := 3; ; left-- {
		report := w.measureOnce(event)
		w.Log(&report)
		busy := report.CheckRate()
		if busy == "" || left == 0 {
			return report
		}
		w.Log(busy)
	}
}

// expectNoDisruption fails the test if any request or connection fails while event runs.
func (w *testEnv) expectNoDisruption(event func(context.Context) error) {
	w.Helper()
	report := w.measure(event)
	if why := report.Check(); why != "" {
		w.Error(why)
	}
}
