package lb_test

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

const clientAuthHost = "shop.example.test"

func trusting(ca string, mode lb.ClientAuthMode) *lb.ClientAuth {
	return &lb.ClientAuth{Mode: mode, TrustID: ca, CABundle: ca}
}

func verifyingRule(route, prefix string, auth *lb.ClientAuth) *lb.Rule {
	rule := openRule(route, prefix)
	rule.ClientAuth = auth
	return rule
}

func mergeSecureHost(name string, routes ...lb.Attachment) *lb.Host {
	port := lb.HTTPPort{TLS: true, HasCertificate: func(id lb.CertificateID) bool { return id.Tenant != "" }}
	return lb.FindHost(lb.MergeHosts(routes, port), name)
}

func servedRoutes(h *lb.Host) (routes []string) {
	for _, rule := range h.Rules {
		if !rule.RefusesAll() {
			routes = append(routes, rule.Route)
		}
	}
	slices.Sort(routes)
	return routes
}

func TestClientAuthAppliesToTheWholeHost(t *testing.T) {
	required, optional := trusting("a", lb.ClientAuthRequired), trusting("a", lb.ClientAuthOptional)
	for name, c := range map[string]struct {
		older, newer, want *lb.ClientAuth
		served             []string
	}{
		"newer Route":       {nil, required, required, []string{"newer", "older"}},
		"required wins":     {optional, required, required, []string{"newer", "older"}},
		"another CA":        {required, trusting("b", lb.ClientAuthRequired), required, []string{"older"}},
		"invalid":           {nil, &lb.ClientAuth{}, nil, nil},
		"optional, invalid": {optional, &lb.ClientAuth{}, nil, nil},
	} {
		h := mergeSecureHost(clientAuthHost,
			attach("a", "1", hostWith(clientAuthHost, verifyingRule("older", "/a", c.older))),
			attach("a", "2", hostWith(clientAuthHost, verifyingRule("newer", "/b", c.newer))))

		if h.ClientAuth != c.want || !slices.Equal(servedRoutes(h), c.served) {
			t.Errorf("%s: got %+v for %q, want %+v for %q", name, h.ClientAuth, servedRoutes(h), c.want, c.served)
		}
		if h.ClientAuth != nil && h.SharesConnections {
			t.Errorf("%s: the host shares connections", name)
		}
	}
}

func TestClientAuthLeavesOnlyChallengesOnPlainHTTP(t *testing.T) {
	for _, auth := range []*lb.ClientAuth{trusting("a", lb.ClientAuthRequired), {}} {
		got := mergedRules(clientAuthHost,
			attach("a", "1", hostWith(clientAuthHost, verifyingRule("api", "/api", auth))),
			attach("a", "2", hostWith(clientAuthHost, openRule("web", "/"), openRule("solver", lb.ACMEChallengePath+"token"))))

		if want := []string{lb.ACMEChallengePath + "token solver", "/api denied", "/ denied"}; !slices.Equal(got, want) {
			t.Errorf("%+v: got %q, want %q", auth, got, want)
		}
	}
}

func TestOtherHostsDoNotBypassClientAuth(t *testing.T) {
	auth := trusting("a", lb.ClientAuthRequired)
	alias := hostWith("alias.test", openRule("web", "/"))
	alias.AliasOf = new("*.example.test")
	passthrough := lb.VirtualHost{Name: "*.example.test", Passthrough: []lb.Share{{Backend: lb.BackendID{Pool: "tls"}, Weight: 1}}}
	routes := []lb.Attachment{
		attach("a", "1", passthrough),
		attach("a", "2", hostWith("*.example.test", verifyingRule("api", "/api", auth))),
		attach("a", "3", hostWith("*.example.test", openRule("web", "/")), alias),
		attach("a", "4", hostWith(clientAuthHost, openRule("own", "/own"))),
	}

	if h := mergeSecureHost("*.example.test", routes...); h.ClientAuth != auth || len(h.Passthrough) > 0 {
		t.Errorf("got the wildcard %+v, want client certificates without passthrough", h)
	}
	if got := servedRoutes(mergeSecureHost(alias.Name, routes...)); len(got) > 0 {
		t.Errorf("the alias serves %q", got)
	}
	if got := servedRoutes(mergeSecureHost(clientAuthHost, routes...)); !slices.Equal(got, []string{"own"}) {
		t.Errorf("the host under the wildcard serves %q", got)
	}
}

func TestDataPlaneWithoutClientAuthClosesTheHost(t *testing.T) {
	verifying := attach("a", "1", hostWith(clientAuthHost, verifyingRule("api", "/api", trusting("a", lb.ClientAuthRequired))))
	restricted, problem := lb.HTTPSupport{}.Restrict("a", verifying.Route)
	verifying.Route = restricted

	h := mergeSecureHost(clientAuthHost, verifying, attach("a", "2", hostWith(clientAuthHost, openRule("web", "/"))))
	if problem == nil || h.ClientAuth != nil || len(servedRoutes(h)) > 0 {
		t.Errorf("got the problem %+v, and the host serves %q", problem, servedRoutes(h))
	}
}
