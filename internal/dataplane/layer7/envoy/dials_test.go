package envoy

import (
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

func TestDialTotalsNeverFall(t *testing.T) {
	id := lb.BackendID{Tenant: "shop", Pool: "web/80"}
	config := &layer7.Config{Backends: map[lb.BackendID]*layer7.Backend{id: {Route: "web"}}}
	var totals dialTotals
	for _, step := range []struct {
		name                                       string
		connections, rejections, completed, failed uint64
	}{
		{"first read", 10, 2, 8, 2},
		{"pending connections fail", 10, 5, 8, 5},
		{"more succeed", 20, 5, 15, 5},
		{"Envoy restarts", 3, 1, 17, 6},
	} {
		totals.update(routeStatistics{
			samples: []telemetry.Sample{{
				Series:   telemetry.Series{Object: layer7.RouteRef("shop", "web")},
				Counters: telemetry.Counters{Connections: step.connections, Rejections: step.rejections},
			}},
			dialFailures: map[string]uint64{"[fd00::1]:80/tcp/shop/web/80": step.rejections, "-/-": 1},
		}, config)

		got := totals.backends[id]
		if got.Completed != step.completed || got.Failed != step.failed || got.Target.String() != "[fd00::1]:80" {
			t.Errorf("%s: got %+v, want %d completed and %d failed", step.name, got, step.completed, step.failed)
		}
	}
}
