package translate_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

func translateAffinity(nodePort bool) (*lb.Route, []lb.Problem) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
		Proxy:        &v1alpha1.ClassProxy{Pool: "edge"},
		AddressPools: []string{"public"},
	}}
	class.Name = "edge"
	rule := v1alpha1.RouteRule{Backend: "web", Affinity: &v1alpha1.Affinity{HashKey: "${client}"}}
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
		ClassName:    class.Name,
		LoadBalancer: "ingress",
		Backends:     []v1alpha1.RouteBackend{{Name: "web", Selector: map[string]string{"a": "b"}, Port: 30080, NodePort: nodePort}},
		VirtualHosts: []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{rule}}},
	}}
	return translate.Route(route, class, nil, nil)
}

func TestPodTargetsSeparateUpgrades(t *testing.T) {
	model, _ := translateAffinity(false)
	rule := model.Hosts[0].Rules[0]
	if !rule.HTTP1Upgrades || !model.Backends[rule.Backend.Pool].HTTP1Upgrades {
		t.Error("closed WebSockets would eject Pods")
	}
	if rule.Features().Has(lb.FeatureHTTP2Backends) {
		t.Error("the rule needs HTTP/2 backends")
	}
}

func TestAffinityThroughANodePortIsRefused(t *testing.T) {
	model, problems := translateAffinity(true)
	if !model.Hosts[0].Rules[0].RefusesAll() {
		t.Error("the rule forwards requests")
	}
	if len(problems) != 1 || !strings.Contains(problems[0].Message, v1alpha1.AnnotationTargetType) {
		t.Errorf("got %+v, want one problem with the remedy", problems)
	}
}
