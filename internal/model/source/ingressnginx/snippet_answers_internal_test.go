package ingressnginx

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
)

// ruleOrder is larger for the rules that a proxy tries earlier.
func ruleOrder(rule v1alpha1.RouteRule) int {
	order := 2 * int(rule.Path.Rank)
	if rule.Path.Type == v1alpha1.PathExact {
		order = 1 << 20
	} else if order == 0 {
		order = 2 * len(rule.Path.Value)
	}
	if rule.Method != "" {
		order++
	}
	return order
}

// outcomeOf describes what the rules do with a request of the form "METHOD HOST PATH".
func outcomeOf(hosts []v1alpha1.VirtualHost, request string) string {
	fields := strings.Fields(request)
	method, hostname, path := fields[0], fields[1], fields[2]
	i := slices.IndexFunc(hosts, func(h v1alpha1.VirtualHost) bool { return slices.Contains(h.Hostnames, hostname) })
	rules := slices.Clone(hosts[i].Rules)
	slices.SortStableFunc(rules, func(a, b v1alpha1.RouteRule) int { return ruleOrder(b) - ruleOrder(a) })

	for _, rule := range rules {
		pattern := rule.Path.Value
		if rule.Path.Type == v1alpha1.PathExact {
			pattern = regexp.QuoteMeta(pattern)
		} else if rule.Path.Type == v1alpha1.PathPrefix {
			pattern = regexp.QuoteMeta(pattern) + ".*"
		}
		expression := regexp.MustCompile("^(?:" + pattern + ")$")

		switch {
		case !expression.MatchString(path), rule.Method != "" && rule.Method != method:
		case rule.Redirect != nil:
			return fmt.Sprintf("%d %s%s?", rule.Redirect.StatusCode, rule.RewriteHostname, expression.ReplaceAllString(path, rule.RewritePath))
		case rule.Response != nil:
			return strings.TrimSpace(fmt.Sprintf("%d %s", rule.Response.StatusCode, rule.Response.Location))
		default:
			return rule.Backend
		}
	}
	return "none"
}

func TestSnippetsAnswerRequests(t *testing.T) {
	const (
		root   = "a.test Prefix / web"
		inPath = "configuration-snippet="
		inHost = "server-snippet="
	)
	// A question mark in an outcome stands for the query of the request.
	for name, c := range map[string]struct {
		lines []string
		want  map[string]string
	}{
		"redirect of one host": {
			[]string{root, "b.test Prefix / web", inPath + `if ($host = 'b.test' ) { rewrite ^ https://a.test$request_uri permanent; }`},
			map[string]string{"GET a.test /x": "web:80", "GET b.test /x": "301 https://a.test${uri}"},
		},
		"redirect of other hosts": {
			[]string{root, "b.test Prefix /b web", inHost + `if ($host != a.test) { return 308 https://a.test$request_uri; }`},
			map[string]string{"GET a.test /x": "web:80", "GET b.test /x": "308 https://a.test${uri}"},
		},
		"denial by condition": {
			[]string{root, "a.test Exact /debug/vars web", inPath + `if ($request_uri ~* "^/debug") { return 403; }`},
			map[string]string{"GET a.test /": "web:80", "GET a.test /Debug/x": "403", "GET a.test /debug/vars": "403"},
		},
		"nested location": {
			[]string{root, inPath + `location /staff/ { allow 10.0.0.0/8; deny all; }`},
			map[string]string{"GET a.test /staff": "web:80", "GET a.test /staff/x": "403"},
		},
		"lookahead": {
			[]string{root, inHost + `location ~ /\.(?!well-known).* { deny all; }`},
			map[string]string{"GET a.test /.well-known/x": "web:80", "GET a.test /.well": "403", "GET a.test /a/.git": "403"},
		},
		"preflight": {
			[]string{root, inPath + `if ($request_method = OPTIONS) { add_header A b; add_header Content-Length 0; return 204; }`},
			map[string]string{"GET a.test /": "web:80", "OPTIONS a.test /x": "204"},
		},
		"groups": {
			[]string{root, inPath + `rewrite ^/old/(.*)$ /new/$1 permanent; rewrite ^/help(/.*)$ https://b.test$1;`},
			map[string]string{"GET a.test /old/x": "301 /new/x?", "GET a.test /help/x": "302 b.test/x?", "GET a.test /x": "web:80"},
		},
		"groups of a location": {
			[]string{root, inHost + `location ~* ^/v1/(.*) { return 308 /v2/$1; }`},
			map[string]string{"GET a.test /v1/x": "308 /v2/x?"},
		},
		"final slash": {
			[]string{"a.test Prefix /ui(/|$)(.*) web", "rewrite-target=/$2", inPath + `rewrite ^(/ui)$ $1/ redirect;`},
			map[string]string{"GET a.test /ui": "302 /ui/?", "GET a.test /ui/": "web:80"},
		},
		"final slash of any element": {
			[]string{"a.test Prefix /ui(/|$)(.*) web", "rewrite-target=/$2", inPath + `rewrite ^(/[a-z\-]*)$ $1/ redirect;`},
			map[string]string{"GET a.test /ui": "302 /ui/?", "GET a.test /other": "none"},
		},
		"path of another Ingress": {
			[]string{"a.test Prefix /ui web", inPath + `rewrite ^/$ /ui/ redirect; rewrite ^/css/(.*) /ui/$1 redirect;`},
			map[string]string{"GET a.test /": "none", "GET a.test /css/x": "none"},
		},
		"URL as rewrite target": {
			[]string{"a.test Prefix /docs/(.*) web", "a.test Exact /faq web", "rewrite-target=https://b.test/$1"},
			map[string]string{"GET a.test /docs/x": "302 b.test/x?", "GET a.test /faq": "302 b.test/?"},
		},
		"port": {
			[]string{root, inHost + `location = /dav { return 301 $scheme://$host:$server_port/files; }`},
			map[string]string{"GET a.test /dav": "301 ${scheme}://${header.host}/files"},
		},
		"denial of all paths": {[]string{root, inPath + `deny all;`}, map[string]string{"GET a.test /x": "403"}},
	} {
		t.Run(name, func(t *testing.T) {
			got := translateIngress(Input{Main: newIngress(c.lines...)})
			if len(got.problems) > 0 {
				t.Fatalf("got the problems %v", got.problems)
			}
			for request, want := range c.want {
				if outcome := outcomeOf(got.hosts, request); outcome != want {
					t.Errorf("%s: got %q, want %q", request, outcome, want)
				}
			}
			for _, rule := range got.hosts[0].Rules {
				if match, actions := translate.CheckRule(&rule); match != nil || actions != nil {
					t.Errorf("the hub refuses %+v: %v, %v", rule, match, actions)
				}
			}
		})
	}
}

func TestSettingsOfChartsAreAcceptedOrReported(t *testing.T) {
	const (
		auth   = "auth-url=https://auth.test/check"
		inPath = "configuration-snippet="
		inHost = "server-snippet="
	)
	for _, c := range []struct {
		lines []string
		want  string
	}{
		{lines: []string{"secure-backends=true", "proxy-ssl-verify=false", "proxy-connect-timeout=3600", "proxy-read-timeout=90s"}},
		{lines: []string{inHost + "proxy_ssl_verify off; resolver 10.0.0.10;", inPath + "proxy_cache zone; proxy_cache_lock on;"}},
		{lines: []string{inPath + "proxy_set_header l5d-dst-override $service_name:$service_port;"}},
		{lines: []string{inPath + "if ($http_user_agent ~ probe) { access_log off; }"}},
		{lines: []string{auth, "auth-signin=https://auth.test/?error=$why", "auth-snippet=auth_request_set $why $upstream_http_x_why;"}},
		{lines: []string{auth, inPath + "auth_request_set $c $upstream_http_set_cookie; add_header Set-Cookie $c;"}},
		{lines: []string{auth, inPath + `auth_request_set $part $upstream_cookie_s_1; access_by_lua_block { if ngx.var.part ~= "" then ` +
			`ngx.header["Set-Cookie"] = "s_1=" .. ngx.var.part .. ngx.var.auth_cookie:match("(; .*)") end }`}},
		{lines: []string{auth, "enable-global-auth=true"}},
		{lines: []string{inHost + "if ($request_method = TRACE) { return 405; }"}},

		{[]string{"enable-global-auth=true"}, "would not be authenticated"},
		{[]string{"backend-protocol=FCGI"}, "unsupported protocol"},
		{[]string{inPath + "access_by_lua_block { ngx.exit(403); }"}, "status 503"},
		{[]string{inPath + "rewrite ^/a/(.*) /$1 break;"}, "rewrite-target"},
		{[]string{inPath + "return 302 https://b.test:$server_port/;"}, "for the port"},
		{[]string{inPath + "if ($http_user_agent ~ bot) { return 403; }"}, "unsupported condition"},
		{[]string{inPath + "if ($uri !~ ^/public) { return 403; }"}, "unsupported condition"},
		{[]string{inPath + "if ($request_uri ~ token=) { return 403; }"}, "can match the query"},
		{[]string{inPath + `if ($uri ~ \.bak$) { return 403; }`}, "outside the paths"},
		{[]string{inPath + "if ($host = b.c.test) { return 403; }", "*.c.test Prefix / web"}, "list of hosts"},
		{[]string{inPath + "deny all;", "allowlist-source-range=10.0.0.0/8"}, "no effect beside an allow list"},
		{[]string{inPath + "allow 10.1.0.0/16; deny 10.0.0.0/8;"}, "overlaps"},
		{[]string{inPath + "return 403;", "ssl-passthrough=true"}, "bypasses the denials"},
	} {
		var messages string
		for _, p := range translateIngress(Input{Main: newIngress(append(c.lines, "a.test Prefix /app web")...)}).problems {
			messages += p.Message
		}
		if !strings.Contains(messages, c.want) || (c.want == "" && messages != "") {
			t.Errorf("%q: got %q, want %q", c.lines, messages, c.want)
		}
	}
}

func TestSnippetSetsRuleFields(t *testing.T) {
	got := parseAnnotations(newIngress("auth-url=https://auth.test/check", `configuration-snippet=
		deny 10.1.0.0/16; allow 10.0.0.0/8; deny all;
		proxy_set_header Authorization "Bearer $token"; auth_request_set $token $upstream_http_x_token;
		more_set_headers "X-Frame-Options: DENY"; proxy_hide_header X-Frame-Options;
		grpc_read_timeout 2h;
		if ($scheme = http) { return 301 https://$host$request_uri; }`).Annotations)
	if len(got.problems) > 0 {
		t.Fatalf("got the problems %v", got.problems)
	}

	rule := got.rule
	for name, ok := range map[string]bool{
		"allow":    slices.Equal(rule.SourceRanges, []string{"10.0.0.0/8"}),
		"deny":     slices.Equal(rule.DeniedSourceRanges, []string{"10.1.0.0/16"}),
		"token":    rule.RequestHeaders.Set[0].Value == "Bearer ${header.x-token}" && slices.Contains(rule.ExternalAuth.ResponseHeaders, "x-token"),
		"header":   len(rule.ResponseHeaders.Set) == 1,
		"timeout":  rule.IdleTimeout != nil && rule.IdleTimeout.Duration == 2*time.Hour,
		"redirect": got.redirect == redirectAlways,
	} {
		if !ok {
			t.Errorf("%s is wrong in %+v", name, rule)
		}
	}
}

func TestCanaryCannotBypassSnippet(t *testing.T) {
	main := newIngress("a.test Prefix / web", "b.test Prefix / web", `configuration-snippet=if ($host = b.test) { return 403; }`)
	canary := newIngress("a.test Prefix / next", "b.test Prefix / next", "canary=true", "canary-weight=50")
	got := translateIngress(Input{Main: main, Canary: canary})
	if len(got.hosts) != 1 || got.hosts[0].Hostnames[0] != "a.test" {
		t.Errorf("got %+v, want rules for a.test only", got.hosts)
	}
}
