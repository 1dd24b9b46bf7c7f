package gateway_test

import (
	"maps"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	webSpec      = `spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}`
	webRouteSpec = `spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}]}]}`
	tcpListener  = `spec: {gatewayClassName: fairlead, listeners: [{name: db, protocol: TCP, port: 5432}]}`
)

func (s *shop) createWebEndpoints() {
	s.create(&discoveryv1.EndpointSlice{}, "web", strings.Replace(otherEndpoints, "other", "web", 1))
}

// replaceCluster starts the agent of an empty cluster, whose Nodes the hub has accepted.
func (s *shop) replaceCluster() {
	s.stop()
	s.tenant, s.clusterID = newFakeCluster(s.scheme), "b"
	s.gateway, s.route, s.service = &gwv1.Gateway{}, &gwv1.HTTPRoute{}, &v1.Service{}
	s.prepareTenant()
	s.must(s.hub.Create(s.Context(), syncertest.AcceptedNodes(golden.Tenant, s.clusterID)))
	s.start()
}

// expectServedBy checks that the HTTPRoute's Route selects the Nodes of a cluster, and that its Gateway is intact.
func (s *shop) expectServedBy(cluster clusterid.ID) {
	s.Helper()
	route := s.servedRoute()
	if route == nil || len(route.Spec.Backends) != 1 || !maps.Equal(route.Spec.Backends[0].Selector, nodetargets.Labels(cluster)) {
		s.Fatalf("got the Route %+v, want one for the Nodes of cluster %q", route, cluster)
	}
	if l := s.loadBalancer(); l == nil || len(l.Spec.Ports) != 1 || s.hubRoute("Gateway/shop/edge") == nil {
		s.Fatalf("the Gateway has lost its port or its listener: %+v", l)
	}
}

func TestPreviousClusterServesRouteUntilThisOneCan(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.replaceCluster()
		s.advance(48 * time.Hour)
		s.expectServedBy("")

		s.create(s.route, "shop", webRouteSpec)
		s.expectServedBy("")

		s.create(s.gateway, "edge", gatewaySpec)
		s.advance(time.Minute)
		s.expectServedBy("")
		s.expectRoute(feedback.ConditionProgrammed, "False/ServedByPreviousCluster", "web")

		s.create(s.service, "web", webSpec)
		s.advance(time.Minute)
		s.expectServedBy("")
		s.expectRoute(feedback.ConditionProgrammed, "False/ServedByPreviousCluster", "no ready endpoint")

		s.createWebEndpoints()
		s.expectServedBy(s.clusterID)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
	})
}

func TestRoutePolicyDoesNotWaitForNewCluster(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.replaceCluster()
		s.create(s.gateway, "edge", gatewaySpec)
		s.create(s.route, "shop", webRouteSpec)
		s.expectServedBy("")

		s.createPolicy("office", onRoute, officeOnly)
		if route := s.servedRoute(); clusterid.Of(route) != s.clusterID {
			s.Errorf("the previous cluster still serves %+v", route.Spec)
		}
	})
}

func TestPreviousClusterServesRouteThatThisOneDeletes(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.replaceCluster()
		s.create(s.route, "shop", webRouteSpec)
		s.remove(s.route)
		s.advance(time.Minute)
		s.expectServedBy("")
	})
}

func TestPreviousClusterServesTCPPortUntilThisOneCan(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.remove(s.route)
		s.patch(s.gateway, tcpListener)
		s.create(&gwv1.TCPRoute{}, "db", webRouteSpec)
		expectNodes := func(cluster clusterid.ID) {
			s.Helper()
			if backends := s.loadBalancer().Spec.Ports[0].Backends; !maps.Equal(backends[0].Selector, nodetargets.Labels(cluster)) {
				s.Fatalf("got the backends %+v, want the Nodes of cluster %q", backends, cluster)
			}
		}

		s.replaceCluster()
		s.create(s.gateway, "edge", tcpListener)
		expectNodes("")
		s.create(&gwv1.TCPRoute{}, "db", webRouteSpec)
		s.create(s.service, "web", webSpec)
		s.advance(time.Minute)
		expectNodes("")

		s.createWebEndpoints()
		expectNodes(s.clusterID)
	})
}
