package layer7

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"sigs.k8s.io/yaml"
)

// ownAddressHub returns a hub in which the Tenant a has the only HTTPS address, and a Route on it.
func ownAddressHub(t *testing.T, hosts string) *translate.Builder {
	b := sharedHub()
	shared, sharedAddress := proxytest.LoadBalancer(v1alpha1.SystemNamespace, "ingress", "192.0.2.1")
	b.Delete(shared)
	b.Delete(sharedAddress)

	own, address := proxytest.LoadBalancer("a", "own", "192.0.2.2")
	own.Spec.Ports[0].Mode = clusterv1.ModeHTTPS
	b.Set(own)
	b.Set(address)

	r := route(t, "a/1", hosts)
	r.Spec.LoadBalancer = own.Name
	b.Set(r)
	return b
}

// setTenant replaces a Tenant. fields is YAML with its spec and status.
func setTenant(t *testing.T, b *translate.Builder, name, fields string) {
	t.Helper()
	tenant := proxytest.Tenant(name, 0, 0)
	if err := yaml.Unmarshal([]byte(fields), tenant); err != nil {
		t.Fatal(err)
	}
	b.Set(tenant)
}

func expectHosts(t *testing.T, b *translate.Builder, want ...string) {
	t.Helper()
	certificates := map[lb.CertificateID]*Certificate{lb.DefaultCertificate(): {}}
	config, _ := testCompiler(lb.AllFeatures).compile(compileInput{config: b.Config(), certificates: certificates})
	if got := describe(config); !slices.Equal(got, want) {
		t.Errorf("got the hosts %q, want %q", got, want)
	}
}

func TestOwnAddressRefusesHostnamesOfOtherTenants(t *testing.T) {
	b := ownAddressHub(t, `[{hostnames: [b.example.com, x.b.lb.test, free.test, "*.example.com"], rules: [{backend: web}]}]`)
	expectHosts(t, b, "*.example.com [default]: />a/1", "b.example.com []:", "free.test []: />a/1")

	setTenant(t, b, "c", `{spec: {hostnames: [free.test]}}`)
	expectHosts(t, b, "*.example.com [default]: />a/1", "b.example.com []:")
}

func TestDefaultCertificateNeedsDelegation(t *testing.T) {
	b := ownAddressHub(t, `[{hostnames: [x.a.lb.test, free.test]}, {hostnames: ["*.example.com"], wildcardDepth: AnyLabels}, {}]`)
	expectHosts(t, b, " []:", "*.example.com []:", "b.example.com []:", "free.test []:", "x.a.lb.test [default]:")

	setTenant(t, b, "a", `{spec: {hostnames: ["*.example.com"], defaultCertificateForAllHosts: true}}`)
	expectHosts(t, b, " [default]:", "*.example.com [default]:", "b.example.com []:", "free.test [default]:", "x.a.lb.test [default]:")
}

func TestHostThatExpectsDefaultCertificateIsReportedWithoutValidOne(t *testing.T) {
	const expecting = `{hostnames: [shop.example.com], expectsDefaultCertificate: true}`
	for name, c := range map[string]struct {
		hosts       string
		available   lb.CertificateID
		validFor    string
		wantProblem bool
	}{
		"no certificate":      {hosts: expecting, wantProblem: true},
		"default certificate": {hosts: expecting, available: lb.DefaultCertificate(), validFor: "*.example.com"},
		"for another name":    {hosts: expecting, available: lb.DefaultCertificate(), validFor: "example.com", wantProblem: true},
		"wildcard host": {
			hosts:     `{hostnames: ["*.example.com"], expectsDefaultCertificate: true}`,
			available: lb.DefaultCertificate(),
			validFor:  "*.example.com",
		},
		"plain HTTP host": {hosts: `{hostnames: [shop.example.com]}`},
		"undelegated":     {hosts: `{hostnames: [free.test], expectsDefaultCertificate: true}`},
		"inherited from a wildcard": {
			hosts:     expecting + `, {hostnames: ["*.example.com"], certificate: own}`,
			available: lb.CertificateID{Tenant: "a", Name: "own"},
		},
	} {
		certificates := map[lb.CertificateID]*Certificate{}
		if c.available.Name != "" {
			leaf := &x509.Certificate{DNSNames: []string{c.validFor}}
			certificates[c.available] = &Certificate{Parsed: &tls.Certificate{Leaf: leaf}}
		}
		config := ownAddressHub(t, "["+c.hosts+"]").Config()

		_, problems := testCompiler(lb.AllFeatures).compile(compileInput{config: config, certificates: certificates})

		got := slices.ContainsFunc(problems, func(p lb.Problem) bool {
			return p.Reason == v1alpha1.ReasonNoCertificate && p.Effect == lb.Degraded
		})
		if got != c.wantProblem {
			t.Errorf("%s: got the problems %+v, want NoCertificate: %t", name, problems, c.wantProblem)
		}
	}
}

func TestHostnameStaysWithItsTenant(t *testing.T) {
	const hosts = `[{hostnames: [shop.held.test], rules: [{backend: web}]}]`
	for name, c := range map[string]struct{ owner, want string }{
		"same name": {`{spec: {hostnames: [shop.held.test]}, status: {hostnames: [shop.held.test]}}`, "b/1"},
		"wildcard":  {`{spec: {hostnames: ["*.held.test"]}, status: {hostnames: ["*.held.test"]}}`, "b/1"},
		"domain":    {`{spec: {domain: held.test}, status: {hostnames: ["*.held.test", held.test]}}`, "b/1"},
		"exception": {`{spec: {hostnames: ["*.held.test"], hostnameExceptions: [shop.held.test]}, status: {hostnames: ["*.held.test"]}}`, "a/1"},
		"given up":  {`{status: {hostnames: [shop.held.test]}}`, "a/1"},
	} {
		t.Run(name, func(t *testing.T) {
			b := sharedHub()
			b.Set(route(t, "a/1", hosts))
			b.Set(route(t, "b/1", hosts))
			setTenant(t, b, "b", c.owner)
			setTenant(t, b, "a", `{spec: {hostnames: [shop.held.test]}}`)

			expectHosts(t, b, "shop.held.test [default]: />"+c.want)
		})
	}
}

func TestAliasGetsDenialsOfUndelegatedOriginal(t *testing.T) {
	const admin = `rules: [{path: {type: Prefix, value: /admin}, sourceRanges: [10.0.0.0/8], backend: web}]`
	for _, restricted := range []string{"shop.free.test", "*.free.test"} {
		t.Run(restricted, func(t *testing.T) {
			b := sharedHub()
			b.Set(route(t, "a/1", `[{hostnames: [x.a.lb.test], aliasOf: shop.free.test, rules: [{backend: web}]}]`))
			b.Set(route(t, "a/2", `[{hostnames: ["`+restricted+`"], `+admin+`}]`))

			expectHosts(t, b, "x.a.lb.test [default]: /admin>503 />a/1")
		})
	}
}

func TestOlderAliasDoesNotHideDenials(t *testing.T) {
	b := sharedHub()
	b.Set(route(t, "a/1", `[{hostnames: [x.a.lb.test], aliasOf: decoy.example.com}]`))
	b.Set(route(t, "a/2", `[{hostnames: [x.a.lb.test], aliasOf: z.example.com, rules: [{backend: web}]}]`))
	b.Set(route(t, "a/3", `[{hostnames: [z.example.com], rules: [{path: {type: Prefix, value: /admin}}]}]`))

	expectHosts(t, b, "x.a.lb.test [default]: /admin>503 />a/2", "z.example.com [default]: /admin>503")
}

func TestTenantsDefaultCertificateServesOnlyItsOwnHostnames(t *testing.T) {
	own := lb.DefaultCertificateOf("a")
	b := sharedHub()
	b.Set(route(t, "a/1", `[{hostnames: [x.a.lb.test]}]`))
	b.Set(route(t, "b/1", `[{hostnames: [x.b.lb.test], certificate: `+own.Name+`}]`))
	compiler := testCompiler(lb.AllFeatures)
	certificates := map[lb.CertificateID]*Certificate{lb.DefaultCertificate(): {}}
	expect := func(want ...string) {
		t.Helper()
		config, _ := compiler.compile(compileInput{config: b.Config(), certificates: maps.Clone(certificates), certificatesChanged: true})
		if got := describe(config); !slices.Equal(got, want) {
			t.Errorf("got the hosts %q, want %q", got, want)
		}
	}

	expect("x.a.lb.test [default]:", "x.b.lb.test [default]:")
	certificates[own] = &Certificate{}
	expect("x.a.lb.test [default.a]:", "x.b.lb.test [default]:")
	delete(certificates, own)
	expect("x.a.lb.test [default]:", "x.b.lb.test [default]:")
}
