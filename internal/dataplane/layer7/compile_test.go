package layer7

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"
)

// sharedHub returns a Builder with a shared HTTPS load balancer. The tenant "a" has the hostnames
// under example.com, except b.example.com, which belongs to "b".
func sharedHub() *translate.Builder {
	class := proxytest.Class()
	class.Spec.Ingress = &v1alpha1.ClassIngress{Domain: "lb.test", SharedLoadBalancer: "ingress"}
	b := translate.New(translate.Options{ProxyPool: class.Spec.Proxy.Pool})
	l, address := proxytest.LoadBalancer(v1alpha1.SystemNamespace, "ingress", "192.0.2.1")
	l.Spec.Ports[0].Mode = clusterv1.ModeHTTPS
	b.Set(class)
	b.Set(l)
	b.Set(address)
	for name, hostname := range map[string]string{"a": "*.example.com", "b": "b.example.com"} {
		tenant := proxytest.Tenant(name, 0, 0)
		tenant.Spec.Hostnames = []string{hostname}
		b.Set(tenant)
	}
	return b
}

// route returns a Route with the backend "web". key is NAMESPACE/NAME, and also the precedence.
func route(t *testing.T, key, hosts string) *v1alpha1.Route {
	r := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
		ClassName: proxytest.Class().Name, Precedence: key,
		Backends: []v1alpha1.RouteBackend{{Name: "web", Selector: map[string]string{"app": "web"}, Port: 30080}},
	}}
	r.Namespace, r.Name, _ = strings.Cut(key, "/")
	if err := yaml.UnmarshalStrict([]byte(hosts), &r.Spec.VirtualHosts); err != nil {
		t.Fatal(err)
	}
	return r
}

func testCompiler(f lb.Features) *compiler {
	return newCompiler(Options{Bind: func(a netip.Addr) netip.Addr { return a }}, lb.HTTPSupport{Features: f})
}

// describe returns "HOST [CERTIFICATE]: PATH>ROUTE ..." for each host. A rule that refuses requests
// has the target 503.
func describe(c *Config) (lines []string) {
	for _, h := range c.Listeners[0].Hosts {
		line := fmt.Sprintf("%s [%s]:", h.Name, h.Certificate.Name)
		for _, r := range h.Rules {
			target := string(r.Tenant) + "/" + r.Route
			if r.Backend == (lb.BackendID{}) {
				target = "503"
			}
			line += " " + r.Path + ">" + target
		}
		lines = append(lines, line)
	}
	return lines
}

func TestRoutesMergeIntoHosts(t *testing.T) {
	const root = `{path: {type: Prefix, value: /}, backend: web}`
	certificates := map[lb.CertificateID]*Certificate{lb.DefaultCertificate(): {}, {Tenant: "a", Name: "own"}: {}}
	for _, test := range []struct {
		name     string
		lacks    lb.Features
		routes   map[string]string
		want     []string
		problems int
	}{{
		name: "exact paths win, then longer paths, then older Routes, and the default backend is last",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{backend: web}, ` + root + `]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [` + root + `, {path: {type: Prefix, value: /cart/}, backend: web}, {path: {type: Exact, value: /c}, backend: web}]}]`,
		},
		want: []string{"a.example.com [default]: /c>a/2 /cart>a/2 />a/1 />a/2 />a/1"},
	}, {
		name: "a method wins over headers, and headers over query parameters",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /}, queryParams: [{name: a, value: b}], backend: web}]}]`,
			"a/3": `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /}, headers: [{name: a, value: b}], backend: web}]}]`,
			"a/4": `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /}, method: GET, backend: web}]}]`,
		},
		want: []string{"a.example.com [default]: />a/4 />a/3 />a/2 />a/1"},
	}, {
		name: "an unsupported header change refuses its requests", lacks: lb.FeatureHeaderChanges, problems: 1,
		routes: map[string]string{"a/1": `[{hostnames: [a.example.com], rules: [{requestHeaders: {remove: [cookie]}, backend: web}]}]`},
		want:   []string{"a.example.com [default]: />503"},
	}, {
		name: "a rank replaces the length of a path",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: RegularExpression, value: "(?i)(?:/(.*)).*", rank: 5}, backend: web}, {path: {type: Prefix, value: /admin}, backend: web}]}]`,
		},
		want: []string{"a.example.com [default]: /admin>a/1 (?i)(?:/(.*)).*>a/1"},
	}, {
		name: "the LoadBalancer's own namespace keeps a hostname from a tenant",
		routes: map[string]string{
			"a/1":               `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
			"fairlead-system/1": `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: />fairlead-system/1"},
	}, {
		name: "a tenant gets only its own hostnames and certificates",
		routes: map[string]string{
			"a/1": `[{hostnames: [b.example.com, x.b.lb.test]}, {rules: [` + root + `]}]`,
			"b/1": `[{hostnames: [a.example.com, b.example.com, x.b.lb.test], certificate: own, rules: [` + root + `]}]`,
		},
		want:     []string{"b.example.com [default]: />b/1", "x.b.lb.test [default]: />b/1"},
		problems: 1, // Tenant b names a certificate that only tenant a has.
	}, {
		name: "a wildcard covers its own tenant's hosts, but not a hostname of another tenant",
		routes: map[string]string{
			"a/1": `[{hostnames: ["*.example.com"], certificate: own, rules: [` + root + `]}, {hostnames: [a.example.com]}]`,
		},
		want: []string{"*.example.com [own]: />a/1", "a.example.com [own]: />a/1", "b.example.com []:"},
	}, {
		name: "an invalid rule affects only itself",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: RegularExpression, value: "/(?=x)"}, backend: web}, {path: {type: Exact, value: "/a\nb"}, backend: web}, ` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: />a/1"},
	}, {
		name: "an invalid source range refuses the rule's requests",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /admin}, sourceRanges: [office], backend: web}, ` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: /admin>503 />a/1"},
	}, {
		name: "a restricted rule with an invalid path closes the host",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: RegularExpression, value: "/admin("}, sourceRanges: [10.0.0.0/8], backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [{path: {type: Exact, value: /admin}, backend: web}]}]`,
		},
		want: []string{"a.example.com [default]: />503 /admin>a/2"},
	}, {
		name: "an unsupported restriction refuses its requests", lacks: lb.FeatureSourceRanges, problems: 1,
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: Prefix, value: /admin}, sourceRanges: [10.0.0.0/8], backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: /admin>503 />a/2"},
	}, {
		name: "a restricted rule with an invalid header match closes the host",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{headers: [{name: a, value: "(", regularExpression: true}], sourceRanges: [10.0.0.0/8], backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: />503 />a/2"},
	}, {
		name: "a restricted rule with an unsupported match closes the host", lacks: lb.FeatureHeaderMatches, problems: 1,
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{headers: [{name: a, value: b}], sourceRanges: [10.0.0.0/8], backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [` + root + `]}]`,
		},
		want: []string{"a.example.com [default]: />503 />a/2"},
	}, {
		name: "an unsupported canary leaves the requests to the main rule", lacks: lb.FeaturePercent, problems: 1,
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{canary: true, percent: 10, sourceRanges: [10.0.0.0/8], backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [{sourceRanges: [10.0.0.0/8], backend: web}]}]`,
		},
		want: []string{"a.example.com [default]: />a/2"},
	}, {
		name: "denyHost comes before the exact paths of older Routes",
		routes: map[string]string{
			"a/1": `[{hostnames: [a.example.com], rules: [{path: {type: Exact, value: /admin}, backend: web}]}]`,
			"a/2": `[{hostnames: [a.example.com], rules: [{denyHost: true}]}]`,
		},
		want: []string{"a.example.com [default]: />503 /admin>a/1"},
	}, {
		name: "a wildcard passes its rules to longer names only with AnyLabels",
		routes: map[string]string{
			"fairlead-system/1": `[{hostnames: ["*.one.test"], rules: [` + root + `]}, {hostnames: [x.y.one.test, x.y.any.test]}]`,
			"fairlead-system/2": `[{hostnames: ["*.any.test"], wildcardDepth: AnyLabels, rules: [` + root + `]}]`,
		},
		want: []string{
			"*.any.test [default]: />fairlead-system/2", "*.one.test [default]: />fairlead-system/1",
			"x.y.any.test [default]: />fairlead-system/2", "x.y.one.test [default]:",
		},
	}, {
		name: "an unsupported restricted wildcard closes the default host", lacks: lb.FeatureDeepWildcards, problems: 1,
		routes: map[string]string{
			"fairlead-system/1": `[{rules: [` + root + `]}]`,
			"fairlead-system/2": `[{hostnames: ["*.a.test"], wildcardDepth: AnyLabels, rules: [{sourceRanges: [10.0.0.0/8], backend: web}]}]`,
		},
		want: []string{" [default]: />503 />fairlead-system/1", "*.a.test [default]: />503"},
	}, {
		name: "a tenant's wildcard on a shared LoadBalancer has one label",
		routes: map[string]string{
			"a/1": `[{hostnames: ["*.a.example.com"], wildcardDepth: AnyLabels, rules: [` + root + `]}, {hostnames: [x.y.a.example.com]}]`,
		},
		want: []string{"*.a.example.com [default]: />a/1", "x.y.a.example.com [default]:"},
	}} {
		t.Run(test.name, func(t *testing.T) {
			b := sharedHub()
			for key, hosts := range test.routes {
				b.Set(route(t, key, hosts))
			}
			config, problems := testCompiler(lb.AllFeatures &^ test.lacks).compile(compileInput{config: b.Config(), certificates: certificates})
			if diff := cmp.Diff(test.want, describe(config)); diff != "" {
				t.Errorf("hosts (-want +got):\n%s", diff)
			}
			if len(problems) != test.problems {
				t.Errorf("got problems %v, want %d", problems, test.problems)
			}
		})
	}
}

func TestChangeReplacesOnlyItsOwnHost(t *testing.T) {
	b, c := sharedHub(), testCompiler(lb.AllFeatures)
	other := route(t, "b/1", `[{hostnames: [b.example.com], rules: [{backend: web}]}]`)
	b.Set(route(t, "a/1", `[{hostnames: [a.example.com], rules: [{backend: web}]}]`))
	before, _ := c.compile(compileInput{config: b.Config()})
	b.Set(other)
	after, _ := c.compile(compileInput{config: b.Config()})
	if hosts := after.Listeners[0].Hosts; len(hosts) != 2 || hosts[0] != before.Listeners[0].Hosts[0] {
		t.Errorf("got hosts %q, want two, with the first one reused", describe(after))
	}
	b.Delete(other)
	after, _ = c.compile(compileInput{config: b.Config()})
	if len(after.Listeners[0].Hosts) != 1 || len(after.Backends) != 1 {
		t.Errorf("got hosts %q and %d backends after the deletion, want one of each", describe(after), len(after.Backends))
	}
}

func TestPortsBeyondTheSourceRangesOfTheirTenantAreNotServed(t *testing.T) {
	half := make([]netip.Prefix, maxSourceRanges/2)
	port := func(tenant lb.TenantID, number uint16, sources []netip.Prefix) *lb.Frontend {
		id := lb.FrontendID{Tenant: tenant, Address: netip.MustParseAddr("192.0.2.1"), Port: number}
		return &lb.Frontend{ID: id, Mode: lb.ModeHTTP, Sources: sources}
	}
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{
		"a": {HTTPFrontends: []*lb.Frontend{port("a", 1, half), port("a", 2, half), port("a", 3, half), port("a", 4, nil)}},
		"b": {HTTPFrontends: []*lb.Frontend{port("b", 5, half)}},
	}}

	compiled, problems := testCompiler(0).compile(compileInput{config: config})

	var served []uint16
	for _, l := range compiled.Listeners {
		served = append(served, l.ID.Port)
	}
	if diff := cmp.Diff([]uint16{1, 2, 4, 5}, served); diff != "" {
		t.Errorf("served ports (-want +got):\n%s", diff)
	}
	if len(problems) != 1 || problems[0].Object.Port != 3 || problems[0].Reason != "QuotaExceeded" {
		t.Errorf("got %+v, want QuotaExceeded for port 3", problems)
	}
}
