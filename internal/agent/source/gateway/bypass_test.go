package gateway_test

import (
	"maps"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

const otherEndpoints = `{metadata: {labels: {kubernetes.io/service-name: other,
  endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}},
  addressType: IPv4, ports: [{port: 8080, protocol: TCP}], endpoints: [{addresses: [10.244.0.5]}]}`

// countEvents counts the events that an API server would store, which is one for each name.
func (f *fixture) countEvents(reason string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := sets.New[string]()
	for _, e := range f.events {
		if e.Reason == reason {
			names.Insert(e.Name)
		}
	}
	return names.Len()
}

func TestNodePortBypassIsReportedOnce(t *testing.T) {
	allowList := func(s *shop) { s.createPolicy("office", onRoute, officeOnly) }
	gatewayRanges := func(s *shop) {
		s.patch(s.gateway, `metadata: {annotations: {`+v1.AnnotationLoadBalancerSourceRangesKey+`: 10.0.0.0/8}}`)
	}
	authenticator := func(s *shop) {
		const filter = `{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}}`
		s.patch(s.route, `spec: {rules: [{filters: [`+filter+`], `+otherBackend+`}]}`)
	}

	for _, c := range []struct {
		name                    string
		restrict                func(*shop)
		serviceType, targetType string
		wantEvents              int
	}{
		{"allow list", allowList, "ClusterIP", "NodePort", 1},
		{"source ranges of the Gateway", gatewayRanges, "ClusterIP", "NodePort", 1},
		{"authenticator", authenticator, "ClusterIP", "NodePort", 1},
		{"own node port", allowList, "NodePort", "NodePort", 1},
		{"own node port with Pod targets", allowList, "NodePort", "Pod", 1},
		{"Pod targets", allowList, "ClusterIP", "Pod", 0},
		{"only the authenticator has a node port", authenticator, "ClusterIP", "Pod", 0},
		{"no restriction", func(*shop) {}, "ClusterIP", "NodePort", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.create(&v1.Service{}, "other", `{metadata: {annotations: {fairlead.dev/target-type: `+c.targetType+`}},
  spec: {type: `+c.serviceType+`, selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81}]}}`)
				s.create(&discoveryv1.EndpointSlice{}, "other", otherEndpoints)
				s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
				c.restrict(s)
				s.patch(s.route, newHostname)
				s.advance(time.Minute)

				if got := s.countEvents("NodePortBypass"); got != c.wantEvents {
					s.Errorf("got %d events, want %d", got, c.wantEvents)
				}
				var inMessage []string
				if c.wantEvents > 0 {
					inMessage = []string{"node port of Service shop/other;"}
				}
				s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", inMessage...)
			})
		})
	}
}

func TestTenantCanRefuseNodePortBypass(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		hasTargets := func() bool { return !maps.Equal(s.servedRoute().Spec.Backends[0].Selector, routespec.NoTargets()) }
		other := &v1.Service{}
		s.create(other, "other", `spec: {selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81}]}`)
		s.create(&discoveryv1.EndpointSlice{}, "other", otherEndpoints)
		s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
		s.changeSettings(func(settings *fakeSettings) { settings.tenant.NodePortBypass = v1alpha1.NodePortBypassRefuse })
		s.advance(time.Minute)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")

		s.createPolicy("office", onRoute, officeOnly)
		s.advance(time.Minute)
		s.expectRoute(feedback.ConditionProgrammed, "False/NodePortBypass", "Service other gets no traffic")
		if services := s.list(s.tenant, &v1.ServiceList{}); hasTargets() || len(services) != 2 {
			s.Errorf("got the backends %+v and %d Services, want neither targets nor a companion", s.servedRoute().Spec.Backends, len(services))
		}

		s.patch(other, `metadata: {annotations: {fairlead.dev/target-type: Pod}}`)
		s.advance(time.Minute)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
		if !hasTargets() {
			s.Error("the route has no Pod targets")
		}
	})
}

func TestNodePortBypassCoversMirror(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", `{metadata: {annotations: {fairlead.dev/target-type: Pod}},
  spec: {selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81}]}}`)
		s.create(&discoveryv1.EndpointSlice{}, "other", otherEndpoints)
		const mirror = `{type: RequestMirror, requestMirror: {backendRef: {name: web, port: 80}}}`
		s.patch(s.route, `spec: {rules: [{filters: [`+mirror+`], `+otherBackend+`}]}`)
		s.createPolicy("office", onRoute, officeOnly)
		s.advance(time.Minute)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", "node port of Service shop/web;")

		s.changeSettings(func(settings *fakeSettings) { settings.tenant.NodePortBypass = v1alpha1.NodePortBypassRefuse })
		s.advance(time.Minute)
		// A mirror does not affect the responses, so the route stays programmed.
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed", "Service web gets no traffic")
	})
}

func TestRefusalCoversEveryBackendOfRestrictedRoute(t *testing.T) {
	const (
		login     = `externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}}`
		challenge = `{matches: [{path: {type: Exact, value: /.well-known/acme-challenge/token}}], ` + otherBackend + `}`
		mirror    = `{filters: [{type: RequestMirror, requestMirror: {backendRef: {name: other, port: 81}}}], ` + webBackend + `}`
		standby   = `{backendRefs: [{name: web, port: 80}, {name: other, port: 81, weight: 0}]}`
	)
	for _, c := range []struct {
		name, policy, rule string
		wantCompanion      bool
	}{
		{"mirror", officeOnly, mirror, false},
		{"weight 0", officeOnly, standby, false},
		{"challenge behind a login", login, challenge, false},
		{"challenge without a login", officeOnly, challenge, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				hasCompanion := func() bool { return len(s.list(s.tenant, &v1.ServiceList{})) > 2 }
				s.create(&v1.Service{}, "other", `spec: {selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81}]}`)
				s.create(&discoveryv1.EndpointSlice{}, "other", otherEndpoints)
				s.createPolicy("staff", onGateway, c.policy)
				s.patch(s.route, `spec: {rules: [`+c.rule+`]}`)
				s.advance(time.Minute)
				if !hasCompanion() {
					s.Fatal("the Service has no companion even without the refusal")
				}

				s.changeSettings(func(settings *fakeSettings) { settings.tenant.NodePortBypass = v1alpha1.NodePortBypassRefuse })
				s.advance(time.Minute)
				if got := hasCompanion(); got != c.wantCompanion {
					s.Errorf("the Service has a companion: %t, want %t", got, c.wantCompanion)
				}
			})
		})
	}
}
