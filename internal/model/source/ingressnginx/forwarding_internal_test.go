package ingressnginx

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestForwardingAnnotationsAreAcceptedOrReported(t *testing.T) {
	tests := []struct {
		lines []string
		want  string
	}{
		{[]string{"custom-http-errors="}, ""},
		{[]string{"custom-http-errors=404", "default-backend=pages"}, ""},
		{[]string{"custom-http-errors=404"}, "default-backend"},
		{[]string{"custom-http-errors=200", "default-backend=pages"}, "from 300 to 599"},
		{[]string{"custom-http-errors=404", "default-backend=pages", "upstream-vhost=b.test"}, "upstream-vhost"},
		{[]string{"custom-headers=web/headers"}, ""},
		{[]string{"custom-headers=other/headers"}, "copy the ConfigMap"},
		{[]string{"mirror-target=https://b.test$request_uri"}, ""},
		{[]string{"mirror-target=https://b.test/copies"}, "followed by $request_uri"},
		{[]string{"mirror-target=https://b.test$request_uri", "mirror-request-body=off"}, "not mirrored"},
		{[]string{"proxy-next-upstream=http_418"}, "conditions"},
	}
	for _, test := range tests {
		var messages string
		for _, p := range translateIngress(Input{Main: newIngress(test.lines...)}).problems {
			messages += p.Message
		}
		if !strings.Contains(messages, test.want) || (test.want == "" && messages != "") {
			t.Errorf("%q: got %q, want %q", test.lines, messages, test.want)
		}
	}
}

func TestProxyNextUpstreamSetsRetries(t *testing.T) {
	for value, want := range map[string]*v1alpha1.Retry{
		"error timeout":           nil,
		"off":                     {},
		"error http_503 http_502": {Attempts: 4, StatusCodes: []int32{502, 503}, IdempotentOnly: true},
		"error non_idempotent":    {Attempts: 4},
	} {
		got := parseAnnotations(newIngress("proxy-next-upstream="+value, "proxy-next-upstream-tries=5").Annotations)
		if !reflect.DeepEqual(got.rule.Retry, want) || len(got.problems) > 0 {
			t.Errorf("%s: got %+v and the problems %v, want %+v", value, got.rule.Retry, got.problems, want)
		}
	}
}

func TestAffinityKeepsClientsOnTheirSideOfACanary(t *testing.T) {
	main := newIngress("affinity=cookie", "session-cookie-name=id", "a.test Prefix / old")
	for behavior, want := range map[string][]string{
		"sticky": {"new:80 id-canary", "old:80 id", "new:80 id-canary"},
		"legacy": {"new:80 id"},
	} {
		canary := newIngress("canary=true", "canary-weight=10", "affinity-canary-behavior="+behavior, "a.test Prefix / new")

		var got []string
		for _, rule := range translateIngress(Input{Main: main, Canary: canary}).hosts[0].Rules {
			if rule.ToMain != (rule.Backend == "old:80") {
				t.Errorf("%s: the rule for %s has toMain %t", behavior, rule.Backend, rule.ToMain)
			}
			got = append(got, rule.Backend+" "+rule.Affinity.Cookie.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", behavior, got, want)
		}
	}
}

func TestMirrorIsDroppedWithItsBackend(t *testing.T) {
	backends := []v1alpha1.RouteBackend{{Name: MirrorBackend}}
	ing := newIngress("mirror-target=https://b.test$request_uri", "a.test Prefix / web")

	hosts := translateIngress(Input{Main: ing, Prepared: Prepared{Backends: backends}}).hosts
	if rule := KeepBackends(hosts, backends)[0].Rules[0]; len(rule.Mirrors) != 1 || rule.MirrorHostname != "b.test" {
		t.Errorf("got %+v, want a mirror for b.test", rule)
	}
	if rule := KeepBackends(hosts, nil)[0].Rules[0]; len(rule.Mirrors) != 0 {
		t.Errorf("got %+v, want no mirror", rule)
	}
}

func TestResponseRewritesAreTranslatedOrReported(t *testing.T) {
	for _, c := range []struct {
		lines    []string
		want     string
		problems int
	}{
		{[]string{"proxy-redirect-from=http://", "proxy-redirect-to=$scheme://"}, "[{Location http:// ${scheme}://}]", 0},
		{[]string{"proxy-redirect-from=default", "proxy-redirect-to=/a", "proxy-cookie-path=off"}, "[]", 0},
		{[]string{`proxy-cookie-path=/ "/; Secure"`, "proxy-cookie-domain=a $host"}, "[{CookieDomain a ${host}} {CookiePath / /; Secure}]", 0},
		{[]string{"configuration-snippet=proxy_redirect /a /b; proxy_cookie_path / /b;"}, "[{Location /a /b} {CookiePath / /b}]", 0},
		{[]string{"proxy-cookie-path=~^/a /b", "proxy-cookie-domain=a $remote_addr"}, "[]", 2},
	} {
		s := parseAnnotations(newIngress(c.lines...).Annotations)
		if got := fmt.Sprint(s.rule.ResponseRewrites); got != c.want || len(s.problems) != c.problems || s.rejected {
			t.Errorf("%q: got %s with %v, want %s", c.lines, got, s.problems, c.want)
		}
	}
}
