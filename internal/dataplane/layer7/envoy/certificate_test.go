package envoy

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

func TestCheckCertificateNamesWhatEnvoyRejects(t *testing.T) {
	good, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	weakECDSA, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	must(t, err)
	weakRSA, err := rsa.GenerateKey(rand.Reader, 1024)
	must(t, err)
	names := []string{"a.test"}
	mustStaple := []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}, Value: []byte{0x30, 3, 2, 1, 5}}}
	emptyName := pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: ""}}}

	for want, test := range map[string]struct {
		key      crypto.Signer
		template x509.Certificate
	}{
		"":                                      {good, x509.Certificate{DNSNames: names}},
		"its RSA key has fewer than 2048 bits":  {weakRSA, x509.Certificate{DNSNames: names}},
		"its ECDSA key has fewer than 256 bits": {weakECDSA, x509.Certificate{DNSNames: names}},
		"its subject has an empty common name":  {good, x509.Certificate{DNSNames: names, Subject: emptyName}},
		"it requires OCSP stapling":             {good, x509.Certificate{DNSNames: names, ExtraExtensions: mustStaple}},
		"it has neither a common name nor a subject alternative name": {good, x509.Certificate{}},
	} {
		test.template.SerialNumber = big.NewInt(1)
		der, err := x509.CreateCertificate(rand.Reader, &test.template, &test.template, test.key.Public(), test.key)
		must(t, err)
		if got := checkCertificate(&layer7.Certificate{Parsed: &tls.Certificate{Certificate: [][]byte{der}}}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
