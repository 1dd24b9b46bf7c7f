package ingressnginx

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
)

// translateBeside translates the Ingress in lines, whose host a.test also has the Ingress in neighbor.
func translateBeside(neighbor []string, neighborNamespace string, lines ...string) *Result {
	main, other := newIngress(lines...), newIngress(neighbor...)
	other.Namespace, other.Name = neighborNamespace, "neighbor"
	return Translate(Input{Main: main, Hosts: MergeHosts(main, map[string][]*networkingv1.Ingress{"a.test": {other}})})
}

// servedBeside returns the rules that the proxies serve for the Ingress in lines, which is older than neighbor.
func servedBeside(neighbor, lines []string) (rules []string) {
	admission := budget.NewAdmission()
	for name, r := range map[string]*Result{"main": translateBeside(neighbor, "web", lines...), "other": translateBeside(lines, "web", neighbor...)} {
		route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{Precedence: name, VirtualHosts: r.Hosts, Backends: placeholderBackends(r)}}
		route.Name = name
		model, _ := translate.PreviewRoute(route)
		admission.Set(translate.RouteCandidate(route, model, nil))
	}
	admission.Decide()

	attached := []lb.Attachment{{Route: admission.Result("main").Route}, {Route: admission.Result("other").Route}}
	for _, host := range lb.MergeHosts(attached, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }}) {
		for _, rule := range host.Rules {
			if rule.Route == "main" {
				rules = append(rules, fmt.Sprint(host.Name, " ", rule.PathType, " ", rule.Path, " restricted=", rule.Restricted()))
			}
		}
	}
	return rules
}

func TestNeighborChangesHowPathsMatch(t *testing.T) {
	type lines = []string
	const (
		allowList        = "allowlist-source-range=10.0.0.0/8"
		open, restricted = " restricted=false", " restricted=true"
		expression       = "a.test RegularExpression "
	)
	withRegex := lines{"a.test Prefix /(.*) other", "rewrite-target=/$1"}
	rejected := append(slices.Clone(withRegex), "allowlist-source-range=nonsense")

	for name, c := range map[string]struct{ neighbor, main, want lines }{
		"all path types": {withRegex, lines{"a.test Exact /a web", "a.test Prefix /b/ web", "a.test Prefix / web"},
			lines{expression + "(?i)(?:/b/).*" + open, expression + "(?i)(?:/a).*" + open, "a.test Prefix /" + open}},
		"rewrite to the same path": {lines{"a.test Prefix /x other", "rewrite-target=/x"}, lines{"a.test Exact /a web"},
			lines{"a.test Exact /a" + open}},
		"expression on another host": {lines{"a.test Prefix /x other", "b.test Prefix /y other", "rewrite-target=/x"},
			lines{"a.test Exact /a web"}, lines{"a.test Exact /a" + open}},
		"prefix that is also an exact path": {lines{"a.test Exact /a other", "use-regex=true"}, lines{"a.test Prefix /a web"},
			lines{expression + "(?i)(?:/a/).*" + open}},
		"challenge": {withRegex, lines{"a.test Exact /.well-known/acme-challenge/x web"},
			lines{"a.test Exact /.well-known/acme-challenge/x" + open}},
		"path that is not an expression": {withRegex, lines{"a.test Prefix /a(b web", allowList}, lines{"a.test Prefix /a(b" + restricted}},
		"restricted path with an operator": {withRegex, lines{"a.test Prefix /a+b web", allowList},
			lines{expression + `(?i)(?:/a+b|/a\+b).*` + restricted}},
		"restricted lookahead":   {withRegex, lines{"a.test Prefix /(?!x) web", allowList}, lines{"a.test Prefix /" + restricted}},
		"path that is not ASCII": {lines{"a.test Prefix / other"}, lines{"a.test Prefix /café web"}, lines{"a.test Prefix /caf%C3%A9" + open}},
		"alias": {lines{"a.test Prefix / other", "server-alias=b.test"}, lines{"a.test Prefix /a web"},
			lines{"a.test Prefix /a" + open, "b.test Prefix /a" + open}},

		"open path beside a rejected Ingress": {rejected, lines{"a.test Exact /health web"}, lines{"a.test Exact /health" + open}},
		"restricted path beside a rejected Ingress": {rejected, lines{"a.test Prefix /admin web", allowList},
			lines{"a.test Prefix /admin" + restricted, expression + "(?i)(?:/admin).*" + restricted}},
		"alias of a rejected Ingress": {append(slices.Clone(rejected), "server-alias=b.test"), lines{"a.test Prefix /health web"},
			lines{"a.test Prefix /health" + open}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := servedBeside(c.neighbor, c.main); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestOnlyOwnNamespaceSetsRequestHeadersOfHost(t *testing.T) {
	neighbor := []string{"a.test Prefix / other", `server-snippet=more_set_input_headers "X-Role: admin"; more_set_headers "A: outer" "B: outer";`}
	for namespace, wantSet := range map[string]int{"web": 1, "guest": 0} {
		got := translateBeside(neighbor, namespace, "a.test Prefix /a web", `configuration-snippet=more_set_headers "A: own";`)
		rule := got.Hosts[0].Rules[0]

		wantResponse := []v1alpha1.Header{{Name: "A", Value: "own"}, {Name: "B", Value: "outer", Inherited: true}}
		if !slices.Equal(rule.ResponseHeaders.Set, wantResponse) {
			t.Errorf("%s: got the response headers %v, want %v", namespace, rule.ResponseHeaders.Set, wantResponse)
		}
		if len(rule.RequestHeaders.Set) != wantSet || !slices.Contains(replacedNames(rule.RequestHeaders), "x-role") {
			t.Errorf("%s: got the request headers %+v", namespace, rule.RequestHeaders)
		}
	}
}

func TestNeighborCannotMakeAnIngressTooLarge(t *testing.T) {
	var aliases, paths []string
	for i := range 200 {
		aliases = append(aliases, fmt.Sprintf("alias-%d.test", i))
		paths = append(paths, fmt.Sprintf("a.test Prefix /%d web", i))
	}

	got := translateBeside([]string{"a.test Prefix / other", "server-alias=" + strings.Join(aliases, ",")}, "web", paths...)
	if len(got.Hosts) != 1 || len(got.Hosts[0].Rules) != len(paths) || reasons(got.Problems) != "SettingIgnored" {
		t.Errorf("got %d hosts and the problems %v, want the Ingress's own paths and a warning", len(got.Hosts), got.Problems)
	}
}
