package gateway_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// giveAway changes the origin of a hub object during a restart, as if the two origins had the same hash. The
// object must keep that origin.
func (f *fixture) giveAway(o client.Object, origin string) {
	f.Helper()
	f.stop()
	o.GetAnnotations()[v1alpha1.AnnotationOrigin] = origin
	f.must(f.hub.Update(f.Context(), o))
	f.start()

	f.must(f.hub.Get(f.Context(), client.ObjectKeyFromObject(o), o))
	if got := o.GetAnnotations()[v1alpha1.AnnotationOrigin]; got != origin {
		f.Errorf("%s has taken the object of %s", got, origin)
	}
}

func TestCollidingRouteIsNotWritten(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.giveAway(s.servedRoute(), "Ingress/bank/shop")
		s.expectRoute("fairlead.dev/Programmed", "False/NameConflict")
	})
}

func TestCollidingGatewayGetsNeitherAddressNorRoutes(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.giveAway(s.loadBalancer(), "Gateway/bank/edge")
		if routes := s.list(s.hub, &v1alpha1.RouteList{}); len(routes) > 0 {
			s.Errorf("got %d Routes on the LoadBalancer of another Gateway", len(routes))
		}
		s.expectGateway("Accepted", "False/NameConflict")
		if addresses := s.gateway.Status.Addresses; len(addresses) > 0 {
			s.Errorf("got the addresses %v of another Gateway", addresses)
		}
	})
}

func TestTLSRouteReportsThatItsNameIsTaken(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: tls, protocol: TLS, port: 443, tls: {mode: Passthrough}}]}`)
		const rest = `parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]`
		older, newer := &gwv1.TLSRoute{}, &gwv1.TLSRoute{}
		s.create(older, "older", `spec: {hostnames: ["*.example.com"], `+rest+`}`)
		s.create(newer, "newer", `spec: {hostnames: [api.example.com, db.example.com], `+rest+`}`)
		expect := func(r *gwv1.TLSRoute, programmed string, inMessage ...string) {
			s.Helper()
			s.refresh(r)
			s.expectCondition(r.Status.Parents[0].Conditions, "Accepted", "True/Accepted", nil)
			s.expectCondition(r.Status.Parents[0].Conditions, "fairlead.dev/Programmed", programmed, inMessage)
		}
		expect(newer, "True/Programmed")

		s.patch(older, `spec: {hostnames: [api.example.com]}`)
		expect(older, "True/Programmed")
		expect(newer, "False/Superseded", "shop/older", "api.example.com")

		s.remove(older)
		expect(newer, "True/Programmed")
	})
}
