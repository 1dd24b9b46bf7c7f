package ingressnginx

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
)

// translateBeside translates the Ingress in lines, whose host a.test also has the Ingress in neighbor.
func translateBeside(neighbor []string, neighborNamespace string, lines ...string) *Result {
	main, other := newIngress(lines...), newIngress(neighbor...)
	other.Namespace, other.Name = neighborNamespace, "neighbor"
	return Translate(Input{Main: main, Hosts: MergeHosts(main, map[string][]*networkingv1.Ingress{"a.test": {other}})})
}

func TestNeighborChangesHowPathsMatch(t *testing.T) {
	type lines = []string
	const allowList = "allowlist-source-range=10.0.0.0/8"
	withRegex := lines{"a.test Prefix /(.*) other", "rewrite-target=/$1"}
	for name, c := range map[string]struct{ neighbor, main, want lines }{
		"all path types": {withRegex, lines{"a.test Exact /a web", "a.test Prefix /b/ web", "a.test Prefix / web"},
			lines{"a.test RegularExpression (?i)(?:/a).* web:80", "a.test RegularExpression (?i)(?:/b/).* web:80", "a.test Prefix / web:80"}},
		"rewrite to the same path": {lines{"a.test Prefix /x other", "rewrite-target=/x"}, lines{"a.test Exact /a web"}, lines{"a.test Exact /a web:80"}},
		"expression on another host": {lines{"a.test Prefix /x other", "b.test Prefix /y other", "rewrite-target=/x"},
			lines{"a.test Exact /a web"}, lines{"a.test Exact /a web:80"}},
		"prefix that is also an exact path": {lines{"a.test Exact /a other", "use-regex=true"}, lines{"a.test Prefix /a web"},
			lines{"a.test RegularExpression (?i)(?:/a/).* web:80"}},
		"challenge":                      {withRegex, lines{"a.test Exact /.well-known/acme-challenge/x web"}, lines{"a.test Exact /.well-known/acme-challenge/x web:80"}},
		"path that is not an expression": {withRegex, lines{"a.test Prefix /a(b web", allowList}, lines{"a.test Prefix /a(b web:80 from=[10.0.0.0/8]"}},
		"restricted path with an operator": {withRegex, lines{"a.test Prefix /a+b web", allowList},
			lines{`a.test RegularExpression (?i)(?:/a+b|/a\+b).* web:80 from=[10.0.0.0/8]`}},
		"restricted lookahead":   {withRegex, lines{"a.test Prefix /(?!x) web", allowList}, lines{"a.test denyHost 503"}},
		"path that is not ASCII": {lines{"a.test Prefix / other"}, lines{"a.test Prefix /café web"}, lines{"a.test Prefix /caf%C3%A9 web:80"}},
		"alias": {lines{"a.test Prefix / other", "server-alias=b.test"}, lines{"a.test Prefix /a web", allowList},
			lines{"a.test Prefix /a web:80 from=[10.0.0.0/8]", "b.test Prefix /a web:80 from=[10.0.0.0/8]"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := describe(translateBeside(c.neighbor, "web", c.main...).Hosts); !slices.Equal(got, c.want) {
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

		wantResponse := []v1alpha1.Header{{Name: "A", Value: "own"}, {Name: "B", Value: "outer"}}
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
