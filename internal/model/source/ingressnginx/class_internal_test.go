package ingressnginx

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"k8s.io/apimachinery/pkg/util/validation"
)

type classSpec = ingressv1.IngressClassParametersSpec

const (
	siteRoot      = "a.test Prefix / web"
	solverPath    = "a.test Exact /.well-known/acme-challenge/x solver"
	globalAuthURL = "auth-url=https://sso.test/check"
	officeOnly    = "whitelist-source-range=10.0.0.0/8"
)

func classWith(annotations ...string) classSpec {
	return classSpec{DefaultAnnotations: newIngress(annotations...).Annotations}
}

func translateIn(class classSpec, lines ...string) *Result {
	return Translate(Input{Main: WithDefaults(newIngress(lines...), class), Class: class})
}

func TestWithDefaults(t *testing.T) {
	type lines = []string
	const signIn = "auth-signin=https://sso.test/"
	all := lines{globalAuthURL, signIn, officeOnly}
	for name, c := range map[string]struct{ own, want lines }{
		"empty values":      {lines{"auth-url=", "whitelist-source-range="}, all},
		"other name":        {lines{"allowlist-source-range=::/0"}, lines{globalAuthURL, signIn, "allowlist-source-range=::/0"}},
		"own authenticator": {lines{"auth-url=http://b.test"}, lines{"auth-url=http://b.test", officeOnly}},
		"part of a group":   {lines{"auth-method=OPTIONS"}, all},
		"opt-out":           {lines{"enable-global-auth=false"}, lines{"enable-global-auth=false", officeOnly}},
		"password":          {lines{"auth-type=basic"}, lines{globalAuthURL, signIn, officeOnly, "auth-type=basic"}},
		"canary":            {lines{"canary=true"}, lines{"canary=true"}},
		"solver":            {lines{solverPath}, nil},
		"false solver":      {lines{"a.test Prefix /.well-known/acme-challenge/x|.* web"}, all},
	} {
		ing := newIngress(c.own...)
		got := WithDefaults(ing, classWith(all...)).Annotations
		delete(got, inheritedAuthenticator)
		if !maps.Equal(got, newIngress(c.want...).Annotations) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		if !maps.Equal(ing.Annotations, newIngress(c.own...).Annotations) {
			t.Errorf("%s: the original has changed", name)
		}
	}
}

func TestIngressCannotReplaceTheSnippetOfItsClass(t *testing.T) {
	for _, own := range []string{"gzip on;", "gzip", "#"} {
		got := translateIn(classWith("configuration-snippet=deny 10.0.0.0/8;"), siteRoot, "configuration-snippet="+own)
		if len(got.Hosts[0].Rules[0].DeniedSourceRanges) != 1 {
			t.Errorf("the snippet %q removes the denial", own)
		}
	}
}

func TestCanaryHasTheDefaultsOfItsMainIngress(t *testing.T) {
	class := classWith(globalAuthURL)
	main := WithDefaults(newIngress(siteRoot, officeOnly), class)
	canary := WithDefaults(newIngress(siteRoot, officeOnly, "canary=true", "canary-weight=5"), class)
	if got := canarySettings(main, canary, class); got.rejected || got.rule.ExternalAuth == nil {
		t.Errorf("got the rule %+v and the problems %v", got.rule, got.problems)
	}
}

func TestExemptPathsKeepOtherRestrictions(t *testing.T) {
	class := classWith(globalAuthURL, officeOnly, "auth-response-headers=X-User", "force-ssl-redirect=true", "satisfy=any")
	class.NoAuthPaths = []string{"/health"}
	class.NoRedirectPaths = class.NoAuthPaths

	rules := translateIn(class, "a.test Prefix /health web", siteRoot).Hosts[0].Rules
	exempt, other := rules[0], rules[1]
	if exempt.ExternalAuth != nil || exempt.RedirectToHTTPS || len(exempt.SourceRanges) != 1 {
		t.Fatalf("the exempt path has the rule %+v", exempt)
	}
	if !slices.Contains(exempt.RequestHeaders.Remove, "x-user") {
		t.Error("clients can forge X-User")
	}
	if other.ExternalAuth == nil || !other.RedirectToHTTPS || other.RequestHeaders != nil {
		t.Errorf("the other path has the rule %+v", other)
	}
}

func TestExemptPathsCompareWholeSegments(t *testing.T) {
	class := classWith(globalAuthURL, "force-ssl-redirect=true")
	class.NoAuthPaths = []string{"/health"}
	class.NoRedirectPaths = class.NoAuthPaths

	for _, c := range []struct {
		path, annotation        string
		wantExempt, wantWarning bool
	}{
		{path: "Exact /health", wantExempt: true},
		{path: "Prefix /health/live", annotation: "use-regex=true", wantExempt: true},
		{path: "ImplementationSpecific /health/", wantExempt: true},
		{path: "Prefix /healthcare"},
		{path: "ImplementationSpecific /health", wantExempt: true},
		{path: "Prefix /health|/.*", annotation: "use-regex=true"},
		{path: "Prefix /health/|/.*", annotation: "use-regex=true", wantWarning: true},
	} {
		got := translateIn(class, "a.test "+c.path+" web", cmp.Or(c.annotation, "use-regex=false"))
		rule := got.Hosts[0].Rules[0]
		if (rule.ExternalAuth == nil) != c.wantExempt || rule.RedirectToHTTPS == c.wantExempt || (len(got.Problems) > 0) != c.wantWarning {
			t.Errorf("%s: got the rule %+v and the problems %v", c.path, rule, got.Problems)
		}
	}
}

func TestNoAuthPathsKeepAuthenticationOfIngress(t *testing.T) {
	const health = "a.test Prefix /health web"
	class := classWith(globalAuthURL, "auth-type=basic", "auth-secret=users")
	class.NoAuthPaths = []string{"/health"}

	for annotation, want := range map[string]authKinds{
		"use-regex=false":        {},
		"auth-secret=users":      {passwords: true},
		"auth-url=http://b.test": {authenticator: true},
	} {
		rule := translateIn(class, health, annotation).Hosts[0].Rules[0]
		if got := (authKinds{passwords: rule.BasicAuth != nil, authenticator: rule.ExternalAuth != nil}); got != want {
			t.Errorf("%s: got %+v, want %+v", annotation, got, want)
		}
		if isOpen := LacksAuthentication(WithDefaults(newIngress(health, annotation), class), class.NoAuthPaths); isOpen != (want == authKinds{}) {
			t.Errorf("%s: LacksAuthentication is %t", annotation, isOpen)
		}
	}
}

func TestEveryExemptionRemovesIdentityHeaders(t *testing.T) {
	const snippet = "configuration-snippet=auth_request_set $mail $upstream_http_x_mail; proxy_set_header X-Address $mail;"
	class := classWith(globalAuthURL, "auth-response-headers=X-User")
	class.NoAuthPaths = []string{"/health"}
	removes := func(changes *v1alpha1.HeaderChanges, name string) bool {
		return changes != nil && slices.Contains(changes.Remove, name)
	}

	for name, lines := range map[string][]string{
		"opt-out":           {siteRoot, "enable-global-auth=false"},
		"own authenticator": {siteRoot, "auth-url=http://b.test"},
		"solver":            {solverPath},
		"challenge":         {solverPath, siteRoot},
		"all challenges":    {"a.test Prefix /.well-known/acme-challenge web"},
		"noAuthPaths":       {"a.test Prefix /health web"},
	} {
		if rule := translateIn(class, lines...).Hosts[0].Rules[0]; !removes(rule.RequestHeaders, "x-user") {
			t.Errorf("%s: clients can forge X-User in %+v", name, rule)
		}
	}

	in := Input{Class: classWith(globalAuthURL, snippet), Prepared: Prepared{Backends: []v1alpha1.RouteBackend{{Name: ClassBackend}}}}
	if got := in.UnlistedHosts("").RequestHeaders; !removes(got, "x-mail") || !removes(got, "x-address") {
		t.Errorf("unlisted hosts have the header changes %+v", got)
	}
}

func TestRewrittenChallengeHasDefaultsOfClass(t *testing.T) {
	rule := translateIn(classWith(globalAuthURL, officeOnly), solverPath, "rewrite-target=/admin").Hosts[0].Rules[0]
	if rule.ExternalAuth == nil || len(rule.SourceRanges) == 0 {
		t.Errorf("got the rule %+v", rule)
	}
}

func TestIngressCannotForgeWhatItsClassAdds(t *testing.T) {
	for _, key := range []string{Prefix + "auth-snippet" + classSnippetSuffix, inheritedAuthenticator, inheritedPasswords} {
		if len(validation.IsQualifiedName(key)) == 0 {
			t.Errorf("an Ingress can have the annotation %s", key)
		}
	}
}

func TestHeadersOfAnIngressReplaceThoseOfItsClass(t *testing.T) {
	class := classSpec{Headers: &ingressv1.Headers{Response: map[string]string{"A": "class", "B": "class", "Server": ""}}}
	got := translateIn(class, siteRoot, `configuration-snippet=more_set_headers "b: own";`).Hosts[0].Rules[0].ResponseHeaders
	want := []v1alpha1.Header{{Name: "A", Value: "class"}, {Name: "b", Value: "own"}}
	if !slices.Equal(got.Set, want) || !slices.Equal(got.Remove, []string{"server"}) {
		t.Errorf("got %+v", got)
	}
}

func TestPassthroughCannotBypassItsClass(t *testing.T) {
	const passthrough, everyone = "ssl-passthrough=true", "allowlist-source-range=0.0.0.0/0,::/0"
	blocking := classSpec{Block: &ingressv1.Block{SourceRanges: []string{"192.0.2.1"}}}
	for _, class := range []classSpec{blocking, classWith(officeOnly), classWith(globalAuthURL)} {
		if !translateIn(class, siteRoot, passthrough).Rejected {
			t.Errorf("passthrough bypasses %+v", class)
		}
	}
	if got := translateIn(classWith(officeOnly), siteRoot, passthrough, everyone); got.Rejected {
		t.Errorf("the Ingress cannot override a default: %v", got.Problems)
	}
}

func TestValidateClass(t *testing.T) {
	if problems := ValidateClass(classWith(globalAuthURL, officeOnly, "custom-http-errors=404")); len(problems) > 0 {
		t.Errorf("a valid class has the problems %v", problems)
	}
	for want, class := range map[string]classSpec{
		"cannot be a default":   classWith("canary=true"),
		"not an annotation":     classWith("whitelist=10.0.0.0/8"),
		"a size such as":        classWith("proxy-body-size=large"),
		"default for auth-url":  classWith("auth-method=GET"),
		"max-age":               {DefaultAnnotations: map[string]string{v1alpha1.AnnotationHSTS: "soon"}},
		"one IP family":         {Addresses: []string{"192.0.2.1", "192.0.2.2"}},
		"spec.sourceRanges":     {SourceRanges: []string{"office"}},
		"spec.headers.response": {Headers: &ingressv1.Headers{Response: map[string]string{"Content-Length": "1"}}},
		"RE2":                   {Block: &ingressv1.Block{UserAgents: []string{"~a)(b"}}},
		"too long":              {Block: &ingressv1.Block{Referers: []string{"~a.{50}b"}}},
	} {
		if problems := ValidateClass(class); len(problems) != 1 || !strings.Contains(problems[0].Message, want) {
			t.Errorf("got %v, want one problem with %q", problems, want)
		}
	}
}

func TestPreviewReportsRedirectWithoutCertificate(t *testing.T) {
	ing := newIngress(siteRoot, "force-ssl-redirect=true")
	for _, certificate := range []*ingressv1.SecretReference{nil, {Namespace: "edge", Name: "wildcard"}} {
		got := PreviewIngress(ing, nil, nil, classSpec{DefaultCertificate: certificate})
		if got.NeedsDefaultCertificate != (certificate == nil) {
			t.Errorf("with the certificate %v, NeedsDefaultCertificate is %t", certificate, got.NeedsDefaultCertificate)
		}
	}
}

func TestPreviewReportsOnlyDifferences(t *testing.T) {
	const snippet = "configuration-snippet="
	for _, c := range []struct{ annotation, want string }{
		{"set-real-ip-from=10.0.0.0/8", ""},
		{"proxy-ssl-protocols=TLSv1.3", ""},
		{"modsecurity-snippet=SecRuleEngine Off", ""},
		{snippet + `more_set_headers "X-Forwarded-Host: $host";`, ""},
		{snippet + "proxy_set_header X-Forwarded-Host b.test;", "cannot be changed"},
		{snippet + "access_by_lua_block { ngx.exit(403) }", "has Lua"},
		{snippet + "sub_filter </head> <link></head>; sub_filter_once on;", "Responses lack"},
		{snippet + "sub_filter secret hidden;", "status 503"},
	} {
		var messages string
		for _, p := range PreviewIngress(newIngress(siteRoot, c.annotation), nil, nil, classSpec{}).Problems {
			messages += p.Message
		}
		if (messages == "") != (c.want == "") || !strings.Contains(messages, c.want) {
			t.Errorf("%s: got %q, want %q", c.annotation, messages, c.want)
		}
	}
}
