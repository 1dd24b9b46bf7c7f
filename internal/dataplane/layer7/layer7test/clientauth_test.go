//go:build e2e

package layer7test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net/http"
	"net/url"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// identity is the certificate of a client or CA, with its chain.
type identity struct {
	tls.Certificate
	key *ecdsa.PrivateKey
}

// issueIdentity returns a certificate that can sign others. It is self-signed if issuer is nil.
func (e *env) issueIdentity(name string, issuer *identity) *identity {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(e.T, err)
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	if issuer == nil {
		issuer = &identity{Certificate: tls.Certificate{Leaf: template}, key: key}
	}

	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.key)
	check(e.T, err)
	leaf, err := x509.ParseCertificate(der)
	check(e.T, err)
	chain := append([][]byte{der}, issuer.Certificate.Certificate...)
	return &identity{Certificate: tls.Certificate{Certificate: chain, PrivateKey: key, Leaf: leaf}, key: key}
}

func (i *identity) leafPEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.Leaf.Raw}))
}

// verifiedBy returns a change that makes a rule trust ca. options.TrustID defaults to the CA's name.
func verifiedBy(ca *identity, options lb.ClientAuth) func(*lb.Rule) {
	options.CABundle = ca.leafPEM()
	if options.TrustID == "" {
		options.TrustID = ca.Leaf.Subject.CommonName
	}
	return func(r *lb.Rule) {
		options.Route = r.Route
		r.ClientAuth = &options
	}
}

// mergedConfig passes the hosts through lb.MergeHosts for each listener, as a proxy does.
func (e *env) mergedConfig(hosts ...*lb.Host) *layer7.Config {
	var routes []lb.Attachment
	for _, h := range hosts {
		virtual := lb.VirtualHost{Name: h.Name, Certificate: h.Certificate.Name, Rules: h.Rules}
		routes = append(routes, lb.Attachment{Tenant: h.Tenant, Route: &lb.Route{Hosts: []lb.VirtualHost{virtual}}})
	}

	c := e.config()
	hasCertificate := func(id lb.CertificateID) bool { return c.Certificates[id] != nil }
	for _, l := range c.Listeners {
		l.Hosts = lb.MergeHosts(routes, lb.HTTPPort{TLS: l.TLS, HasCertificate: hasCertificate})
	}
	return c
}

// clientWith returns a client that presents who, or no certificate if that is nil.
func (e *env) clientWith(who *identity) *http.Transport {
	client := e.client(false)
	client.TLSClientConfig.ClientSessionCache = tls.NewLRUClientSessionCache(8)
	if who != nil {
		client.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &who.Certificate, nil }
	}
	return client
}

func (e *env) expectAs(who *identity, want, address string, headers ...string) result {
	e.Helper()
	client := e.clientWith(who)
	defer client.CloseIdleConnections()

	r := send(client, e.request(http.MethodGet, address, nil, headers...))
	if r.String() != want {
		e.Fatalf("GET %s %q: got %v (%v), want %s", address, headers, r, r.err, want)
	}
	return r
}

func testClientCertificates(e *env) {
	ca, otherCA := e.issueIdentity("ca", nil), e.issueIdentity("other", nil)
	ann, bob, stranger := e.issueIdentity("ann", ca), e.issueIdentity("bob", ca), e.issueIdentity("ann", otherCA)
	askAboutSubject := func(r *lb.Rule) {
		r.ExternalAuth = &lb.ExternalAuth{
			Backend:         backendID("a"),
			Path:            "/",
			Method:          http.MethodGet,
			ResponseHeaders: []string{"got-ssl-client-subject-dn"},
		}
	}
	e.applyConfig(e.mergedConfig(
		e.host("a.test",
			e.rule(lb.PathPrefix, "/ask", "a", askAboutSubject),
			e.rule(lb.PathPrefix, "/api", "a", verifiedBy(ca, lb.ClientAuth{ForwardCertificate: true})),
			e.rule(lb.PathExact, lb.ACMEChallengePath+"token", "solver"),
			e.all("neighbor")),
		e.host("*.w.test", e.all("a", verifiedBy(ca, lb.ClientAuth{Subject: "CN=ann", ErrorURL: "https://help.test/a%20b"}))),
		e.host("optional.test", e.all("a", verifiedBy(ca, lb.ClientAuth{Mode: lb.ClientAuthOptional}))),
		e.host("unverified.test", e.all("a", verifiedBy(ca, lb.ClientAuth{Mode: lb.ClientAuthUnverified}))),
		e.host("other.test", e.all("a", verifiedBy(otherCA, lb.ClientAuth{}))),
		e.host("open.test", e.all("open")),
		e.host("", e.all("default"))))

	forged := []string{"Ssl-Client-Verify", "SUCCESS", "Ssl-Client-Subject-Dn", "CN=ann", "Ssl-Client-Cert", "forged"}
	for _, address := range []string{"https://a.test/api", "https://a.test/"} {
		e.expectAs(nil, "400", address, forged...)
		e.expectAs(nil, "400", address, "Connection", "Upgrade", "Upgrade", "websocket")
		e.expectAs(stranger, "400", address)
	}
	got := e.expectAs(bob, "neighbor", "https://a.test/", forged...).Header
	e.equal("verification", got.Values("Got-Ssl-Client-Verify"), []string{"SUCCESS"})
	e.equal("subject", got.Values("Got-Ssl-Client-Subject-Dn"), []string{"CN=bob"})
	e.equal("issuer", got.Get("Got-Ssl-Client-Issuer-Dn"), "CN=ca")
	certificate, err := url.PathUnescape(got.Get("Got-Ssl-Client-Cert"))
	check(e.T, err)
	e.equal("certificate", certificate, bob.leafPEM())

	got = e.expectAs(bob, "a", "https://a.test/ask", forged...).Header
	e.equal("subject for the authenticator", got.Get("Got-Got-Ssl-Client-Subject-Dn"), "CN=bob")

	e.expectAs(ann, "a", "https://x.w.test/")
	e.expectAs(bob, "403", "https://x.w.test/", forged...)
	e.equal("error page", e.expectAs(nil, "302", "https://x.w.test/").Header.Get("Location"), "https://help.test/a%20b")

	got = e.expectAs(nil, "a", "https://optional.test/", forged...).Header
	e.equal("headers without a certificate", got.Get("Got-Ssl-Client-Verify")+got.Get("Got-Ssl-Client-Subject-Dn")+got.Get("Got-Ssl-Client-Cert"), "NONE")
	e.expectAs(stranger, "400", "https://optional.test/")
	got = e.expectAs(stranger, "a", "https://unverified.test/").Header
	e.equal("verification fails", strings.HasPrefix(got.Get("Got-Ssl-Client-Verify"), "FAILED:"), true)

	e.expect("308", "http://a.test/")
	e.expect("solver", "http://a.test"+lb.ACMEChallengePath+"token")
	for _, serverName := range []string{"other.test", "open.test", "unlisted.test", "127.0.0.1"} {
		e.expectAs(stranger, "421", "https://"+serverName+"/", "Host", "a.test")
		e.expectAs(stranger, "421", "https://"+serverName+"/", "Host", "x.w.test")
	}

	// The second connection would resume the session of the first.
	client := e.clientWith(ann)
	for range 2 {
		e.equal("new connection", send(client, e.request(http.MethodGet, "https://a.test/api", nil)), "a")
		client.CloseIdleConnections()
	}
}

func testClientAuthorities(e *env) {
	ca := e.issueIdentity("ca", nil)
	ann, bob := e.issueIdentity("ann", ca), e.issueIdentity("bob", ca)
	child := e.issueIdentity("child", ann)
	grandchild := e.issueIdentity("grandchild", child)
	e.applyConfig(e.mergedConfig(e.host("a.test", e.all("a", verifiedBy(ca, lb.ClientAuth{MaxIntermediates: 1})))))
	e.expectAs(child, "a", "https://a.test/")
	e.expectAs(grandchild, "400", "https://a.test/")
	connected := e.clientWith(bob)
	e.equal("before the revocation", send(connected, e.request(http.MethodGet, "https://a.test/", nil)), "a")

	list, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number:                    big.NewInt(1),
		ThisUpdate:                time.Now().Add(-time.Hour),
		NextUpdate:                time.Now().Add(time.Hour),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: bob.Leaf.SerialNumber, RevocationTime: time.Now().Add(-time.Hour)}},
	}, ca.Leaf, ca.key)
	check(e.T, err)
	revoking := lb.ClientAuth{TrustID: "revoking", CRL: string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list}))}
	invalid := lb.ClientAuth{TrustID: "invalid", CRL: "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n"}
	problems := e.try(e.mergedConfig(
		e.host("a.test", e.all("a", verifiedBy(ca, revoking))),
		e.host("invalid.test", e.all("invalid", verifiedBy(ca, invalid)))))
	if len(problems) != 1 || problems[0].Object.Name != "invalid" {
		e.Errorf("Apply returned %+v, want a problem for the Route with the invalid list", problems)
	}

	e.expectAs(ann, "a", "https://a.test/")
	e.expectAs(bob, "400", "https://a.test/")
	e.expectAs(ann, "error", "https://invalid.test/")
	if r := send(connected, e.request(http.MethodGet, "https://a.test/", nil)); r.String() == "a" {
		e.Error("an open connection outlasts the revocation")
	}
}

func testSharedConnections(e *env) {
	guest := e.host("guest.w.test", e.all("guest"))
	guest.Tenant = "green"
	e.certificates[lb.CertificateID{Tenant: guest.Tenant, Name: guest.Certificate.Name}] = e.certificates[guest.Certificate]
	hosts := []*lb.Host{e.host("a.test", e.all("a")), e.host("b.w.test", e.all("b")), e.host("*.w.test", e.all("w")), guest}
	e.applyConfig(e.mergedConfig(hosts...))

	// A client sends no server name for an address.
	for _, serverName := range []string{"a.test", "b.w.test", "x.w.test", "127.0.0.1"} {
		for host, want := range map[string]string{"a.test": "a", "b.w.test": "b", "y.w.test": "w", "guest.w.test": "421", "x.y.w.test": "421"} {
			for _, http2 := range []bool{false, true} {
				got := send(e.client(http2), e.request(http.MethodGet, "https://"+serverName+"/", nil, "Host", host))
				e.equal(host+" through "+serverName, got, want)
			}
		}
	}
	e.expect("421", "https://guest.w.test/", "Host", "a.test")
	e.expect("421", "https://unlisted.test/")
	e.equal("certificate", e.expect("a", "https://127.0.0.1/", "Host", "a.test").commonName(), "Fairlead generated certificate")

	e.applyConfig(e.mergedConfig(append(hosts, &lb.Host{Tenant: tenant, Rules: []*lb.Rule{e.all("default")}})...))
	e.expect("default", "https://127.0.0.1/")
	e.applyConfig(e.mergedConfig(append(hosts, e.host("", e.all("default")))...))
	e.equal("certificate", e.expect("a", "https://127.0.0.1/", "Host", "a.test").commonName(), "for ")
}
