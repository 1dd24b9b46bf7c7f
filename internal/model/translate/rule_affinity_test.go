package translate_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
)

func TestAffinityThroughANodePortIsRefused(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
		Proxy:        &v1alpha1.ClassProxy{Pool: "edge"},
		AddressPools: []string{"public"},
	}}
	class.Name = "edge"
	rule := v1alpha1.RouteRule{Backend: "web", Affinity: &v1alpha1.Affinity{HashKey: "${client}"}}
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
		ClassName:    class.Name,
		LoadBalancer: "ingress",
		Backends:     []v1alpha1.RouteBackend{{Name: "web", Selector: map[string]string{"a": "b"}, Port: 30080, NodePort: true}},
		VirtualHosts: []v1alpha1.VirtualHost{{Rules: []v1alpha1.RouteRule{rule}}},
	}}

	model, problems := translate.Route(route, class, nil, nil)
	if !model.Hosts[0].Rules[0].RefusesAll() {
		t.Error("the rule forwards requests")
	}
	if len(problems) != 1 || !strings.Contains(problems[0].Message, v1alpha1.AnnotationTargetType) {
		t.Errorf("got %+v, want one problem with the remedy", problems)
	}
}
