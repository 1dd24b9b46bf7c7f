package routespec_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/test/framework/fields"
	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/yaml"
)

func parseSpec(t *testing.T, text string) *v1alpha1.RouteSpec {
	t.Helper()
	spec := &v1alpha1.RouteSpec{}
	if err := yaml.UnmarshalStrict([]byte("{"+text+"}"), spec); err != nil {
		t.Fatal(err)
	}
	return spec
}

func withRules(rules string) string { return `virtualHosts: [{rules: [` + rules + `]}]` }

func compare(current, desired *v1alpha1.RouteSpec) routespec.Edit {
	return routespec.Compare(&v1alpha1.Route{Spec: *current}, desired)
}

// Package routeedits has the edits that both Ingresses and HTTPRoutes can express.
func TestCompareTakesAwayOnlyWhatTheEditDoes(t *testing.T) {
	const (
		open      = `{backend: web}`
		office    = `{backend: web, sourceRanges: [10.0.0.0/8]}`
		certified = `{backend: web, clientAuth: true}`
		signedIn  = `{backend: web, externalAuth: {backend: sso, path: /check}}`
		login     = `path: {type: Prefix, value: /login}`
		web       = `, backends: [{name: web}]`
	)
	for _, c := range []struct {
		name, current, desired, fallback string
		tightens                         bool
	}{{
		name:     "one of two rules is restricted",
		current:  withRules(open+`, {`+login+`, backend: web}`) + web,
		desired:  withRules(open+`, {`+login+`, backend: web, sourceRanges: [10.0.0.0/8]}`) + web,
		fallback: withRules(open+`, {`+login+`}`) + web,
		tightens: true,
	}, {
		name:     "hidden rule stays hidden",
		current:  withRules(office + "," + open),
		desired:  withRules(office + "," + open),
		fallback: withRules(office + "," + open),
	}, {
		name:     "hidden restriction comes first",
		current:  withRules(open + "," + office),
		desired:  withRules(office + "," + open),
		fallback: withRules(`{}, {}`),
		tightens: true,
	}, {
		name:     "redirect replaces the backend",
		current:  withRules(open),
		desired:  withRules(`{redirect: {scheme: https}}`),
		fallback: withRules(`{}`),
		tightens: true,
	}, {
		name:     "replaced path does not fall to a shorter one",
		current:  withRules(open + `, {` + login + `, backend: sso}`),
		desired:  withRules(open + `, {path: {type: Exact, value: /login/check}, backend: sso}`),
		fallback: withRules(open + `, {` + login + `}`),
		tightens: true,
	}, {
		name:     "replaced backend",
		current:  withRules(open) + web,
		desired:  withRules(`{backend: other}`) + `, backends: [{name: other}]`,
		fallback: withRules(open),
	}, {
		name:     "other client CA",
		current:  withRules(certified) + `, clientAuth: {caBundle: old}`,
		desired:  withRules(certified) + `, clientAuth: {caBundle: new}`,
		fallback: withRules(certified),
		tightens: true,
	}, {
		name:     "first client CA on a host that serves nothing itself",
		current:  withRules(`{}`),
		desired:  withRules(`{clientAuth: true}`) + `, clientAuth: {caBundle: new}`,
		fallback: withRules(`{clientAuth: true}`),
		tightens: true,
	}, {
		name:     "removed client CA",
		current:  withRules(certified) + `, clientAuth: {caBundle: old}`,
		desired:  withRules(open),
		fallback: withRules(certified) + `, clientAuth: {caBundle: old}`,
	}, {
		name:     "first CA of the authenticator",
		current:  withRules(signedIn) + `, backends: [{name: sso}]`,
		desired:  withRules(signedIn) + `, backends: [{name: sso, tls: {caBundle: new}}]`,
		fallback: withRules(`{}`),
		tightens: true,
	}, {
		name:     "TLS policy that an older hub lacks",
		current:  withRules(open),
		desired:  `tls: {minVersion: "1.3"}, ` + withRules(open),
		fallback: withRules(`{}`),
		tightens: true,
	}, {
		name:     "cipher suites that an older hub lacks",
		current:  withRules(open),
		desired:  `virtualHosts: [{cipherSuites: [AES256-SHA], rules: [` + open + `]}]`,
		fallback: withRules(`{}`),
		tightens: true,
	}, {
		name:     "block list that an older hub lacks",
		current:  withRules(open),
		desired:  `virtualHosts: [{block: {userAgents: [crawler]}, rules: [` + open + `]}]`,
		fallback: withRules(`{}`),
		tightens: true,
	}, {
		name:     "end of passthrough",
		current:  `virtualHosts: [{passthrough: [{backend: web, weight: 1}]}]` + web,
		desired:  withRules(open) + web,
		fallback: `virtualHosts: [{passthrough: [{weight: 1}]}]`,
		tightens: true,
	}, {
		name:    "first rule of a restricted canary",
		desired: withRules(`{canary: true, backend: web, clientAuth: true}`) + `, clientAuth: {caBundle: new}`,
	}, {
		name:     "class of the LoadBalancer",
		current:  `className: public, loadBalancer: edge, ` + withRules(office),
		desired:  `className: private, loadBalancer: edge, ` + withRules(office),
		fallback: `className: private, loadBalancer: edge, ` + withRules(office),
		tightens: true,
	}, {
		name:     "class of the Route alone",
		current:  `className: public, ` + withRules(open),
		desired:  `className: private, ` + withRules(open),
		fallback: `className: public, ` + withRules(`{}`),
		tightens: true,
	}} {
		t.Run(c.name, func(t *testing.T) {
			current, desired := parseSpec(t, c.current), parseSpec(t, c.desired)
			got := compare(current, desired)
			if got.Tightens != c.tightens || !equality.Semantic.DeepEqual(got.Fallback, parseSpec(t, c.fallback)) {
				t.Errorf("got %t and %+v, want %t and %s", got.Tightens, got.Fallback, c.tightens, c.fallback)
			}
			if again := compare(got.Fallback, desired).Fallback; !equality.Semantic.DeepEqual(again, got.Fallback) {
				t.Errorf("a second rejection changes the fallback to %+v", again)
			}
			if !equality.Semantic.DeepEqual(current, parseSpec(t, c.current)) {
				t.Error("the current spec was modified")
			}
		})
	}
}

func TestFallbackOfFullRouteStillRefusesItsHosts(t *testing.T) {
	current := &v1alpha1.RouteSpec{}
	for i := range routespec.MaxVirtualHosts {
		current.VirtualHosts = append(current.VirtualHosts, v1alpha1.VirtualHost{
			Hostnames: []string{fmt.Sprintf("h%d.test", i)},
			Rules:     []v1alpha1.RouteRule{{Backend: "web", SourceRanges: []string{"10.0.0.0/8"}}},
		})
	}
	desired := current.DeepCopy()
	desired.VirtualHosts[0].Rules[0].Method = "GET"

	hosts := compare(current, desired).Fallback.VirtualHosts
	if refused := routespec.RefusedHosts(hosts); len(hosts) > routespec.MaxVirtualHosts || len(refused) != routespec.MaxVirtualHosts {
		t.Errorf("got %d virtual hosts that refuse %d names, want all names within the limit", len(hosts), len(refused))
	}
}

const restrictedSpec = `className: public, loadBalancer: edge,
  listeners: [{port: 443, hostname: a.test, certificates: [tls], passthrough: true, clientCABundle: ca, allowUnverifiedClients: true}],
  clientAuth: {mode: Optional, caBundle: ca, crl: crl, maxIntermediates: 1, subject: ann, forwardCertificate: true, errorURL: /help},
  backends: [{name: sso, tls: {serverName: sso.test, caBundle: ca, subjectAltNames: [sso.test], clientCertificate: tls}}],
  virtualHosts: [{
    listener: {port: 443, hostname: a.test}, hostnames: [a.test], wildcardDepth: AnyLabels, aliasOf: b.test,
    block: {sourceRanges: [10.2.0.0/16], userAgents: [crawler], referers: [spam]},
    passthrough: [{backend: web, weight: 1}],
    rules: [{
      path: {type: Prefix, value: /admin, redirectToSlash: true, tieBreaker: /admin, rank: 9,
        amongExpressions: true, onlyAmong: Expressions, wasExact: true},
      method: GET,
      headers: [{name: a, value: b, regularExpression: true}], queryParams: [{name: a, value: b, regularExpression: true}],
      backend: web, sourceRanges: [10.0.0.0/8], deniedSourceRanges: [10.1.0.0/16], clientAuth: true, satisfyAny: true,
      basicAuth: {realm: Shop, credentials: users},
      externalAuth: {
        style: Subrequest, backend: sso, host: sso.test, path: /check, method: POST, allowedHeaders: [a], responseHeaders: [b],
        setHeaders: [{name: c, value: d, template: true}], signInURL: "https://sso.test/", maxBodyBytes: 1
      }
    }]
  }]`

// harmlessFields returns the fields of a RouteSpec that do not decide which clients reach a backend.
func harmlessFields() (paths []string) {
	// These change only together with the hostnames or the rules.
	paths = []string{"VirtualHosts.Inherited", "VirtualHosts.PathsAreExpressions", "VirtualHosts.Rejected"}

	share := []string{"Weight", "Priority", "RequestHeaders", "ResponseHeaders"}
	for parent, names := range map[string][]string{
		"":                          {"Precedence", "UnlistedHosts"},
		"Backends.":                 {"Selector", "Port", "IPFamily", "Protocol", "ServerName", "NodePort", "ConnectTimeout", "Balancing", "SkipProbes"},
		"VirtualHosts.":             {"Owner", "Certificate", "CertificateIsFallback", "ExpectsDefaultCertificate", "StrictTransportSecurity"},
		"VirtualHosts.Passthrough.": share,
		"VirtualHosts.Rules.Split.": share,
		"VirtualHosts.Rules.": {
			"Redirect", "Response", // They exclude Backend and Split, whose removal counts.
			"BufferBody", "GRPCWeb", "Percent", "Affinity", "Retry", "Mirrors", "MirrorHostname", "ErrorPages", "RequestHeaders", "ResponseHeaders",
			"ResponseRewrites", "RedirectToHTTPS", "RewritePath", "RewritePrefix", "RewriteHostname", "Timeout", "IdleTimeout",
			"MaxBodyBytes", "ClientLimits", "CORS", "Compression", "ToMain",
			"ExternalAuth.SetHeaders.SkipErrors", // It applies only to responses.
			"ExternalAuth.SetHeaders.Inherited",
			"BasicAuth.CredentialsVersion", // The passwords take effect without the Route.
		},
	} {
		for _, name := range names {
			paths = append(paths, parent+name)
		}
	}
	return paths
}

func TestCompareConsidersEveryField(t *testing.T) {
	examples := []*v1alpha1.RouteSpec{
		parseSpec(t, restrictedSpec),
		parseSpec(t, withRules(`{canary: true, split: [{backend: web, weight: 1}]}`)),
		parseSpec(t, withRules(`{denyHost: true}`)),
		parseSpec(t, withRules(`{lastResort: true, backend: web}`)),
		parseSpec(t, `
  tls: &tls {minVersion: "1.2", maxVersion: "1.3", cipherSuites: [AES128-SHA], curves: [X25519]},
  listeners: [{port: 443, tls: *tls}],
  virtualHosts: [{cipherSuites: [AES256-SHA]}]`),
	}
	copies := func() (specs []*v1alpha1.RouteSpec) {
		for _, example := range examples {
			specs = append(specs, example.DeepCopy())
		}
		return specs
	}
	ignored := fields.Ignored(copies, func(spec *v1alpha1.RouteSpec) any {
		var tightens []bool
		for _, example := range examples {
			tightens = append(tightens, compare(spec, example).Tightens, compare(example, spec).Tightens)
		}
		return tightens
	})

	for _, field := range ignored {
		if !slices.ContainsFunc(harmlessFields(), func(path string) bool { return strings.HasPrefix(field+".", path+".") }) {
			t.Errorf("no change of %s tightens access; handle it in Compare and set it in an example, or list it in harmlessFields", field)
		}
	}
}
