package layer7

import (
	"net/http"
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

type countingSink struct{ logged, dropped int }

func (s *countingSink) Log(lb.ObjectRef, telemetry.LogEntry) { s.logged++ }

func (s *countingSink) Dropped(_ lb.ObjectRef, requests int) { s.dropped += requests }

func TestBusyRoutesHideNeitherErrorsNorOtherTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 2 * routeLogRate
		routes := []lb.ObjectRef{RouteRef("blue", "a"), RouteRef("blue", "b"), RouteRef("blue", "c"), RouteRef("green", "a")}
		sink := &countingSink{}
		selection := NewLogSelection(routes, sink)

		for _, step := range []struct {
			route          lb.ObjectRef
			status, logged int
		}{
			{routes[0], http.StatusOK, routeLogRate},
			{routes[1], http.StatusOK, routeLogRate},
			{routes[2], http.StatusOK, tenantLogRate - 2*routeLogRate},
			{routes[0], http.StatusBadGateway, routeLogRate},
			{routes[3], http.StatusOK, routeLogRate},
		} {
			*sink = countingSink{}
			for range requests {
				selection.Log(step.route, telemetry.LogEntry{Status: step.status})
			}
			if sink.logged != step.logged || sink.dropped != requests-step.logged {
				t.Errorf("%+v: got %+v", step, *sink)
			}
		}
	})
}
