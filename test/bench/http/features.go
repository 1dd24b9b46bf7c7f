package main

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/crypto/bcrypt"
	"k8s.io/client-go/util/cert"
)

// protectedIngress takes a name, annotations and a host.
const protectedIngress = `{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {%s}},
  spec: {ingressClassName: fairlead, tls: [{hosts: [%s], secretName: shop}], rules: [{host: %[3]s, http: {paths: [
    {path: /, pathType: Prefix, backend: {service: {name: static-0, port: {number: 80}}}},
  ]}}]}}`

// applyProtected applies an Ingress with ingress-nginx annotations, which come in pairs of name and value.
func (b *bench) applyProtected(name string, pairs ...string) (host string) {
	annotations := `nginx.ingress.kubernetes.io/ssl-redirect: "false"`
	for pair := range slices.Chunk(pairs, 2) {
		annotations += fmt.Sprintf(", nginx.ingress.kubernetes.io/%s: %q", pair[0], pair[1])
	}
	must(b.apply(b.tenant.Cluster, protectedIngress, name, annotations, hostname(name)))
	return hostname(name)
}

// credentials is the header with the name "user" and the password "secret".
const credentials = "Authorization: Basic dXNlcjpzZWNyZXQ="

// applyUsers creates the Secret "users", which accepts credentials.
func (b *bench) applyUsers() {
	hash := value(bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.DefaultCost))
	must(b.apply(b.tenant.Cluster, `{apiVersion: v1, kind: Secret, metadata: {name: users}, stringData: {auth: "user:%s"}}`, hash))
}

// authentication measures what each kind of authentication, and the limits for each client, cost.
func (b *bench) authentication() {
	b.start("authentication")
	b.startBackend(2)
	b.applyCertificate(hostname("*"))
	b.applyUsers()

	open := &variant{name: "none", host: b.applyProtected("open")}
	variants := []*variant{
		open,
		{name: "basic, with bcrypt", host: b.applyProtected("basic", "auth-type", "basic", "auth-secret", "users"), baseline: open, bounds: basicAuthBounds},
		{name: "external", host: b.applyProtected("external", "auth-url", "http://static-1.default.svc/check"), baseline: open, bounds: externalAuthBounds},
		{name: "none, with a rate limit", host: b.applyProtected("limited", "limit-rps", "100000"), baseline: open, bounds: rateLimitBounds},
		// The responses are too short to compress, so this is the cost of asking the proxy.
		{name: "none, with compression", host: b.applyProtected("compressed", "configuration-snippet", "gzip on;"), baseline: open},
	}
	for _, v := range variants {
		v.url = fmt.Sprintf("http://%s:%d/", b.address(), httpPort)
		v.headers = []string{credentials}
		v.process = b.envoy
	}
	b.sampleInRounds(variants)
	for _, v := range variants {
		b.addRates("authentication: "+v.name, v, open)
	}

	b.clientCertificates(open.host)
}

// clientCertificates compares Envoy's CPU time for a TLS connection with one request. A client
// certificate costs nothing on later requests.
func (b *bench) clientCertificates(openHost string) {
	key := value(rsa.GenerateKey(rand.Reader, 2048))
	identity := value(cert.NewSelfSignedCACert(cert.Config{CommonName: "client"}, key))
	authority := value(cert.EncodeCertificates(identity))
	must(b.apply(b.tenant.Cluster, `{apiVersion: v1, kind: Secret, metadata: {name: clients}, stringData: {ca.crt: %q}}`, authority))
	protectedHost := b.applyProtected("mutual", "auth-tls-secret", "default/clients")

	url := fmt.Sprintf("https://%s:%d/", b.address(), httpsPort)
	cost := func(host string) float64 {
		const connections = 100
		client := newClient(host, false)
		client.Transport.(*http.Transport).TLSClientConfig.Certificates = []tls.Certificate{{
			Certificate: [][]byte{identity.Raw},
			PrivateKey:  key,
		}}
		b.until(host, func(ctx context.Context) error {
			_, err := post(ctx, client, url, host)
			return err
		})

		before := cpuTime(b.envoy)
		for range connections {
			value(post(b.ctx, client, url, host))
		}
		return float64((cpuTime(b.envoy)-before)/time.Microsecond) / connections
	}

	var open, protected []float64
	for range b.rounds {
		open = append(open, cost(openHost))
		protected = append(protected, cost(protectedHost))
	}
	if _, err := post(b.ctx, newClient(protectedHost, false), url, protectedHost); err == nil {
		must(errors.New("a client without a certificate was served"))
	}
	b.addRatio("authentication: client certificate, CPU time", protected, open, "µs per connection", clientCertificateBounds)
}
