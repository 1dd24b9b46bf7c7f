//go:build e2e

package layer7test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func testListeners(e *env) {
	identity := e.certificate("client", nil)
	public, private := &lb.RouteListener{}, &lb.RouteListener{ClientCABundle: string(identity.ChainPEM)}
	public.Hostname, private.Hostname = "*.a.test", "*.private.a.test"
	hosts := []*lb.Host{e.host(public.Hostname, e.all("public")), e.host("shop.a.test", e.all("shop")), e.host(private.Hostname, e.all("private"))}
	hosts[0].Listener, hosts[1].Listener, hosts[2].Listener = public, public, private
	hosts[0].Depth, hosts[2].Depth = lb.AnyLabels, lb.AnyLabels
	hosts[1].Certificate = lb.CertificateID{}
	e.apply(hosts...)
	e.expect("public", "http://two.labels.a.test/")
	e.expect("private", "http://x.private.a.test/")
	for host, want := range map[string]string{"two.labels.a.test": "public", "shop.a.test": "shop", "x.private.a.test": "421", "other.test": "404"} {
		e.expect(want, "https://shop.a.test/", "Host", host)
	}
	for certificate, allowed := range map[*tls.Certificate]bool{identity.Parsed: true, e.certificate("stranger", nil).Parsed: false, {}: false} {
		client := e.client(false)
		client.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
		e.equal("the client is served", send(client, e.request(http.MethodGet, "https://x.private.a.test/", nil)).String() == "private", allowed)
	}

	// A filter chain that Envoy has rejected must not delay later versions of its listener.
	damaged := e.host(private.Hostname, e.all("private"))
	damaged.Depth = lb.AnyLabels
	const damagedBundle = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	damaged.Listener = &lb.RouteListener{ListenerID: private.ListenerID, ClientCABundle: damagedBundle}
	hosts[2] = damaged
	for _, name := range []string{"b.test", "c.test"} {
		added := e.host(name, e.all("public"))
		added.Listener = &lb.RouteListener{ListenerID: lb.ListenerID{Hostname: name}}
		hosts = append(hosts, added)
		if problems := e.try(e.config(hosts...)); len(problems) == 0 {
			e.Error("Apply reported no problem for a damaged CA bundle")
		}
		e.expect("public", "https://"+name+"/")
	}
}

func testListenerCertificates(e *env) {
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	check(e.T, err)
	host := e.host("", e.all("web"))
	host.Listener = &lb.RouteListener{}
	// Envoy uses the common name of a certificate that has no other names.
	add := func(name, commonName string, key crypto.Signer) lb.CertificateID {
		id := lb.CertificateID{Tenant: tenant, Name: name}
		e.certificates[id] = e.certificate(commonName, key)
		return id
	}
	host.AlternativeCertificates = []lb.CertificateID{add("shop", "shop.test", nil), add("shop-rsa", "shop.test", rsaKey), add("blogs", "*.blog.test", nil)}
	e.apply(host)

	for name, want := range map[string]string{"shop.test": "shop.test", "a.blog.test": "*.blog.test", "other.test": "for "} {
		e.equal("the certificate for "+name, e.expect("web", "https://"+name+"/").commonName(), want)
	}

	// Go's client always offers ECDSA signatures.
	rsaClient := exec.CommandContext(e.Context(), "openssl", "s_client",
		"-connect", e.secure.Bind.String(), "-servername", "shop.test", "-tls1_2", "-cipher", "aRSA")
	if output, err := rsaClient.CombinedOutput(); err != nil {
		e.Errorf("the handshake of a client without ECDSA failed: %v\n%s", err, output)
	}

	ping := e.webSocket("https://shop.test/")
	add("blogs", "*.news.test", nil)
	e.apply(host)
	e.equal("the renewed certificate", e.expect("web", "https://a.news.test/").commonName(), "*.news.test")
	ping()

	weakKey, err := rsa.GenerateKey(rand.Reader, 1024)
	check(e.T, err)
	add("blogs", "*.news.test", weakKey)
	problems := e.try(e.config(host))
	if len(problems) == 0 || !strings.Contains(problems[0].Message, "the certificate blogs") {
		e.Errorf("Apply returned %+v, want a problem that names the weak certificate", problems)
	}
	e.equal("the certificate beside a weak one", e.expect("web", "https://shop.test/").commonName(), "shop.test")

	// Only Envoy notices the damage. The draining filter chain of the WebSocket still uses both certificates.
	damage := func(name string) {
		damageChain(e.certificates[add(name, "damaged.test", nil)])
	}
	damage("blogs")
	if problems := e.try(e.config(host)); len(problems) == 0 {
		e.Error("Apply reported no problem for a damaged chain")
	}
	add("shop", "renewed.test", nil)
	e.try(e.config(host))
	e.equal("the certificate renewed beside a damaged one", e.expect("web", "https://renewed.test/").commonName(), "renewed.test")

	// The secrets of one update reach Envoy in any order.
	for i := range 8 {
		add("blogs", "*.news.test", nil)
		e.apply(host)

		name := fmt.Sprintf("shop-%d.test", i)
		add("shop", name, nil)
		damage("blogs")
		e.try(e.config(host))
		e.equal("the certificate renewed together with a damaged one", e.expect("web", "https://"+name+"/").commonName(), name)
	}
	ping()
}

func testVerifyBackend(e *env) {
	identity := e.certificate("proxy", nil)
	server := httptest.NewUnstartedServer(echo("secure"))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	server.TLS.ClientCAs.AppendCertsFromPEM(identity.ChainPEM)
	server.StartTLS()
	defer server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	host := func(name, ca, subjectAltName string) *lb.Host {
		e.backends[backendID(name)] = &layer7.Backend{
			Backend: lb.Backend{TLS: true, Verify: &lb.BackendTLS{ServerName: "example.com", CABundle: ca, SubjectAltNames: []string{subjectAltName}}},
			Route:   name, ClientCertificate: identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())},
		}
		return e.host(name+".test", e.all(name))
	}
	good := host("good", ca, "example.com")
	e.apply(good, host("name", ca, "other.test"), host("issuer", string(identity.ChainPEM), "example.com"), host("rejected", ca, "example.com"))
	e.expect("secure", "http://rejected.test/")
	e.expect("502", "http://name.test/")
	e.expect("502", "http://issuer.test/")

	problems := e.try(e.config(good, host("rejected", "not PEM", "example.com")))
	if len(problems) != 1 || problems[0].Object.Name != "rejected" {
		e.Errorf("Apply returned %+v, want a problem for the Route with the invalid CA", problems)
	}
	e.expect("503", "http://rejected.test/")
	e.expect("secure", "http://good.test/")
}

func testDeepWildcards(e *env) {
	deep := e.host("*.a.test", e.all("deep"))
	deep.Depth = lb.AnyLabels
	e.apply(deep, e.host("*.b.a.test", e.all("shallow")), e.host("", e.all("default")))
	for _, scheme := range []string{"http://", "https://"} {
		for host, want := range map[string]string{
			"x.a.test": "deep", "y.x.a.test": "deep", "x.b.a.test": "shallow", "y.x.b.a.test": "deep", "a.test": "default",
		} {
			e.expect(want, scheme+host+"/")
		}
	}
	e.expect("421", "https://x.a.test/", "Host", "x.b.a.test")
	e.expect("421", "https://x.b.a.test/", "Host", "y.x.b.a.test")
	e.expect("421", "https://a.test/", "Host", "y.x.b.a.test")
}
