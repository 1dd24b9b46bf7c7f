package gateway_test

import (
	"context"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func TestRouteReportsFailingTraffic(t *testing.T) {
	for reason, want := range map[string]string{
		clusterv1.ReasonConnectionsFailing: "True/Programmed",
		clusterv1.ReasonTargetsUnreachable: "False/TargetsUnreachable",
		clusterv1.ReasonNoHealthyTargets:   "False/NoHealthyTargets",
		clusterv1.ReasonNoTargets:          "False/NoTargets",
	} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.hub.setFaults(editRouteConditions(func(conditions []metav1.Condition) []metav1.Condition {
				degraded := conditions[0]
				degraded.Type = clusterv1.ConditionDegraded
				degraded.Reason = reason
				degraded.Message = "Connections fail"
				return append(conditions, degraded)
			}))
			s.patch(s.route, newHostname)

			s.expectRoute(feedback.ConditionProgrammed, want, "Connections fail")
			s.expectRoute("Accepted", "True/Accepted")
			s.expectRoute("ResolvedRefs", "True/ResolvedRefs")
			if len(f.events) == 0 || f.events[0].Reason != reason {
				s.Errorf("got the events %+v, want %s", f.events, reason)
			}
		})
	}
}

func TestRouteWithoutDestinationIsNotProgrammed(t *testing.T) {
	for rules, want := range map[string]string{
		`{backendRefs: [{name: missing, port: 80}]}`:                        "False/BackendNotFound",
		`{backendRefs: [{name: web, port: 80, weight: 0}]}`:                 "False/RequestsRefused",
		`{backendRefs: [{name: missing, port: 80}, {name: web, port: 80}]}`: "True/Programmed",
	} {
		run(t, func(f *fixture) {
			s := newShop(f)
			s.patch(s.route, `spec: {rules: [`+rules+`]}`)
			s.expectRoute(feedback.ConditionProgrammed, want)
			s.expectRoute("Accepted", "True/Accepted")
		})
	}
}

func TestRouteReportsRefusedEndpoint(t *testing.T) {
	run(t, func(f *fixture) {
		f.pods = noPods{}
		s := newShop(f)
		s.create(&v1.Service{}, "other", `spec: {ipFamilies: [IPv4], ports: [{port: 81}]}`)
		s.create(&discoveryv1.EndpointSlice{}, "other", `{metadata: {labels: {kubernetes.io/service-name: other}},
  addressType: IPv4, ports: [{port: 8080, protocol: TCP}], endpoints: [{addresses: [10.244.0.5]}]}`)
		s.patch(s.route, `spec: {rules: [{`+otherBackend+`}]}`)
		s.advance(time.Minute)
		s.expectRoute(feedback.ConditionProgrammed, "False/EndpointNotAllowed", "externalEndpointNamespaces")
	})
}

type noPods struct{ client.Reader }

func (noPods) List(context.Context, client.ObjectList, ...client.ListOption) error { return nil }
