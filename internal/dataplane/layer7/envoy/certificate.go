package envoy

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

type certificate struct {
	source *layer7.Certificate
	secret *resource
	// problem says why Envoy has rejected the certificate, or is empty. lb.ParseCertificate should prevent that.
	problem string
}

func secretName(id lb.CertificateID) string { return string(id.Tenant) + "/" + id.Name }

func newCertificate(id lb.CertificateID, c *layer7.Certificate) *certificate {
	chain, key := lb.EncodeCertificate(c.Parsed)
	return &certificate{source: c, secret: newSecret(secretName(id), chain, key)}
}

func inline(b []byte) *corev3.DataSource {
	return &corev3.DataSource{Specifier: &corev3.DataSource_InlineBytes{InlineBytes: b}}
}

func newSecret(name string, chain, key []byte) *resource {
	return newResource(secretType, name, encode(&tlsv3.Secret{Name: name, Type: &tlsv3.Secret_TlsCertificate{
		TlsCertificate: &tlsv3.TlsCertificate{CertificateChain: inline(chain), PrivateKey: inline(key)},
	}}))
}

// keyPair is a certificate and its private key, in PEM format.
type keyPair struct {
	chain, key []byte
}

// selfSignedSecret returns a secret that is valid for no hostname. All such secrets share one key.
func (s *session) selfSignedSecret(name string) (*resource, error) {
	pair, err := s.selfSigned()
	if err != nil {
		return nil, fmt.Errorf("generating a self-signed certificate: %w", err)
	}
	return newSecret(name, pair.chain, pair.key), nil
}

// generateSelfSigned creates a certificate that is valid for no hostname. Envoy presents it to clients that
// send no server name (SNI), and gets it as a placeholder for a certificate that it has rejected. The key is
// RSA, because many clients without SNI are too old for ECDSA.
func generateSelfSigned() (keyPair, error) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return keyPair{}, err
	}

	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "Fairlead generated certificate"},
		DNSNames:    []string{"fairlead.invalid"},
		NotBefore:   time.Now().AddDate(0, 0, -1),
		NotAfter:    time.Now().AddDate(10, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return keyPair{}, err
	}

	return keyPair{
		chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		key:   pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
	}, nil
}

// unusableCertificates returns why Envoy cannot use some of the certificates that a listener needs. The
// listener is then built without them, and the affected Routes get a problem.
func unusableCertificates(l *layer7.Listener, certificates map[lb.CertificateID]*certificate) map[lb.CertificateID]string {
	problems := map[lb.CertificateID]string{}
	if c := certificates[lb.DefaultCertificate()]; l.DefaultCertificateWithoutSNI && c != nil && c.problem != "" {
		problems[lb.DefaultCertificate()] = c.problem
	}
	if c := certificates[generatedCertificate()]; l.TLS && c != nil && c.problem != "" {
		problems[generatedCertificate()] = c.problem
	}
	for _, h := range l.Hosts {
		for _, id := range h.Certificates() {
			if c := certificates[id]; l.TLS && c != nil && c.problem != "" {
				problems[id] = c.problem
			}
		}
	}
	return problems
}
