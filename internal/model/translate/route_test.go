package translate_test

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"sigs.k8s.io/yaml"
)

func TestInvalidRuleRefusesItsRequests(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}}
	class.Name = "edge"
	const split = "split: [{backend: web, weight: 1}]"
	for fields, want := range map[string]string{
		split + ", rewritePrefix: /, requestHeaders: {set: [{name: A, value: b}]}": "",
		"redirect: {}, rewriteHostname: a.example":                                 "",
		split + ", backend: web":                                                   "conflicting destinations",
		"redirect: {statusCode: 304}":                                              "not a redirect",
		"redirect: {}, rewriteHostname: a/b":                                       "not a DNS name",
		split + ", rewritePrefix: /a, rewritePath: /b":                             "excludes rewritePath",
		split + ", responseHeaders: {set: [{name: Content-Length, value: '1'}]}":   "cannot be changed",
		split + ", requestHeaders: {remove: [X-Forwarded-For]}":                    "cannot be changed",
		split + `, requestHeaders: {add: [{name: a, value: "b\r\nc: d"}]}`:         "invalid name or value",
		split + ", sourceRanges: [everyone]":                                       "not a CIDR",
		"redirect: {}, sourceRanges: [everyone]":                                   "not a CIDR",
	} {
		route := &v1alpha1.Route{}
		if err := yaml.UnmarshalStrict([]byte(`{metadata: {namespace: a, name: b}, spec: {className: edge, loadBalancer: c, backends: [{name: web, selector: {a: b}, port: 80}],
  virtualHosts: [{rules: [{method: POST, `+fields+`}]}]}}`), route); err != nil {
			t.Fatal(err)
		}
		model, problems := translate.Route(route, class, nil, nil)
		if (len(problems) == 0) != (want == "") || want != "" && !strings.Contains(problems[0].Message, want) {
			t.Fatalf("%s: got the problems %+v, want %q", fields, problems, want)
		}
		rule := model.Hosts[0].Rules[0]
		if answers := rule.Backend != (lb.BackendID{}) || len(rule.Split) > 0 || rule.Redirect != nil; answers != (want == "") || rule.Method != "POST" {
			t.Errorf("%s: got the rule %+v", fields, rule)
		}
	}
}

// A canary with the weight 0 has such a Route.
func TestRouteWithoutHostsIsValid(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{}
	class.Name = "edge"
	class.Spec = v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{ClassName: "edge", LoadBalancer: "web"}}
	if model, problems := translate.Route(route, class, nil, nil); model == nil || len(problems) > 0 {
		t.Errorf("got %+v with the problems %+v, want an empty Route", model, problems)
	}

	route.Spec.VirtualHosts = []v1alpha1.VirtualHost{{Hostnames: []string{"not a name"}}}
	if model, _ := translate.Route(route, class, nil, nil); model != nil {
		t.Errorf("got %+v for a Route whose only host is invalid, want nil", model)
	}
}
