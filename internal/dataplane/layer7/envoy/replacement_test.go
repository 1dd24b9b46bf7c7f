package envoy

import (
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

func TestApplyWaitsForEveryEnvoyWithClients(t *testing.T) {
	for other, confirms := range map[phase]bool{phaseStarting: true, phaseServing: false, phaseRetired: false} {
		synctest.Test(t, func(t *testing.T) {
			s, serving := newConnectedServer(t)
			silent := newSession(nil, nil, reporting{})
			silent.phase = other
			s.addSession(silent)
			go func() {
				<-serving.wake
				s.completeUpdate(serving, s.desiredUpdate(), nil)
			}()

			_, err := s.Apply(t.Context(), configWithOneListener())
			expectEqual(t, "confirmed beside a silent Envoy in phase "+string(other), err == nil, confirms)
		})
	}
}

func TestOnlyNewProblemsStopAReplacement(t *testing.T) {
	for route, want := range map[string]phase{"invalid": phaseServing, "working": phaseRetired} {
		s, old := newConnectedServer(t)
		candidate := newSession(nil, nil, reporting{})
		candidate.phase = phaseStarting
		s.addSession(candidate)
		expectEqual(t, "phase without a configuration", s.advancePhase(t.Context(), candidate), phaseStarting)

		applied := &update{}
		s.completeUpdate(old, applied, []lb.Problem{{Object: lb.ObjectRef{Name: "invalid"}}})
		s.completeUpdate(candidate, applied, []lb.Problem{{Object: lb.ObjectRef{Name: route}}})
		expectEqual(t, "phase after rejecting the Route "+route, s.advancePhase(t.Context(), candidate), want)
	}
}

func TestRequestTotalDoesNotFallWhenOneEnvoyExits(t *testing.T) {
	sample := func(route, process string, requests uint64) telemetry.Sample {
		series := telemetry.Series{Object: layer7.RouteRef("blue", route), Part: process}
		return telemetry.Sample{Series: series, Counters: telemetry.Counters{Requests: [5]uint64{1: requests}}}
	}
	r := newRequestTotals(nil)
	r.update([]telemetry.Sample{sample("shop", "old", 100), sample("shop", "new", 5)})
	r.update([]telemetry.Sample{sample("shop", "new", 7), sample("blog", "new", 1)})
	expectEqual(t, "total", r.totals["blue"].Requests[1], 108)
}

func TestEnvoyCannotNameASocketOutsideItsDirectory(t *testing.T) {
	if socket, err := adminSocketOf("/run/fairlead/envoy", "/../../../containerd/containerd"); err == nil {
		t.Errorf("got %s, want an error", socket)
	}
}
