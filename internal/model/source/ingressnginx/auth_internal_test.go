package ingressnginx

import (
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	v1 "k8s.io/api/core/v1"
)

func TestAnnotationsWithReferencesFailClosed(t *testing.T) {
	for _, c := range []struct {
		lines    []string
		rejected bool
	}{
		{[]string{"auth-type=basic", "auth-secret=users"}, false},
		{[]string{"auth-type=digest", "auth-secret=users"}, true},
		{[]string{"auth-type=basic"}, true},
		{[]string{"auth-url=https://$host/oauth2/auth", "auth-signin=https://$host/start", "auth-cache-key=x"}, false},
		{[]string{"auth-url=http://sso.auth.svc:4180/check"}, false},
		{[]string{"auth-url=http://$http_x_server/check"}, true},
		{[]string{"auth-url=ftp://sso.test"}, true},
		{[]string{"proxy-ssl-verify=on", "proxy-ssl-secret=ca"}, true},
		{[]string{"proxy-ssl-verify=on", "proxy-ssl-secret=ca", "proxy-ssl-name=a.test"}, false},
	} {
		if s := parseAnnotations(newIngress(c.lines...).Annotations); s.rejected != c.rejected {
			t.Errorf("%q: got rejected=%t with %v", c.lines, s.rejected, s.problems)
		}
	}
}

func TestRuleWithoutItsAuthenticatorHasNoBackend(t *testing.T) {
	hosts := translateIngress(Input{Main: newIngress("a.test Prefix / web", "auth-url=http://sso.auth.svc")}).hosts
	web := v1alpha1.RouteBackend{Name: "web:80"}

	if rule := KeepBackends(hosts, []v1alpha1.RouteBackend{web})[0].Rules[0]; rule.Backend != "" {
		t.Errorf("got %+v, want no backend", rule)
	}
	rule := KeepBackends(hosts, []v1alpha1.RouteBackend{web, {Name: AuthBackend}})[0].Rules[0]
	if rule.Backend != web.Name || rule.ExternalAuth == nil || rule.ExternalAuth.Backend != AuthBackend {
		t.Errorf("got %+v, want both backends", rule)
	}
}

func TestUnverifiedBackendsGetAServerName(t *testing.T) {
	for _, lines := range [][]string{
		{"proxy-ssl-server-name=on", "proxy-ssl-name=B.test"},
		{"configuration-snippet=proxy_ssl_server_name on; proxy_ssl_name b.test;"},
	} {
		if s := parseAnnotations(newIngress(lines...).Annotations); s.backend.ServerName != "b.test" || len(s.problems) > 0 {
			t.Errorf("%q: got %q with %v", lines, s.backend.ServerName, s.problems)
		}
	}
}

func TestCanaryIgnoresOutdatedAuthenticator(t *testing.T) {
	rules := []v1alpha1.RouteRule{{ExternalAuth: &v1alpha1.ExternalAuth{}}}
	outdated := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{VirtualHosts: []v1alpha1.VirtualHost{{Rules: rules}}}}

	p := Prepared{Refusals: map[string]string{}}
	p.BorrowAuthenticator(outdated, "sso.example.com")
	if p.AuthByRule || len(p.Refusals) == 0 {
		t.Errorf("got %+v, want a refusal", p)
	}
}

func TestRuleWithoutItsAuthenticatorKeepsItsMethod(t *testing.T) {
	rule := v1alpha1.RouteRule{Method: "POST", ExternalAuth: &v1alpha1.ExternalAuth{Backend: AuthBackend}}
	closeWithoutAuthenticator(&rule, nil)
	if rule.Method != "POST" || rule.ExternalAuth != nil {
		t.Errorf("got %+v, want a closed rule for POST", rule)
	}
}

func TestAuthenticatorGetsTheHeadersOfItsConfigMap(t *testing.T) {
	ing := newIngress("auth-url=http://auth.test/", "auth-proxy-set-headers=headers")
	configMaps := ConfigMaps{{Namespace: ing.Namespace, Name: "headers"}: &v1.ConfigMap{Data: map[string]string{"X-Site": "$host"}}}

	got := translateIngress(Input{Main: ing, Prepared: Prepared{ConfigMaps: configMaps}})
	want := v1alpha1.Header{Name: "X-Site", Value: "${host}", Template: true}
	if got.rejected || !slices.Contains(got.rule.ExternalAuth.SetHeaders, want) {
		t.Errorf("got %+v and the problems %v, want %+v", got.rule.ExternalAuth, got.problems, want)
	}
}

func TestClientAuthAnnotationsFailClosed(t *testing.T) {
	for _, c := range []struct {
		lines             []string
		enabled, rejected bool
	}{
		{[]string{"auth-tls-secret=ca"}, true, false},
		{[]string{"auth-tls-secret=ca", "auth-tls-verify-client=maybe"}, true, false},
		{[]string{"auth-tls-secret=ca", "auth-tls-verify-client=off"}, false, false},
		{[]string{"auth-tls-verify-depth=2"}, false, false},
		{[]string{"auth-tls-verify-client=on"}, true, true},
		{[]string{"auth-tls-match-cn=ann"}, true, true},
		{[]string{"auth-tls-secret=ca", "auth-tls-match-cn=(?!ann)"}, true, true},
		{[]string{"auth-tls-secret=ca", "ssl-passthrough=true"}, true, true},
	} {
		got := translateIngress(Input{Main: newIngress(append(c.lines, "a.test Prefix / web")...)})
		if enabled := got.hosts[0].Rules[0].ClientAuth; enabled != c.enabled || got.rejected != c.rejected {
			t.Errorf("%q: got enabled=%t and rejected=%t with %v", c.lines, enabled, got.rejected, got.problems)
		}
	}
}

func TestRejectedChangeOfClientCAClosesTheHost(t *testing.T) {
	translated := Translate(Input{Main: newIngress("a.test Prefix / web", "auth-tls-secret=ca")})
	current := &v1alpha1.RouteSpec{VirtualHosts: translated.Hosts, ClientAuth: &v1alpha1.ClientAuth{CABundle: "old"}}
	desired := current.DeepCopy()
	desired.ClientAuth.CABundle = "new"

	closed := routespec.Compare(&v1alpha1.Route{Spec: *current}, desired).Fallback
	if closed == nil || closed.ClientAuth != nil || !closed.VirtualHosts[0].Rules[0].ClientAuth {
		t.Errorf("got %+v, want rules that verify clients without a CA", closed)
	}
}

func TestCanaryWithOtherClientAuthIsRejected(t *testing.T) {
	main := newIngress("a.test Prefix / web", "auth-tls-secret=ca")
	for _, c := range []struct {
		lines    []string
		rejected bool
	}{
		{nil, false},
		{[]string{"auth-tls-secret=web/ca"}, false},
		{[]string{"auth-tls-secret=other"}, true},
		{[]string{"auth-tls-secret=ca", "auth-tls-match-cn=ann"}, true},
	} {
		canary := newIngress(append(c.lines, "a.test Prefix / new", "canary-weight=5")...)
		if got := canarySettings(main, canary, classSpec{}); got.rejected != c.rejected {
			t.Errorf("%q: got rejected=%t with %v", c.lines, got.rejected, got.problems)
		}
	}
}
