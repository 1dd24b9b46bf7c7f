package lb_test

import (
	"crypto/tls"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestHostsShareConnectionsOnlyWithTheSameTLSPolicy(t *testing.T) {
	modern := lb.TLSPolicy{MinVersion: tls.VersionTLS13}
	legacy := lb.TLSPolicy{CipherSuites: "AES128-SHA"}
	invalid := lb.TLSPolicy{Invalid: true}
	attach := func(tenant lb.TenantID, name string, ofRoute, ofHost lb.TLSPolicy) lb.Attachment {
		hosts := []lb.VirtualHost{{Name: name, Certificate: "site", TLS: ofHost}}
		return lb.Attachment{Tenant: tenant, Route: &lb.Route{TLS: ofRoute, OverridesTLS: !ofRoute.IsZero(), Hosts: hosts}}
	}
	routes := []lb.Attachment{
		attach("a", "unset.test", lb.TLSPolicy{}, lb.TLSPolicy{}),
		attach("a", "own.test", modern, legacy),
		attach("b", "neighbor.test", lb.TLSPolicy{}, lb.TLSPolicy{}),
		attach("c", "invalid.test", invalid, lb.TLSPolicy{}),
	}

	for name, want := range map[string]struct {
		policy lb.TLSPolicy
		shares bool
	}{
		"unset.test":    {modern, true},
		"own.test":      {legacy, false},
		"neighbor.test": {lb.TLSPolicy{}, true},
		"invalid.test":  {invalid, false},
	} {
		h := mergeSecureHost(name, routes...)
		refuses := len(h.Certificates()) == 0
		if h.TLS != want.policy || h.SharesConnections != want.shares || refuses != want.policy.Invalid {
			t.Errorf("%s: got %+v, want %+v", name, h, want)
		}
	}
}

func TestDataplaneOmitsCompressionButNotATLSPolicy(t *testing.T) {
	rule := &lb.Rule{Backend: lb.BackendID{Pool: "web"}, Compression: lb.Compression{Gzip: true}}
	route := &lb.Route{Hosts: []lb.VirtualHost{{Rules: []*lb.Rule{rule}}}}

	served, problem := lb.HTTPSupport{}.Restrict("a", route)
	if problem == nil || problem.Effect != lb.Degraded || served.Features() != 0 || served.Hosts[0].Rules[0].RefusesAll() {
		t.Errorf("with compression: got %+v and %+v, want a served rule and a warning", served.Hosts[0].Rules[0], problem)
	}

	route.TLS.MinVersion = tls.VersionTLS13
	served, problem = lb.HTTPSupport{}.Restrict("a", route)
	if problem == nil || problem.Effect != lb.Rejected || !served.Hosts[0].Rules[0].RefusesAll() {
		t.Errorf("with a TLS policy: got %+v and %+v, want a refusal", served.Hosts[0].Rules[0], problem)
	}
}
