package gateway_test

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	v1 "k8s.io/api/core/v1"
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

// withRenamedPasswords restarts the source with a Route whose passwords have the name "previous".
func withRenamedPasswords(f *fixture) (*shop, *v1.Secret) {
	s := newShop(f)
	secret := &v1.Secret{Data: map[string][]byte{"auth": []byte("ada:{PLAIN}secret\n")}}
	s.create(secret, "users", `type: Opaque`)
	s.createPolicy("login", onRoute, `basicAuth: {secretName: users}`)
	s.stop()

	copied := s.list(s.hub, &v1alpha1.RouteCertificateList{})[0]
	s.must(s.hub.Delete(s.Context(), copied))
	copied.SetName("previous")
	copied.SetResourceVersion("")
	s.must(s.hub.Create(s.Context(), copied))
	route := s.servedRoute()
	route.Spec.VirtualHosts[0].Rules[0].BasicAuth.Credentials = "previous"
	s.must(s.hub.Update(s.Context(), route))
	s.start()
	return s, secret
}

func (s *shop) expectPasswords(prefix string, copies int) {
	s.Helper()
	name := s.servedRoute().Spec.VirtualHosts[0].Rules[0].BasicAuth.Credentials
	if got := len(s.list(s.hub, &v1alpha1.RouteCertificateList{})); got != copies || !strings.HasPrefix(name, prefix) {
		s.Errorf("the Route uses %s among %d copies, want %s among %d", name, got, prefix, copies)
	}
}

func TestRenamedCopyOverlapsWithItsSuccessor(t *testing.T) {
	run(t, func(f *fixture) {
		s, _ := withRenamedPasswords(f)
		s.advance(routing.CopyLoadTime - 20*time.Second)
		s.expectPasswords("previous", 2)
		s.advance(time.Minute)
		s.expectPasswords("passwords-", 2)
		s.advance(2 * time.Minute)
		s.expectPasswords("passwords-", 1)
	})
}

func TestRenamedCopyDoesNotDelayNewPasswords(t *testing.T) {
	run(t, func(f *fixture) {
		s, secret := withRenamedPasswords(f)
		s.patch(secret, "data: {auth: "+base64.StdEncoding.EncodeToString([]byte("bob:{PLAIN}new"))+"}")
		s.expectPasswords("passwords-", 2)
	})
}
