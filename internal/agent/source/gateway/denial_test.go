package gateway_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	extensionFilter = `{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: a}}`
	webBackend      = `backendRefs: [{name: web, port: 80}]`
)

func deniesHost(route *v1alpha1.Route) bool {
	return slices.ContainsFunc(route.Spec.VirtualHosts[0].Rules, func(rule v1alpha1.RouteRule) bool { return rule.DenyHost })
}

func TestRestrictedRuleWithInvalidMatchDeniesHost(t *testing.T) {
	const (
		path   = `{path: {type: RegularExpression, value: "/admin(?!/health)"}}`
		header = `{headers: [{type: RegularExpression, name: role, value: "(?!guest)"}]}`
		auth   = `{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}}`
	)
	for _, c := range []struct {
		name, match, filter string
		wantDenied          bool
	}{
		{"ExternalAuth", path, auth, true},
		{"ExtensionRef", path, extensionFilter, true},
		{"invalid header match", header, extensionFilter, true},
		{"no restriction", path, "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.patch(s.route, `spec: {rules: [{matches: [`+c.match+`], filters: [`+c.filter+`], `+webBackend+`}, {`+webBackend+`}]}`)

				if got := deniesHost(s.servedRoute()); got != c.wantDenied {
					s.Fatalf("got denied %t, want %t", got, c.wantDenied)
				}
				s.expectRoute("PartiallyInvalid", "True/UnsupportedValue", "spec.rules[0]", "RE2")
				if c.wantDenied {
					s.expectRoute("PartiallyInvalid", "True/UnsupportedValue", "status 503")
				}
			})
		})
	}
}

func TestOverlongMethodMatchAffectsOnlyItsRule(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		name := strings.Repeat("a", 1000)
		match := `{method: {service: ` + name + `, method: ` + name + `}}`
		s.create(&gwv1.GRPCRoute{}, "rpc", `spec: {parentRefs: [{name: edge}], rules: [{matches: [`+match+`], `+webBackend+`}, {`+webBackend+`}]}`)

		if rules := s.hubRoute("GRPCRoute/shop/rpc").Spec.VirtualHosts[0].Rules; len(rules) != 1 || rules[0].Path.Value != "/" {
			s.Errorf("got %d rules, want only the one that the hub accepts", len(rules))
		}
	})
}

func TestRejectedUpdateKeepsOnlyWhatIsStillAllowed(t *testing.T) {
	for _, c := range []struct {
		name, rules  string
		wantBackends int
	}{
		{"harmless change", `{matches: [{path: {value: /new}}], ` + webBackend + `}, {` + webBackend + `}`, 1},
		{"backend replaced", `{matches: [{path: {value: /new}}], backendRefs: [{name: other, port: 80}]}, {backendRefs: [{name: other, port: 80}]}`, 0},
		{"new restriction", `{matches: [{path: {value: /admin}}], filters: [` + extensionFilter + `], ` + webBackend + `}, {` + webBackend + `}`, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.create(&v1.Service{}, "other", `spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}`)
				s.hub.setFaults(rejectRoutes(func(spec *v1alpha1.RouteSpec) bool { return len(spec.VirtualHosts[0].Rules) > 1 }))
				s.patch(s.route, `spec: {rules: [`+c.rules+`]}`)

				s.expectRoute("fairlead.dev/Programmed", "False/Invalid")
				if got := s.servedRoute().Spec.Backends; len(got) != c.wantBackends {
					s.Errorf("got backends %+v, want %d", got, c.wantBackends)
				}
			})
		})
	}
}

func TestRejectedUpdateDisablesChangedListener(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: tls, protocol: TLS, port: 443, tls: {mode: Passthrough}}]}`)
		s.hub.setFaults(rejectRoutes(func(spec *v1alpha1.RouteSpec) bool {
			return len(spec.Listeners) > 0 && spec.Listeners[0].Hostname != ""
		}))
		s.patch(s.gateway, `spec: {listeners: [{name: tls, protocol: TLS, port: 443, hostname: a.example.com, tls: {mode: Passthrough}}]}`)

		want := []v1alpha1.RouteListener{{ListenerReference: v1alpha1.ListenerReference{Port: 443}}}
		if got := s.hubRoute("Gateway/shop/edge").Spec.Listeners; !reflect.DeepEqual(got, want) {
			s.Errorf("got listeners %+v, want %+v", got, want)
		}
	})
}

const (
	adminRule = `{matches: [{path: {value: /admin}}], filters: [` + extensionFilter + `], ` + webBackend + `}`
	// rejectedRule is one that the hub of rejectTimeouts does not accept.
	rejectedRule = `{matches: [{path: {value: /slow}}], timeouts: {request: 5s}, ` + webBackend + `}`
)

func rejectTimeouts() faults {
	return rejectRoutes(func(spec *v1alpha1.RouteSpec) bool {
		return slices.ContainsFunc(spec.VirtualHosts, func(host v1alpha1.VirtualHost) bool {
			return slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.Timeout != nil })
		})
	})
}

// deniedHosts returns the virtual hosts that refuse all requests. route may be nil.
func deniedHosts(route *v1alpha1.Route) (hosts []v1alpha1.VirtualHost) {
	if route == nil {
		return nil
	}
	for _, host := range route.Spec.VirtualHosts {
		if slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.DenyHost }) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

func TestRejectedRouteRefusesItsHostOnlyForANewRestriction(t *testing.T) {
	const openRule = `{matches: [{path: {value: /open}}], ` + webBackend + `}`
	for _, c := range []struct {
		name, before, after string
		wantDenials         int
	}{
		{"new route with a restriction", "", adminRule, 1},
		{"new route without one", "", openRule, 0},
		{"update adds a restriction", openRule, adminRule, 1},
		{"update keeps a restriction", adminRule, adminRule, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.hub.setFaults(rejectTimeouts())
				spec := func(rules string) string { return `spec: {parentRefs: [{name: edge}], rules: [` + rules + `]}` }
				route := &gwv1.HTTPRoute{}
				if c.before == "" {
					s.create(route, "admin", spec(c.after+", "+rejectedRule))
				} else {
					s.create(route, "admin", spec(c.before))
					s.patch(route, spec(c.after+", "+rejectedRule))
				}
				s.advance(2 * syncer.RejectedRetry)

				denials := deniedHosts(s.hubRoute("HTTPRoute/shop/admin"))
				if len(denials) != c.wantDenials {
					s.Fatalf("got the denials %+v, want %d", denials, c.wantDenials)
				}
				for _, host := range denials {
					if host.Listener == nil || host.Listener.Port != 80 {
						s.Errorf("got a denial for the listener %+v, want port 80", host.Listener)
					}
				}

				s.patch(route, spec(c.after))
				if denials := deniedHosts(s.hubRoute("HTTPRoute/shop/admin")); len(denials) > 0 {
					s.Errorf("the accepted Route still has the denials %+v", denials)
				}
			})
		})
	}
}

// The other routes move to the new class, so the restrictions of a rejected one must move too.
func TestRejectedRouteFollowsItsGatewayToTheInternalClass(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.changeSettings(func(settings *fakeSettings) { settings.tenant.InternalClass = "private" })
		s.patch(s.route, `spec: {rules: [`+adminRule+`]}`)
		s.hub.setFaults(rejectTimeouts())
		s.patch(s.route, `spec: {rules: [`+adminRule+`, `+rejectedRule+`]}`)
		s.patch(s.gateway, `metadata: {annotations: {`+v1alpha1.AnnotationInternal+`: "true"}}`)

		if got := s.loadBalancer().Spec.ClassName; got != "private" {
			s.Errorf("the LoadBalancer has the class %q, want private", got)
		}
		if got := s.servedRoute().Spec.ClassName; got != "private" {
			s.Errorf("the Route has the class %q, want private", got)
		}
	})
}
