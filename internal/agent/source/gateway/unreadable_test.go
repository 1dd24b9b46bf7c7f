package gateway_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// unreadable is the patch by which package gatewayapi marks an object from which it has removed a field.
const unreadable = `metadata: {annotations: {"unreadable field": spec.size}}`

func (s *shop) expectForwarding(want bool) {
	s.Helper()
	route := s.servedRoute()
	got := route != nil && len(s.loadBalancer().Spec.Ports) > 0 && !translate.ServesNothing(route.Spec.VirtualHosts)
	if got != want {
		s.Fatalf("got forwarding %t, want %t", got, want)
	}
}

func TestUnreadableRouteRefusesItsRequests(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.expectForwarding(true)
		s.patch(s.route, unreadable)

		s.expectRoute("Accepted", "False/UnsupportedValue", "spec.size")
		s.expectForwarding(false)
		if len(s.servedRoute().Spec.VirtualHosts[0].Rules) == 0 {
			s.Error("the route matches no requests, so another route could serve them")
		}
	})
}

func TestUnreadableTCPRouteGetsNoConnections(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: tcp, protocol: TCP, port: 5432}]}`)
		route := &gwv1.TCPRoute{}
		s.create(route, "db", `spec: {parentRefs: [{name: edge}], rules: [{`+webBackend+`}]}`)
		served := s.loadBalancer().Spec.Ports
		s.patch(route, unreadable)

		s.refresh(route)
		s.expectCondition(route.Status.Parents[0].Conditions, "Accepted", "False/UnsupportedValue", []string{"spec.size"})
		if got := s.loadBalancer().Spec.Ports; reflect.DeepEqual(got, served) {
			s.Errorf("got the unchanged ports %+v", got)
		}
	})
}

func TestUnreadableGatewayIsNotServed(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, unreadable)
		s.expectGateway("Accepted", "False/Invalid", "spec.size")
		s.expectForwarding(false)
	})
}

func TestUnreadableGatewayClassIsNotServed(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.class, unreadable)
		s.expectGateway("Accepted", "False/InvalidParameters", "spec.size", "GatewayClass fairlead")
		s.expectForwarding(false)
	})
}

func TestUnreadableListenerSetAffectsOnlyItself(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {allowedListeners: {namespaces: {from: Same}}}`)
		set := &gwv1.ListenerSet{}
		s.create(set, "more", `spec: {parentRef: {name: edge}, listeners: [{name: other, protocol: HTTP, port: 8080}]}`)
		s.patch(set, unreadable)

		s.refresh(set)
		s.expectCondition(set.Status.Conditions, "Accepted", "False/Invalid", []string{"spec.size"})
		s.expectForwarding(true)
		if got := s.loadBalancer().Spec.Ports; len(got) != 1 {
			s.Errorf("got the ports %+v, want only that of the Gateway", got)
		}
	})
}

func TestUnreadableBackendTLSPolicyClosesItsService(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		policy := &gwv1.BackendTLSPolicy{}
		s.create(policy, "web", unreadable+"\n"+`spec: {targetRefs: [{group: "", kind: Service, name: web}]}`)

		s.refresh(policy)
		s.expectCondition(policy.Status.Ancestors[0].Conditions, "Accepted", "False/Invalid", []string{"spec.size"})
		s.expectForwarding(false)
	})
}

func TestUnreadableReferenceGrantAllowsNothing(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		service := &v1.Service{Spec: v1.ServiceSpec{Ports: []v1.ServicePort{{Port: 80, Protocol: v1.ProtocolTCP}}}}
		service.Namespace, service.Name = "other", "web"
		grant := &gwv1.ReferenceGrant{ObjectMeta: service.ObjectMeta, Spec: gwv1.ReferenceGrantSpec{
			From: []gwv1.ReferenceGrantFrom{{Group: gwv1.GroupName, Kind: "HTTPRoute", Namespace: "shop"}},
			To:   []gwv1.ReferenceGrantTo{{Kind: "Service"}},
		}}
		s.must(s.tenant.Create(s.Context(), service))
		s.must(s.tenant.Create(s.Context(), grant))
		s.patch(s.route, `spec: {rules: [{backendRefs: [{namespace: other, name: web, port: 80}]}]}`)
		s.expectRoute("ResolvedRefs", "True/ResolvedRefs")

		s.patch(grant, unreadable)
		s.expectRoute("ResolvedRefs", "False/RefNotPermitted")
		namesField := func(e syncer.Event) bool {
			return e.About.Kind == "ReferenceGrant" && strings.Contains(e.Note, "spec.size")
		}
		if !slices.ContainsFunc(s.events, namesField) {
			s.Errorf("got the events %+v, want one for the ReferenceGrant", s.events)
		}
	})
}

// unknown returns the patch by which package gatewayapi marks an object with a field that the Go type lacks.
func unknown(path string) string {
	return `metadata: {annotations: {"unknown fields": "` + path + `"}}`
}

func TestUnknownFieldRefusesItsGateway(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, unknown("spec.addresses[0].scope"))
		s.expectGateway("Accepted", "False/Invalid", "spec.addresses[0].scope")
		s.expectForwarding(false)
	})
}

func TestAddressRoutabilityRefusesItsGateway(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {addresses: [{routability: Cluster}]}`)
		s.expectGateway("Accepted", "False/Invalid", "spec.addresses[0].routability")
		s.expectForwarding(false)
	})
}

func TestFiltersRefuseTheirListener(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: http, protocol: HTTP, port: 80, filters: {requests: [{type: ExternalAuth}]}}]}`)
		s.refresh(s.gateway)
		s.expectCondition(s.gateway.Status.Listeners[0].Conditions, "Accepted", "False/UnsupportedValue", []string{"field filters"})
		s.expectForwarding(false)
	})
}

func TestUnknownFieldRefusesOnlyItsListener(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {listeners: [{name: http, protocol: HTTP, port: 80}, {name: tcp, protocol: TCP, port: 5432}]}`)
		idle := s.loadBalancer().Spec.Ports
		s.create(&gwv1.TCPRoute{}, "db", `spec: {parentRefs: [{name: edge}], rules: [{`+webBackend+`}]}`)

		s.patch(s.gateway, unknown("spec.listeners[1].login"))
		s.refresh(s.gateway)
		s.expectCondition(s.gateway.Status.Listeners[1].Conditions, "Accepted", "False/UnsupportedValue", []string{"field login"})
		s.expectForwarding(true)
		if got := s.loadBalancer().Spec.Ports; !reflect.DeepEqual(got, idle) {
			s.Errorf("got the ports %+v, want %+v, as without the TCPRoute", got, idle)
		}

		s.patch(s.gateway, unknown("spec.listeners[0].login"))
		s.expectForwarding(false)
	})
}

func TestUnknownFieldRefusesOnlyItsRule(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.route, `spec: {rules: [{`+webBackend+`}, {matches: [{path: {value: /admin}}], `+webBackend+`}]}`)
		s.patch(s.route, unknown("spec.rules[1].login"))

		s.expectRoute("PartiallyInvalid", "True/UnsupportedValue", "spec.rules[1]", "field login")
		rules := s.servedRoute().Spec.VirtualHosts[0].Rules
		if len(rules) != 2 {
			s.Fatalf("got the rules %+v, want two", rules)
		}
		for _, rule := range rules {
			if isServed, isAdmin := rule.Backend != "", rule.Path.Value == "/admin"; isServed == isAdmin {
				s.Errorf("got the rule %+v, want a backend for all but /admin", rule)
			}
		}
	})
}

func TestListenerSetWithUnknownFieldKeepsItsHostname(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.patch(s.gateway, `spec: {allowedListeners: {namespaces: {from: All}}}`)
		const spec = `spec: {parentRef: {name: edge}, listeners: [{name: admin, protocol: HTTP, port: 80, hostname: admin.test}]}`
		set, later := &gwv1.ListenerSet{}, &gwv1.ListenerSet{}
		s.create(set, "admin", spec)
		s.create(later, "later", spec)

		s.patch(set, unknown("spec.listeners[0].login"))
		s.refresh(set)
		s.refresh(later)
		s.expectCondition(set.Status.Conditions, "Accepted", "False/ListenersNotValid", nil)
		s.expectCondition(later.Status.Listeners[0].Conditions, "Conflicted", "True/HostnameConflict", nil)

		declaresHostname := func(o client.Object) bool {
			return slices.ContainsFunc(o.(*v1alpha1.Route).Spec.Listeners, func(l v1alpha1.RouteListener) bool { return l.Hostname == "admin.test" })
		}
		if !slices.ContainsFunc(s.list(s.hub, &v1alpha1.RouteList{}), declaresHostname) {
			s.Error("the requests for admin.test reach the Gateway's listener without a hostname")
		}
	})
}
