package gateway_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	// serviceWithoutNodePort gets a companion, whose node port is not open at first.
	serviceWithoutNodePort = `spec: {selector: {app: other}, ports: [{port: 81}]}`
	otherBackend           = `backendRefs: [{name: other, port: 81}]`
)

func TestRouteThatTightensAccessDoesNotWaitForNodePort(t *testing.T) {
	for name, patch := range map[string]string{
		"new restriction":  `spec: {rules: [` + adminRule + `, {` + otherBackend + `}]}`,
		"fewer hostnames":  `spec: {hostnames: [a.example.com], rules: [{` + otherBackend + `}]}`,
		"fewer paths":      `spec: {rules: [{matches: [{path: {value: /public}}], ` + otherBackend + `}]}`,
		"an invalid share": `spec: {rules: [{backendRefs: [{name: web, namespace: foreign, port: 80}, {name: other, port: 81}]}]}`,
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.create(&v1.Service{}, "other", serviceWithoutNodePort)
				before := s.servedRoute().Generation
				s.patchNow(s.route, patch)
				s.advance(time.Second)

				if s.servedRoute().Generation == before {
					s.Error("the Route is unchanged")
				}
			})
		})
	}
}

func TestRouteCannotKeepItsBackendByWaitingForEverNewNodePorts(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		keepsPreviousBackend := func() bool { return s.servedRoute().Spec.Backends[0].Name == "shop/web:80" }

		for second := range 33 {
			name := fmt.Sprint("new-", second)
			s.createNow(&v1.Service{}, client.ObjectKey{Namespace: "shop", Name: name}, serviceWithoutNodePort)
			s.patchNow(s.route, `spec: {rules: [{backendRefs: [{name: `+name+`, port: 81}]}]}`)
			s.advance(time.Second)

			if second == 20 && !keepsPreviousBackend() {
				s.Fatal("the Route did not wait for a node port")
			}
		}

		if keepsPreviousBackend() {
			s.Error("the Route still has its previous backend")
		}
	})
}

func TestRouteIsProgrammedOnceNodePortIsOpen(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", serviceWithoutNodePort)
		s.patchNow(s.route, `spec: {hostnames: [a.example.com], rules: [{`+otherBackend+`}]}`)
		s.advance(1500 * time.Millisecond)
		s.expectRoute(feedback.ConditionProgrammed, "False/Pending", "node ports")
		if syncer.SelectsNodes(s.servedRoute()) {
			s.Error("requests go to the closed node port")
		}

		s.advance(settleTime)
		s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")
		if !syncer.SelectsNodes(s.servedRoute()) {
			s.Error("no requests go to the open node port")
		}
	})
}

func TestRouteIsNotProgrammedBeforeItHasReadyPod(t *testing.T) {
	for _, targetType := range []string{"NodePort", "Pod"} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.create(&v1.Service{}, "other", `{metadata: {annotations: {fairlead.dev/target-type: `+targetType+`}},
  spec: {selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81}]}}`)
			pods := &discoveryv1.EndpointSlice{}
			s.create(pods, "other", `{metadata: {labels: {kubernetes.io/service-name: other,
  endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}, addressType: IPv4, ports: [{port: 8080, protocol: TCP}]}`)
			s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
			s.advance(time.Minute)
			s.expectRoute(feedback.ConditionProgrammed, "False/NoReadyPods", "shop/other")
			if syncer.SelectsNodes(s.servedRoute()) {
				s.Error("requests go to a node port that has never had a Pod")
			}

			s.patch(pods, `endpoints: [{addresses: [10.244.0.5]}]`)
			s.expectRoute(feedback.ConditionProgrammed, "True/Programmed")

			s.patch(pods, `endpoints: [{addresses: [10.244.0.5], conditions: {ready: false}}]`)
			s.advance(time.Minute)
			s.expectRoute(feedback.ConditionProgrammed, "False/NoReadyPods", "shop/other")
		})
	}
}

func TestRouteIsNotProgrammedWithoutUsableEndpoint(t *testing.T) {
	t.Run("no selector and no EndpointSlice", func(t *testing.T) {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.create(&v1.Service{}, "other", `spec: {ipFamilies: [IPv4], ports: [{port: 81}]}`)
			s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
			s.advance(time.Minute)
			s.expectRoute(feedback.ConditionProgrammed, "False/NoReadyPods", "shop/other")
		})
	})

	t.Run("no Pod has the target port", func(t *testing.T) {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.create(&v1.Service{}, "other", `{metadata: {annotations: {fairlead.dev/target-type: Pod}},
  spec: {selector: {app: other}, ipFamilies: [IPv4], ports: [{port: 81, targetPort: missing}]}}`)
			s.create(&discoveryv1.EndpointSlice{}, "other", `{metadata: {labels: {kubernetes.io/service-name: other,
  endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}, addressType: IPv4, endpoints: [{addresses: [10.244.0.5]}]}`)
			s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
			s.advance(time.Minute)
			s.expectRoute(feedback.ConditionProgrammed, "False/NoReadyPods", "shop/other")
		})
	})
}

func TestNewSourceRangesDoNotWaitForNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", serviceWithoutNodePort)
		s.patch(s.gateway, `spec: {listeners: [{name: tcp, protocol: TCP, port: 5432}]}`)
		route := &gwv1.TCPRoute{}
		s.create(route, "db", `spec: {parentRefs: [{name: edge}], rules: [{`+webBackend+`}]}`)

		s.patchNow(route, `spec: {rules: [{`+otherBackend+`}]}`)
		s.patchNow(s.gateway, `metadata: {annotations: {`+v1.AnnotationLoadBalancerSourceRangesKey+`: 10.0.0.0/8}}`)
		s.advance(time.Second)

		if got := s.loadBalancer().Spec.SourceRanges; !slices.Equal(got, []string{"10.0.0.0/8"}) {
			s.Errorf("got the source ranges %q, want the new ones", got)
		}
	})
}

func TestUpdateDoesNotWaitForNodePortThatRouteAlreadyUses(t *testing.T) {
	run(t, func(f *fixture) {
		s := newShop(f)
		s.create(&v1.Service{}, "other", serviceWithoutNodePort)
		s.patchNow(s.route, `spec: {hostnames: [a.example.com], rules: [{`+otherBackend+`}]}`)
		s.advance(time.Second)
		before := s.servedRoute()
		if got := before.Spec.Backends[0].Port; got != 30081 {
			s.Fatalf("got node port %d, want 30081", got)
		}

		s.patchNow(s.route, `spec: {hostnames: [a.example.com, b.example.com]}`)
		s.advance(time.Second)

		if s.servedRoute().Generation == before.Generation {
			s.Error("the Route is unchanged")
		}
	})
}
