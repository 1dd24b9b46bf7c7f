package gateway_test

import (
	"log/slog"
	"testing"

	"fairlead.dev/fairlead/internal/install/leftovers"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestCleanupClearsOnlyOwnStatus(t *testing.T) {
	const otherController = "example.com/other"
	run(t, func(f *fixture) {
		s := newShop(f)
		foreign := &gwv1.Gateway{}
		f.create(foreign, "foreign", `{spec: {gatewayClassName: other}, status: {addresses: [{value: 192.0.2.9}]}}`)
		s.expectGateway("Accepted", "True/Accepted")
		s.expectRoute("Accepted", "True/Accepted")
		f.stop()
		s.route.Status.Parents = append(s.route.Status.Parents, gwv1.RouteParentStatus{ControllerName: otherController})
		f.must(f.tenant.Status().Update(f.Context(), s.route))

		f.must(leftovers.RemoveFromGateways(f.Context(), f.tenant, slog.New(slog.DiscardHandler)))

		f.refresh(s.gateway)
		if got := s.gateway.Status; len(got.Addresses) > 0 || len(got.Conditions) > 0 || len(got.Listeners) > 0 {
			f.Errorf("got the Gateway status %+v, want none", got)
		}
		f.refresh(s.route)
		if got := s.route.Status.Parents; len(got) != 1 || got[0].ControllerName != otherController {
			f.Errorf("got the parents %+v, want only that of %s", got, otherController)
		}
		f.refresh(foreign)
		if len(foreign.Status.Addresses) != 1 {
			f.Error("the Gateway of another class lost its address")
		}
	})
}
