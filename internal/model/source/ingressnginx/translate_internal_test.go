package ingressnginx

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// newIngress builds an Ingress from lines such as "a.test Prefix /cart web", "default web",
// "tls secret a.test" and "use-regex=true". The host "-" is empty.
func newIngress(lines ...string) *networkingv1.Ingress {
	ing := &networkingv1.Ingress{ObjectMeta: metav1.ObjectMeta{Namespace: "web", Name: "shop", Annotations: map[string]string{}}}
	backend := func(name string) networkingv1.IngressBackend {
		return networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: name, Port: networkingv1.ServiceBackendPort{Number: 80}}}
	}
	for _, line := range lines {
		f := strings.Fields(line)
		switch key, value, _ := strings.Cut(line, "="); {
		case strings.Contains(f[0], "="):
			ing.Annotations[Prefix+key] = value
		case f[0] == "default":
			ing.Spec.DefaultBackend = ptr.To(backend(f[1]))
		case f[0] == "tls":
			ing.Spec.TLS = append(ing.Spec.TLS, networkingv1.IngressTLS{SecretName: f[1], Hosts: f[2:]})
		default:
			rule := networkingv1.IngressRule{Host: strings.TrimPrefix(f[0], "-")}
			rule.HTTP = &networkingv1.HTTPIngressRuleValue{Paths: []networkingv1.HTTPIngressPath{{PathType: ptr.To(networkingv1.PathType(f[1])), Path: f[2], Backend: backend(f[3])}}}
			ing.Spec.Rules = append(ing.Spec.Rules, rule)
		}
	}
	return ing
}

// describe returns one line for each rule.
func describe(hosts []v1alpha1.VirtualHost) (lines []string) {
	for _, h := range hosts {
		for _, r := range h.Rules {
			path := ptr.Deref(r.Path, v1alpha1.PathMatch{Type: "default"})
			if r.DenyHost {
				path.Type = "denyHost"
			}
			line := fmt.Sprint(cmp.Or(strings.Join(h.Hostnames, ","), "-"), " ", path.Type, " ", path.Value, " ", cmp.Or(r.Backend, "503"), " ", h.Certificate)
			for _, m := range r.Headers {
				line += " " + m.Name + "=" + m.Value
			}
			add := func(set bool, name string, value any) {
				if set {
					line += fmt.Sprint(" ", name, value)
				}
			}
			add(r.Percent > 0, "percent=", r.Percent)
			add(r.RedirectToHTTPS, "redirect", "")
			add(r.RewritePath != "", "rewrite=", r.RewritePath)
			add(r.SourceRanges != nil, "from=", r.SourceRanges)
			for _, share := range h.Passthrough {
				add(share.Backend != "", "passthrough=", share.Backend)
			}
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
	}
	return lines
}

func reasons(all feedback.Problems) string {
	var out []string
	for _, p := range all {
		out = append(out, p.Reason)
	}
	return strings.Join(out, " ")
}

func TestTranslate(t *testing.T) {
	type lines = []string
	const root = "a.test Prefix / web"
	closed := lines{"a.test Prefix / 503"}
	for name, c := range map[string]struct {
		main, canary, want lines
		hostname, reasons  string
		shared             bool
	}{
		"path types": {main: lines{"a.test Exact /a/ web", "a.test Prefix /b/ web", "*.b.test ImplementationSpecific /c web"},
			want: lines{"a.test Exact /a/ web:80", "a.test Prefix /b/ web:80", "*.b.test Prefix /c web:80"}},
		"generated name serves the first host": {main: lines{root, "b.test Prefix / other"}, hostname: "shop.lb",
			want: lines{"a.test Prefix / web:80", "b.test Prefix / other:80", "shop.lb Prefix / web:80"}},
		"generated name is listed": {main: lines{"shop.lb Prefix / web"}, hostname: "shop.lb", want: lines{"shop.lb Prefix / web:80"}},
		"rules without a host": {main: lines{root, "- Prefix /x other"}, hostname: "shop.lb",
			want: lines{"a.test Prefix / web:80", "shop.lb Prefix /x other:80", "- Prefix /x other:80"}},
		"shared address":              {main: lines{"- Prefix / web"}, hostname: "shop.lb", shared: true, want: lines{"shop.lb Prefix / web:80"}},
		"shared address without name": {main: lines{"- Prefix / web"}, shared: true, reasons: "NotSupported"},
		"default backend": {main: lines{root, "default other"},
			want: lines{"a.test Prefix / web:80", "a.test default other:80"}},
		"certificates": {main: lines{root, "b.test Prefix / web", "c.other Prefix / web", "tls wild *.test", "tls good a.test", "tls missing c.other"},
			want: lines{"a.test Prefix / web:80 cert redirect", "b.test Prefix / web:80 wildcard redirect", "c.other Prefix / web:80 redirect"}},
		"host only in spec.tls": {main: lines{"default web", "tls good a.test", "ssl-redirect=false"}, want: lines{"a.test default web:80 cert", "- default web:80"}},
		"forced redirect":       {main: lines{root, "force-ssl-redirect=true"}, want: lines{"a.test Prefix / web:80 redirect"}},
		"rewrite": {main: lines{"a.test Prefix /a(/|$)(.*) web", "a.test Prefix /b web", "rewrite-target=/$2"},
			want: lines{"a.test RegularExpression (?i)(?:/a(/|$)(.*)).* web:80 rewrite=/$2", "a.test RegularExpression (?i)(?:/b).* web:80 rewrite=/"}},
		"rewrite to the same path": {main: lines{root, "rewrite-target=/"}, want: lines{"a.test Prefix / web:80"}},
		"rewrite with a variable":  {main: lines{root, "rewrite-target=/$host"}, want: closed, reasons: "IngressRejected"},
		"invalid expression": {main: lines{root, "a.test ImplementationSpecific /a)(b web", "use-regex=true"},
			want: lines{"a.test Prefix / web:80"}, reasons: "Invalid"},
		"invalid expression with source ranges": {
			main:    lines{"a.test ImplementationSpecific /a)(b web", "b.test Prefix / web", "use-regex=true", "allowlist-source-range=10.0.0.0/8"},
			want:    lines{"a.test denyHost 503", "b.test Prefix / web:80 from=[10.0.0.0/8]"},
			reasons: "IngressRejected",
		},
		"canary of a restricted invalid expression": {
			main:    lines{"a.test ImplementationSpecific /a)(b web", "use-regex=true", "allowlist-source-range=10.0.0.0/8"},
			canary:  lines{"a.test ImplementationSpecific /a)(b new", "canary-weight=5"},
			reasons: "Invalid",
		},
		"source ranges": {main: lines{root, "whitelist-source-range=10.1.2.3/8, 192.0.2.1"}, want: lines{"a.test Prefix / web:80 from=[10.0.0.0/8 192.0.2.1/32]"}},
		"passthrough needs a host": {main: lines{"- Prefix / web", "ssl-passthrough=true"},
			want: lines{"- Prefix / web:80"}},
		"passthrough": {main: lines{"a.test Prefix /x other", root, "ssl-passthrough=true"},
			want: lines{"a.test Prefix /x other:80 passthrough=web:80", "a.test Prefix / web:80 passthrough=web:80"}},
		"unknown annotation":      {main: lines{root, "no-such-annotation=1"}, want: lines{"a.test Prefix / web:80"}, reasons: "SettingIgnored"},
		"authentication":          {main: lines{root, "auth-type=digest"}, want: closed, reasons: "IngressRejected"},
		"snippet":                 {main: lines{root, "server-snippet=root /srv;"}, want: closed, reasons: "IngressRejected"},
		"denylist":                {main: lines{root, "denylist-source-range=office"}, want: closed, reasons: "IngressRejected"},
		"invalid range":           {main: lines{root, "allowlist-source-range=10.0.0.0/8,office"}, want: closed, reasons: "IngressRejected"},
		"ranges with passthrough": {main: lines{root, "allowlist-source-range=10.0.0.0/8", "ssl-passthrough=true"}, want: closed, reasons: "IngressRejected"},
		"canary inherits restrictions": {main: lines{root, "a.test Prefix /x web", "allowlist-source-range=10.0.0.0/8"},
			canary: lines{"a.test Prefix / new", "canary-by-header=x", "canary-weight=10"},
			want:   lines{"a.test Prefix / new:80 x=always from=[10.0.0.0/8]", "a.test Prefix / web:80 x=never from=[10.0.0.0/8]", "a.test Prefix / new:80 percent=10 from=[10.0.0.0/8]"}},
		"canary by pattern and cookie": {main: lines{root}, canary: lines{"a.test Prefix / new", "canary-by-header=x", "canary-by-header-pattern=^v2", "canary-by-cookie=c"},
			want: lines{"a.test Prefix / new:80 x=.*(?:^v2).*", "a.test Prefix / new:80 cookie=(?:.*; *)?c=always(?:;.*)?"}},
		"canary of a rejected Ingress": {main: lines{root, "auth-type=basic"}, canary: lines{"a.test Prefix / new", "canary-by-header=x", "canary-by-header-value=1"},
			want: lines{"a.test Prefix / 503 x=1"}, reasons: "IngressRejected"},
		"canary with its own ranges": {main: lines{root}, canary: lines{"a.test Prefix / new", "canary-weight=5", "allowlist-source-range=10.0.0.0/8"},
			want: lines{"a.test Prefix / 503 percent=5"}, reasons: "IngressRejected"},
		"canary with another path": {main: lines{root}, canary: lines{"a.test Prefix /admin new", "canary-weight=5"}, reasons: "NoMainIngress"},
	} {
		t.Run(name, func(t *testing.T) {
			in := Input{Main: newIngress(c.main...), Hostname: c.hostname, SharedByTenants: c.shared, Certificates: map[string]string{"good": "cert", "wild": "wildcard"}}
			if c.canary != nil {
				in.Canary = newIngress(c.canary...)
			}
			got := translateIngress(in)
			if rules := describe(got.hosts); !slices.Equal(rules, c.want) || reasons(got.problems) != c.reasons {
				t.Errorf("got %q with problems %v, want %q with reasons %q", rules, got.problems, c.want, c.reasons)
			}
		})
	}
}

func TestRegexIgnoresCaseAndIsAnchoredAtStart(t *testing.T) {
	got := translateIngress(Input{Main: newIngress("a.test ImplementationSpecific /v[12]|/old web", "use-regex=true")})
	whole := regexp.MustCompile("^(?:" + got.hosts[0].Rules[0].Path.Value + ")$")
	for path, want := range map[string]bool{"/v1": true, "/V2/items": true, "/older": true, "/x/v1": false} {
		if whole.MatchString(path) != want {
			t.Errorf("%s: match is %t, want %t", path, !want, want)
		}
	}
}

func TestWrappedExpressionHasRankOfItsOwnSpelling(t *testing.T) {
	got := translateIngress(Input{Main: newIngress("a.test ImplementationSpecific /v[12] web", "use-regex=true")})
	if rank := got.hosts[0].Rules[0].Path.Rank; rank != 6 {
		t.Errorf("got rank %d, want 6", rank)
	}
}

func TestOnlyRulesOfCanaryAreMarked(t *testing.T) {
	main := newIngress("a.test Prefix / web")
	if translateIngress(Input{Main: main}).hosts[0].Rules[0].Canary {
		t.Error("the rule of the main Ingress is marked as a canary")
	}

	canary := newIngress("a.test Prefix / new", "canary-by-header=x", "canary-weight=5")
	for _, rule := range translateIngress(Input{Main: main, Canary: canary}).hosts[0].Rules {
		if !rule.Canary {
			t.Errorf("the rule %+v is not marked as a canary", rule)
		}
	}
}

func TestParseAnnotations(t *testing.T) {
	got := parseAnnotations(newIngress("proxy-body-size=8M", "proxy-connect-timeout=3", "proxy-read-timeout=120", "proxy-send-timeout=soon",
		"backend-protocol=grpcs", "enable-cors=true", "cors-allow-methods=GET", "cors-allow-headers=X-A", "cors-max-age=60").Annotations)
	want := v1alpha1.RouteRule{MaxBodyBytes: 8 << 20, IdleTimeout: seconds(120),
		CORS: &v1alpha1.CORS{
			Style: v1alpha1.CORSIngress, AllowOrigins: []string{"*"}, AllowMethods: "GET", AllowHeaders: "X-A", AllowCredentials: true, MaxAgeSeconds: 60,
		}}
	if !equality.Semantic.DeepEqual(got.rule, want) || got.backend.Protocol != v1alpha1.BackendHTTP2TLS || got.backend.ConnectTimeout.Duration != 3*time.Second || reasons(got.problems) != "SettingIgnored" {
		t.Errorf("got %+v with CORS %+v", got, got.rule.CORS)
	}
}

func TestHSTSAppliesToAllHosts(t *testing.T) {
	for value, want := range map[string]string{"": defaultHSTS, "false": "", "max-age=60": "max-age=60", "soon": ""} {
		ing := newIngress("a.test Prefix / web", "b.test Prefix / web", "tls good a.test")
		ing.Annotations[v1alpha1.AnnotationHSTS] = value
		hosts := translateIngress(Input{Main: ing}).hosts
		if hosts[0].StrictTransportSecurity != want || hosts[1].StrictTransportSecurity != want {
			t.Errorf("%q: got %+v, want %q", value, hosts, want)
		}
	}
}

func TestCertificateIsSelectedByItsNames(t *testing.T) {
	in := Input{
		Main:           newIngress("tls first", "tls second other.example"),
		Certificates:   map[string]string{"first": "one", "second": "two"},
		CertifiedNames: map[string]sets.Set[string]{"second": sets.New("*.shop.test")},
	}
	for host, want := range map[string]string{"www.shop.test": "two", "blog.test": "one"} {
		if got := certificateFor(in, host); got != want {
			t.Errorf("%s: got the certificate %q, want %q", host, got, want)
		}
	}
}
