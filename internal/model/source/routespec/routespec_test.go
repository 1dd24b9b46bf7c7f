package routespec_test

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
)

func TestTunnelDownIsAnOutage(t *testing.T) {
	if !routespec.IsOutage(clusterv1.ReasonTunnelDown, nil) {
		t.Error("Ingresses and routes count as programmed while their tunnel is down")
	}
}
