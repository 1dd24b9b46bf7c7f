package envoy

import (
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/internal/model/lb"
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
	const stat = "cluster.blue.upstream_rq_2xx"
	r := newRequestTotals(nil)
	r.update(map[string]map[string]float64{"old": {stat: 100}, "new": {stat: 5}})
	r.update(map[string]map[string]float64{"new": {stat: 7}})
	expectEqual(t, "total", r.totals[requestLabels{tenant: "blue", code: "2xx"}], 107)
}

func TestEnvoyCannotNameASocketOutsideItsDirectory(t *testing.T) {
	if socket, err := adminSocketOf("/run/fairlead/envoy", "/../../../containerd/containerd"); err == nil {
		t.Errorf("got %s, want an error", socket)
	}
}
