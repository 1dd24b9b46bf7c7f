package translate_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// The owner of a route chooses its paths, so only the agent knows whether one may skip authentication.
func TestChallengePathKeepsItsAuthentication(t *testing.T) {
	rule := v1alpha1.RouteRule{
		Path:         &v1alpha1.PathMatch{Type: v1alpha1.PathExact, Value: lb.ACMEChallengePath + "token"},
		BasicAuth:    &v1alpha1.BasicAuth{Credentials: "users"},
		ExternalAuth: &v1alpha1.ExternalAuth{Backend: "web", Path: "/check"},
		Backend:      "web",
	}
	model, _ := translate.PreviewRoute(&v1alpha1.Route{Spec: v1alpha1.RouteSpec{
		Backends:     []v1alpha1.RouteBackend{{Name: "web", Port: 80}},
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"a.test"}, Rules: []v1alpha1.RouteRule{rule}}},
	}})

	if got := model.Hosts[0].Rules[0]; got.BasicAuth == nil || got.ExternalAuth == nil {
		t.Errorf("got the rule %+v", got)
	}
}
