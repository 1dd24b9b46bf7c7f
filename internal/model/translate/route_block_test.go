package translate_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
)

func TestUnlistedHostsAreNotServedWithoutTheirBlockList(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{}
	class.Name = "edge"
	class.Spec = v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}, AddressPools: []string{"public"}}

	for pattern, want := range map[string]int{"crawler": 1, "~(": 0} {
		model, _ := translate.Route(&v1alpha1.Route{Spec: v1alpha1.RouteSpec{
			ClassName:     class.Name,
			LoadBalancer:  "edge",
			Backends:      []v1alpha1.RouteBackend{{Name: "web", Selector: map[string]string{"app": "web"}, Port: 80}},
			VirtualHosts:  []v1alpha1.VirtualHost{{Hostnames: []string{"a.test"}, Block: &v1alpha1.Block{UserAgents: []string{pattern}}}},
			UnlistedHosts: &v1alpha1.UnlistedHosts{Backend: "web"},
		}}, class, nil, nil)
		if got := len(model.Unlisted.Rules); got != want {
			t.Errorf("%s: got %d rules for unlisted hosts, want %d", pattern, got, want)
		}
	}
}
