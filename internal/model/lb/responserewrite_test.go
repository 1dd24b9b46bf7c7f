package lb_test

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestResponseRewriterChangesOnlyMatchingParts(t *testing.T) {
	r := lb.ResponseRewriter{Scheme: "https", Host: "A.test:8443", Rewrites: []lb.ResponseRewrite{
		{Target: lb.RewriteLocation, From: "http://${host}/", To: "${scheme}://${header.host}/$$/"},
		{Target: lb.RewriteCookiePath, From: "/", To: "/app/"},
		{Target: lb.RewriteCookieDomain, From: "inner.test", To: "${host}"},
	}}
	for location, want := range map[string]string{
		"http://a.test/x?y":  "https://A.test:8443/$/x?y",
		"/?u=http://a.test/": "/?u=http://a.test/",
	} {
		if got := r.Location(location); got != want {
			t.Errorf("%q: got %q, want %q", location, got, want)
		}
	}
	for cookie, want := range map[string]string{
		"path=/; Path=/x;domain=.Inner.test; Secure": "path=/; Path=/app/x;domain=a.test; Secure",
		"a=1; path=/; path=/":                        "a=1; path=/app/; path=/",
		"a=1; Domain=inner.test.example":             "a=1; Domain=inner.test.example",
	} {
		if got := r.Cookie(cookie); got != want {
			t.Errorf("%q: got %q, want %q", cookie, got, want)
		}
	}
}
