package ingressnginx

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/equality"
)

func TestNginxTemplateConvertsVariables(t *testing.T) {
	for text, want := range map[string]v1alpha1.Template{
		"$scheme://${host}$request_uri": "${scheme}://${host}${uri}",
		"$http_x_user $cookie_a $arg_b": "${header.x-user} ${cookie.a} ${param.b}",
		"$unknown":                      "",
		"5$":                            "",
		"a\nb":                          "",
	} {
		got, err := nginxTemplate(text)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q and error %v, want %q", text, got, err, want)
		}
	}
}

func TestAnnotationsAreAcceptedOrReported(t *testing.T) {
	for line, want := range map[string]string{
		"proxy-buffering=off":        "",
		"enable-modsecurity=false":   "",
		"enable-modsecurity=true":    "refused",
		"custom-http-errors=404":     "error pages",
		"auth-unknown=x":             "refused",
		"permanent-redirect=nowhere": "refused",
		"server-alias=~^a":           "DNS names",
		"configuration-snippet=":     "",
		"configuration-snippet=proxy_set_header Connection \"Upgrade\"; # a;b": "",
		"configuration-snippet=proxy_pass http://a;":                           `"proxy_pass"`,
		"configuration-snippet=proxy_set_header X-Forwarded-For a;":            "refused",
		"configuration-snippet=add_header A \"b;":                              "syntax",
		"configuration-snippet=proxy_set_header A $cookie_a;":                  "$cookie_NAME",
		"configuration-snippet=return 302 /$arg_next;":                         "$arg_NAME",
		"server-snippet=location /a { deny all;":                               "syntax",
		"server-snippet=location /a { deny 10.0.0.0/8; proxy_pass http://a; }": `"proxy_pass"`,
	} {
		got := parseAnnotations(newIngress(line).Annotations)
		var messages string
		for _, p := range got.problems {
			messages += p.Message
		}
		if got.rejected {
			messages += " refused"
		}
		if !strings.Contains(messages, want) || (want == "" && messages != "") {
			t.Errorf("%s: got %q, want %q", line, messages, want)
		}
	}
}

func TestAnnotationsSetRuleFields(t *testing.T) {
	got := parseAnnotations(newIngress("limit-rps=15", "limit-whitelist=10.0.0.1", "denylist-source-range=192.0.2.0/24",
		`configuration-snippet=proxy_set_header X-Org $remote_user; proxy_set_header Origin ""; more_set_headers "A: b; c";`).Annotations)
	want := v1alpha1.RouteRule{
		BufferBody:         true,
		DeniedSourceRanges: []string{"192.0.2.0/24"},
		ClientLimits:       &v1alpha1.ClientLimits{RequestsPerSecond: 15, ExemptRanges: []string{"10.0.0.1/32"}},
		RequestHeaders: &v1alpha1.HeaderChanges{
			Set:    []v1alpha1.Header{{Name: "X-Org", Value: "${user}", Template: true}},
			Remove: []string{"x-org", "origin"},
		},
		ResponseHeaders: &v1alpha1.HeaderChanges{Set: []v1alpha1.Header{{Name: "A", Value: "b; c"}}},
	}
	if !equality.Semantic.DeepEqual(got.rule, want) || len(got.problems) > 0 {
		t.Errorf("got %+v with problems %v", got.rule, got.problems)
	}
}

func TestAnnotationsAddHostsAndResponses(t *testing.T) {
	for line, want := range map[string][]string{
		"permanent-redirect=https://b.test$request_uri": {"a.test / 301 https://b.test${uri}"},
		"app-root=/app":             {"a.test / 302 ${scheme}://${header.host}/app", "a.test / web:80"},
		"app-root=/a$is_args$args":  {"a.test / 302 ${scheme}://${header.host}/a?${query}", "a.test / web:80"},
		"server-alias=b.test":       {"a.test / web:80", "b.test / web:80"},
		"from-to-www-redirect=true": {"a.test / web:80", "www.a.test 308 ${scheme}://a.test${uri}"},
		"upstream-vhost=$service_name.$namespace:$service_port":              {"a.test / web:80 web.web:80"},
		"server-snippet=location ^~ /config/ { deny all; }":                  {"a.test /config/.* 403", "a.test / web:80"},
		"configuration-snippet=rewrite ^/(.*)$ https://b.test/$1 permanent;": {"a.test / 301 https://b.test${uri}"},
	} {
		ing := newIngress("a.test Prefix / web", line)
		var got []string
		for _, host := range translateIngress(Input{Main: ing}).hosts {
			if !slices.Contains(ListedHosts(ing, ""), host.Hostnames[0]) {
				t.Errorf("%s: the host %s is not claimed", line, host.Hostnames[0])
			}
			for _, rule := range host.Rules {
				text := host.Hostnames[0]
				if rule.Path != nil {
					text += " " + rule.Path.Value
				}
				if rule.Response != nil {
					text += fmt.Sprintf(" %d %s", rule.Response.StatusCode, rule.Response.Location)
				}
				got = append(got, strings.Join(strings.Fields(text+" "+rule.Backend+" "+rule.RewriteHostname), " "))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestDeniedLocationWinsOnEveryHost(t *testing.T) {
	ing := newIngress("a.test Prefix /a/long/path web", `server-snippet=location ~* \.env$ { deny all; }`)
	got := translateIngress(Input{Main: ing, Hostname: "shop.lb"})
	if len(got.hosts) != 2 || len(got.denial()) == 0 {
		t.Fatalf("got %d hosts and the denial %v", len(got.hosts), got.denial())
	}
	for _, host := range got.hosts {
		if rule := host.Rules[0]; rule.Response == nil || rule.Path.Rank <= maxPath {
			t.Errorf("%v: got the first rule %+v", host.Hostnames, rule)
		}
	}
}
