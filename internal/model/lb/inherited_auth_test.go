package lb_test

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestHostCannotAnswerAsAuthenticatorOfInheritedRule(t *testing.T) {
	protected := &lb.Rule{
		Match:        lb.Match{PathType: lb.PathPrefix, Path: "/admin"},
		Backend:      lb.BackendID{Pool: "admin"},
		ExternalAuth: &lb.ExternalAuth{Path: "/oauth2/auth"},
	}
	impostor := &lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: "/oauth2"}, Backend: lb.BackendID{Pool: "impostor"}}
	route := &lb.Route{Hosts: []lb.VirtualHost{
		{Name: "*.example.test", Rules: []*lb.Rule{protected}},
		{Name: "evil.example.test", Rules: []*lb.Rule{impostor}},
	}}
	hosts := lb.MergeHosts([]lb.Attachment{{Tenant: "a", Route: route}}, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})

	for name, want := range map[string]bool{"evil.example.test": false, "other.example.test": true} {
		served := false
		for _, rule := range lb.FindHost(hosts, name).Rules {
			served = served || rule.Backend == protected.Backend
		}
		if served != want {
			t.Errorf("host %s serves the protected rule: %t, want %t", name, served, want)
		}
	}
}
