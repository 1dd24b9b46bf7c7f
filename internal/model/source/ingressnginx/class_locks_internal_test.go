package ingressnginx

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
)

const serviceAuthURL = "auth-url=http://sso.auth.svc/check"

func lockedClass(lock ingressv1.Lock, annotations ...string) classSpec {
	class := classWith(annotations...)
	class.Locks = []ingressv1.Lock{lock}
	return class
}

// forwardsAny reports whether a rule of result has a backend and meets a condition.
func forwardsAny(result *Result, condition func(v1alpha1.RouteRule) bool) bool {
	return slices.ContainsFunc(result.Hosts, func(host v1alpha1.VirtualHost) bool {
		return len(host.Passthrough) > 0 && host.Passthrough[0].Backend != "" ||
			slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.Backend != "" && condition(rule) })
	})
}

// expectOnlyLockCloses checks that an Ingress, and a canary for it, avoid a default of class only without its lock.
func expectOnlyLockCloses(t *testing.T, class classSpec, lines []string, avoids func(v1alpha1.RouteRule) bool) {
	t.Helper()
	if got := translateIn(class, lines...); forwardsAny(got, avoids) {
		t.Errorf("%q avoids the lock with %+v", lines, got.Hosts)
	}

	canary := WithDefaults(newIngress(append(slices.Clone(lines), "canary=true", "canary-weight=100")...), class)
	if got := Translate(Input{Main: WithDefaults(newIngress(lines...), class), Canary: canary, Class: class}); forwardsAny(got, avoids) {
		t.Errorf("a canary for %q avoids the lock with %+v", lines, got.Hosts)
	}

	class.Locks = nil
	if !forwardsAny(translateIn(class, lines...), avoids) {
		t.Errorf("%q does not even avoid the default", lines)
	}
}

func TestNoIngressAvoidsLockedAuthenticator(t *testing.T) {
	class := lockedClass(ingressv1.LockAuthenticator, serviceAuthURL)
	class.NoAuthPaths = []string{"/health"}
	avoids := func(rule v1alpha1.RouteRule) bool {
		auth := rule.ExternalAuth
		return auth == nil || auth.Host != "sso.auth.svc" || len(auth.SetHeaders) > 1 || len(auth.ResponseHeaders) > 0 || rule.SatisfyAny
	}

	for _, lines := range [][]string{
		{siteRoot, "enable-global-auth=false"},
		{siteRoot, "enable-global-auth=false", "ssl-passthrough=true"},
		{siteRoot, "auth-url=http://yes.shop.svc/"},
		{siteRoot, serviceAuthURL, "auth-snippet=proxy_set_header Authorization stolen;"},
		{siteRoot, "configuration-snippet=auth_request_set $t $upstream_http_x_token; proxy_set_header X-Token $t;"},
		{siteRoot, "satisfy=any", "allowlist-source-range=0.0.0.0/0"},
		{siteRoot, "satisfy=any", "auth-type=basic", "auth-secret=public"},
		{siteRoot, "satisfy=any", "configuration-snippet=allow 0.0.0.0/0; deny all;"},
		{solverPath},
		{solverPath, siteRoot},
		{"a.test Prefix /health web", "rewrite-target=/admin"},
	} {
		expectOnlyLockCloses(t, class, lines, avoids)
	}
}

func TestErrorPagesDoNotAvoidLockedAuthenticator(t *testing.T) {
	class := lockedClass(ingressv1.LockAuthenticator, serviceAuthURL)
	class.NoAuthPaths = []string{"/health"}
	hasPages := func(path string) bool {
		ing := newIngress("a.test Prefix "+path+" web", "default-backend=web", "custom-http-errors=404")
		prepared := Prepared{Fallback: PreparedFallback{Ready: true}}
		result := Translate(Input{Main: WithDefaults(ing, class), Class: class, Prepared: prepared})
		return result.Hosts[0].Rules[0].ErrorPages != nil
	}

	if hasPages("/health") {
		t.Error("an error below /health leads to the root of the application without a login")
	}
	if !hasPages("/") {
		t.Error("a path with a login has no error pages")
	}
	class.Locks = nil
	if !hasPages("/health") {
		t.Error("/health has no error pages even without the lock")
	}
}

func TestNoIngressAvoidsLockedAllowList(t *testing.T) {
	class := lockedClass(ingressv1.LockAllowList, officeOnly)
	avoids := func(rule v1alpha1.RouteRule) bool {
		return !slices.Equal(rule.SourceRanges, []string{"10.0.0.0/8"}) || rule.SatisfyAny
	}

	for _, lines := range [][]string{
		{siteRoot, "allowlist-source-range=10.0.0.0/7"},
		{siteRoot, "whitelist-source-range=10.0.0.0/8,::/0"},
		{siteRoot, "allowlist-source-range=0.0.0.0/0,::/0", "ssl-passthrough=true"},
		{siteRoot, "satisfy=any", "auth-url=http://yes.shop.svc/"},
		{solverPath},
	} {
		expectOnlyLockCloses(t, class, lines, avoids)
	}
}

func TestPassthroughCannotAvoidLockedTLSVersion(t *testing.T) {
	class := lockedClass(ingressv1.LockMinTLSVersion)
	expectOnlyLockCloses(t, class, []string{siteRoot, "ssl-passthrough=true"}, func(v1alpha1.RouteRule) bool { return false })
}

func TestIngressCanAddRestrictionsToLockedClass(t *testing.T) {
	class := classWith(serviceAuthURL, officeOnly)
	class.Locks = []ingressv1.Lock{ingressv1.LockAuthenticator, ingressv1.LockAllowList}
	class.NoAuthPaths = []string{"/.well-known/acme-challenge"}

	got := translateIn(class, siteRoot, "allowlist-source-range=10.1.0.0/16", "auth-type=basic", "auth-secret=users", "enable-global-auth=true")
	if rule := got.Hosts[0].Rules[0]; len(got.Problems) > 0 || rule.BasicAuth == nil || rule.ExternalAuth == nil {
		t.Errorf("got the rule %+v and the problems %v", rule, got.Problems)
	}
	if rule := translateIn(class, solverPath).Hosts[0].Rules[0]; rule.Backend == "" || rule.ExternalAuth != nil {
		t.Errorf("noAuthPaths does not admit challenges: %+v", rule)
	}
}

func TestLockTakesNoInputFromNamespaces(t *testing.T) {
	verified := func(secret string) classSpec {
		class := lockedClass(ingressv1.LockAuthenticator, globalAuthURL)
		class.DefaultAnnotations[AuthCAAnnotation] = secret
		return class
	}
	if problems := ValidateClass(verified("auth/ca")); len(problems) > 0 {
		t.Errorf("a valid class has the problems %v", problems)
	}

	for _, c := range []struct {
		class classSpec
		want  string
	}{
		{lockedClass(ingressv1.LockAuthenticator, "auth-type=basic", "auth-secret=users"), "default for auth-url"},
		{lockedClass(ingressv1.LockAuthenticator, "auth-url=https://$host/check"), "no Ingress can answer"},
		{lockedClass(ingressv1.LockAuthenticator, globalAuthURL), "no Ingress can answer"},
		{verified("ca"), "NAMESPACE/NAME"},
		{lockedClass(ingressv1.LockAuthenticator, serviceAuthURL, "auth-proxy-set-headers=headers"), "auth-snippet"},
		{lockedClass(ingressv1.LockAllowList), "allowlist-source-range"},
		{lockedClass(ingressv1.LockAllowList, officeOnly, "satisfy=any"), "satisfy"},
		{lockedClass(ingressv1.LockMinTLSVersion), "spec.tls.minVersion"},
	} {
		if problems := ValidateClass(c.class); len(problems) != 1 || !strings.Contains(problems[0].Message, c.want) {
			t.Errorf("got %v, want one problem with %q", problems, c.want)
		}
	}
}
