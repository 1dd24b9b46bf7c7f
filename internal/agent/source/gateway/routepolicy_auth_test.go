package gateway_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/yaml"
)

func (s *shop) createLoginObject(o client.Object, fields string) {
	s.Helper()
	s.must(yaml.UnmarshalStrict([]byte(fields), o))
	o.SetNamespace("sso")
	o.SetName("login")
	s.must(s.tenant.Create(s.Context(), o))
	s.advance(settleTime)
}

func TestPolicyAuthenticatorNeedsGrantAndService(t *testing.T) {
	for _, target := range []string{onRoute, onGateway} {
		run(t, func(f *fixture) {
			s := newShop(f)
			grant := &gwv1.ReferenceGrant{}
			s.createLoginObject(grant,
				`spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}], to: [{group: "", kind: Service}]}`)
			policy := s.createPolicy("login", target, `externalAuth: {protocol: HTTP, backendRef: {namespace: sso, name: login, port: 81}, `+
				`http: {path: /api/authz/ext-authz/, allowedHeaders: [Cookie], allowedResponseHeaders: [Remote-User]}}`)
			s.expectRules(ruleThatFails())
			s.expectPolicy(policy, "False/Invalid", "ReferenceGrant")

			s.patch(grant, `spec: {from: [{group: gateway.fairlead.dev, kind: RoutePolicy, namespace: shop}]}`)
			s.expectRules(ruleThatFails())
			s.expectPolicy(policy, "False/Invalid", "sso/login does not exist")

			service := &v1.Service{}
			s.createLoginObject(service, `spec: {type: NodePort, selector: {app: login}, ports: [{port: 81}]}`)
			s.expectPolicy(policy, "True/Accepted")
			s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80", ExternalAuth: &v1alpha1.ExternalAuth{
				Style:           v1alpha1.ExternalAuthForward,
				Backend:         "sso/login:81+auth",
				Path:            "/api/authz/ext-authz",
				AllowedHeaders:  []string{"Cookie"},
				ResponseHeaders: []string{"Remote-User"},
			}})

			s.remove(service)
			s.expectRules(ruleThatFails())
		})
	}
}

const exemptShop = `spec: {noAuthRoutes: [{kind: HTTPRoute, namespace: shop, name: shop}]}`

func TestExemptionRemovesOnlyAuthenticationOfNamedRoute(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		policy := s.createPolicy("outer", onGateway, officeOnly+`, externalAuth: {protocol: GRPC, backendRef: {name: web, port: 80}}, `+
			`noAuthRoutes: [{kind: HTTPRoute, namespace: sso, name: shop}, {kind: GRPCRoute, namespace: shop, name: shop}]`)
		want := v1alpha1.RouteRule{
			Backend:      "shop/web:80",
			SourceRanges: []string{"192.0.2.0/24"},
			ExternalAuth: &v1alpha1.ExternalAuth{Style: v1alpha1.ExternalAuthGRPC, Backend: "shop/web:80+auth"},
		}
		s.expectRules(want)

		s.patch(policy, exemptShop)
		want.ExternalAuth = nil
		s.expectRules(want)
	})
}

func TestClientsOfExemptRouteCannotForgeIdentityHeaders(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		policy := s.createPolicy("outer", onGateway,
			`externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}, http: {allowedResponseHeaders: [Remote-User, Authorization]}}`)
		s.patch(policy, exemptShop)
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80", RequestHeaders: &v1alpha1.HeaderChanges{Remove: []string{"remote-user"}}})
	})
}

func TestRouteReplacesAuthenticatorOfGatewayOnlyIfExempt(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		outer := s.createPolicy("outer", onGateway, `externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}`)
		s.createPolicy("inner", onRoute, `externalAuth: {protocol: GRPC, backendRef: {name: web, port: 80}}`)
		s.expectRules(ruleThatFails())
		s.expectPolicy(outer, "True/Accepted")

		s.patch(outer, exemptShop)
		want := &v1alpha1.ExternalAuth{Style: v1alpha1.ExternalAuthGRPC, Backend: "shop/web:80+auth"}
		s.expectRules(v1alpha1.RouteRule{Backend: "shop/web:80", ExternalAuth: want})
	})
}

func TestAuthenticatorOfGRPCRouteKeepsItsProtocol(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.createPolicy("login", onGateway, `externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}`)
		s.create(&gwv1.GRPCRoute{}, "api", `spec: {parentRefs: [{name: edge}], hostnames: [api.test], rules: [{`+webBackend+`}]}`)

		got := s.hubRoute("GRPCRoute/shop/api").Spec.Backends
		if len(got) != 2 || got[0].Protocol != v1alpha1.BackendHTTP2 || got[1].Protocol == v1alpha1.BackendHTTP2 {
			f.Errorf("got the backends %+v, want HTTP/2 only for the first of two", got)
		}
	})
}
