package explain

import (
	"strings"
	"testing"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestHTTPRouteShowsItsPolicies(t *testing.T) {
	newPolicy := func(namespace, kind, name, reason string) *policyv1.RoutePolicy {
		p := &policyv1.RoutePolicy{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "office"}}
		p.Spec.TargetRefs = []policyv1.TargetReference{{Kind: kind, Name: name}}
		p.Spec.AllowedSourceRanges = []string{"192.0.2.0/24"}
		p.Status.Ancestors = []policyv1.PolicyAncestorStatus{{Conditions: []metav1.Condition{{Type: "Accepted", Reason: reason}}}}
		return p
	}
	r := &inspect.GatewayRoute{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}}
	r.Spec.ParentRefs = []gwv1.ParentReference{{Name: "edge", Namespace: new(gwv1.Namespace("infra"))}}
	o := &inspect.Objects{GatewayRoutes: []*inspect.GatewayRoute{r}, RoutePolicies: []*policyv1.RoutePolicy{
		newPolicy("shop", "HTTPRoute", "web", "Accepted"),
		newPolicy("infra", "Gateway", "edge", "Conflicted"),
		newPolicy("shop", "Gateway", "edge", "Accepted"),
		newPolicy("shop", "GRPCRoute", "web", "Accepted"),
	}}

	var got []output.Stage
	for _, s := range GatewayRoute(o, "prod-eu", inspect.KindHTTPRoute, types.NamespacedName{Namespace: "shop", Name: "web"}).Stages {
		if s.Name == policyStageName {
			got = append(got, s)
		}
	}
	if len(got) != 2 || got[0].State != output.OK || got[1].State != output.Warning {
		t.Fatalf("got stages %+v, want the route's accepted policy and the Gateway's conflicted one", got)
	}
	if !strings.Contains(got[0].Message, `allowedSourceRanges=["192.0.2.0/24"]`) {
		t.Errorf("got message %q, want the policy's settings", got[0].Message)
	}
}
