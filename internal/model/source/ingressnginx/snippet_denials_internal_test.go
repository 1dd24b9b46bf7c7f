package ingressnginx

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/routespec"
)

func TestDeniedPathNeverReachesBackend(t *testing.T) {
	paths := []string{"/", "/v1", "/v1.0", "/v1.0/admin", "/V1", "/ui", "/v[0-9]+", "/ui|/v1"}
	requests := []string{"/", "/v1", "/V1", "/v1x", "/v1.0", "/v1.0/admin", "/v1/admin", "/ui", "/uix", "/ui/x"}
	patterns := []string{
		`^/v1.0/admin$`, `^/v1\.0/admin$`, `^/...$`, `^/([a-z]+)$`, `^/([A-Z0-9]+)$`, `^/([\S]+)$`,
		`^/$`, `^/$|admin`, `^/(ui|v1)$`, `^/v1?`, `(?i)^/V1`, `^/($|ui)`, `admin$`,
	}
	for _, pathType := range []string{"Exact", "Prefix", "ImplementationSpecific"} {
		for _, path := range paths {
			for _, pattern := range patterns {
				rule := fmt.Sprintf("a.test %s %s web", pathType, path)
				snippet := `configuration-snippet=if ($uri ~ "` + pattern + `") { return 403; }`
				hosts := Translate(Input{Main: newIngress(rule, "use-regex=true", snippet)}).Hosts

				denied := regexp.MustCompile(pattern)
				for _, request := range requests {
					if denied.MatchString(request) && outcomeOf(hosts, "GET a.test "+request) == "web:80" {
						t.Errorf("%s: %s reaches the backend although %s denies it", rule, request, pattern)
					}
				}
			}
		}
	}
}

func TestDroppedDenialIsReported(t *testing.T) {
	for snippet, want := range map[string]string{
		`location /other { deny all; }`:                              "has no effect",
		`if ($host = b.test) { return 403; }`:                        "has no effect",
		`if ($http_host = a.test:8443) { return 403; }`:              "test $host",
		`if ($host = a.test) { deny all; rewrite ^/a /b redirect; }`: "separate blocks",
	} {
		got := Translate(Input{Main: newIngress("a.test Prefix /app web", "configuration-snippet="+snippet)})
		if !strings.Contains(fmt.Sprint(got.Problems), want) {
			t.Errorf("%s: got the problems %v, want %q", snippet, got.Problems, want)
		}
	}
}

// A server snippet also protects the paths of other Ingresses, which stay open if only its own are closed.
func TestUntranslatableDenialOfPathRefusesHost(t *testing.T) {
	for snippet, want := range map[string]bool{
		`location ~ "/.{1000}" { deny all; }`:                true,
		`location /admin { deny all; proxy_pass http://a; }`: true,
		`if ($uri !~ ^/public) { return 403; }`:              true,
		`location ~ "/.{1000}" { return 302 /; }`:            false,
		`location @missing { return 404; }`:                  false,
	} {
		got := Translate(Input{Main: newIngress("a.test Prefix /app web", "server-snippet="+snippet)})
		if refused := len(routespec.RefusedHosts(got.Hosts)) > 0; refused != want || !got.Rejected {
			t.Errorf("%s: the host is refused: %t, want %t; got the problems %v", snippet, refused, want, got.Problems)
		}
	}
}

func TestInternalLocationDoesNotAnswerClients(t *testing.T) {
	ing := newIngress("a.test Prefix / web", "server-snippet=location /files { internal; return 302 https://b.test/key; }")
	if got := outcomeOf(Translate(Input{Main: ing}).Hosts, "GET a.test /files"); got != "404" {
		t.Errorf("got %q, want 404", got)
	}
}

func TestCanaryCannotBypassLocationWithSamePath(t *testing.T) {
	main := newIngress("a.test Prefix /admin web", "server-snippet=location /admin { deny all; }")
	canary := newIngress("a.test Prefix /admin next", "canary=true", "canary-by-header=x")
	if got := Translate(Input{Main: main, Canary: canary}).Hosts; len(got) > 0 {
		t.Errorf("got %q, want no rules", describe(got))
	}
}

func TestGeneratedNameKeepsDenialOfForeignHost(t *testing.T) {
	ing := newIngress("a.test Prefix / web", "configuration-snippet=if ($host = a.test) { return 403; }")
	in := Input{Main: ing, Hostname: "shop.lb", Access: Access{"a.test": {}, "shop.lb": {Allowed: true}}}
	if got := outcomeOf(Translate(in).Hosts, "GET shop.lb /"); got != "403" {
		t.Errorf("got %q, want 403", got)
	}
}

func TestUntranslatableRestrictionOfServerRefusesHost(t *testing.T) {
	for _, snippet := range []string{
		`allow 192.0.2.0/24; deny all;`,
		`if ($http_x_key != a) { return 403; }`,
		`auth_request /check;`,
		`ssl_verify_client on;`,
		`location /admin { auth_basic staff; }`,
		`location /admin { deny all; } set_by_lua_block $a { return 1 }`,
		`location /admin { deny all; } #` + strings.Repeat("x", 33_000),
	} {
		got := Translate(Input{Main: newIngress("a.test Prefix /app web", "server-snippet="+snippet)})
		if len(routespec.RefusedHosts(got.Hosts)) == 0 {
			t.Errorf("%.80s: the paths of other Ingresses stay open", snippet)
		}
	}
}
