package lb

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strings"
	"testing"
	"time"
)

func selfSigned(t *testing.T, key crypto.Signer, template x509.Certificate) (chain, keyPEM []byte) {
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return EncodeCertificate(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key})
}

func expectError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got the error %v, want %q", name, err, want)
	}
}

func TestParseCertificateNamesUnusableLeaf(t *testing.T) {
	good, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	weakECDSA, _ := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
	weakRSA, _ := rsa.GenerateKey(rand.Reader, 1024)
	_, edwards, _ := ed25519.GenerateKey(rand.Reader)

	names := []string{"a.test"}
	mustStaple := []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}, Value: []byte{0x30, 3, 2, 1, 5}}}
	emptyName := pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: ""}}}

	for name, c := range map[string]struct {
		key      crypto.Signer
		template x509.Certificate
		want     string
	}{
		"valid":                 {good, x509.Certificate{DNSNames: names}, ""},
		"short RSA key":         {weakRSA, x509.Certificate{DNSNames: names}, "the key must be"},
		"short ECDSA key":       {weakECDSA, x509.Certificate{DNSNames: names}, "the key must be"},
		"Ed25519":               {edwards, x509.Certificate{DNSNames: names}, "the key must be"},
		"empty common name":     {good, x509.Certificate{DNSNames: names, Subject: emptyName}, "empty common name"},
		"must staple":           {good, x509.Certificate{DNSNames: names, ExtraExtensions: mustStaple}, "OCSP stapling"},
		"no name":               {good, x509.Certificate{}, "neither a common name"},
		"only an email address": {good, x509.Certificate{EmailAddresses: []string{"admin@a.test"}}, "neither a common name"},
		"cannot sign":           {good, x509.Certificate{DNSNames: names, KeyUsage: x509.KeyUsageKeyAgreement}, "digitalSignature"},
	} {
		_, err := ParseCertificate(selfSigned(t, c.key, c.template))
		expectError(t, name, err, c.want)
	}
}

func TestParseCertificateNamesDamagedPartOfChain(t *testing.T) {
	signer, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	valid, key := selfSigned(t, signer, x509.Certificate{DNSNames: []string{"a.test"}})
	block := string(valid)

	for name, c := range map[string]struct{ chain, want string }{
		"three blocks":       {block + block + block, ""},
		"comments and a key": {"subject=a.test\n" + block + "\n\n" + string(key) + block + "# end", ""},
		"Windows lines":      {strings.ReplaceAll(block+block, "\n", "\r\n"), ""},
		"no final newline":   {block + strings.TrimSpace(block), ""},
		"missing newline":    {block + strings.TrimSpace(block) + block, "certificate 2 of the chain is not valid PEM"},
		"truncated":          {block + block + block[:100], "certificate 3 of the chain is not valid PEM"},
		"missing start":      {block + block[100:] + block, "certificate 2 of the chain is not valid PEM"},
		"not DER":            {block + "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "certificate 2 of the chain is damaged"},
	} {
		parsed, err := ParseCertificate([]byte(c.chain), key)
		expectError(t, name, err, c.want)
		if err != nil {
			continue
		}

		chain, _ := EncodeCertificate(parsed)
		if want := bytes.Repeat(valid, strings.Count(c.chain, "BEGIN CERTIFICATE")); !bytes.Equal(chain, want) {
			t.Errorf("%s: got the chain %s, want only its certificates", name, chain)
		}
	}
}

func TestRenewalDeadlineFollowsAutomaticRenewal(t *testing.T) {
	const day = 24 * time.Hour
	issued := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for lifetime, want := range map[time.Duration]time.Duration{365 * day: 14 * day, 90 * day: 14 * day, 6 * day: day} {
		leaf := &x509.Certificate{NotBefore: issued, NotAfter: issued.Add(lifetime)}
		if got := leaf.NotAfter.Sub(RenewalDeadline(leaf)); got != want {
			t.Errorf("with a lifetime of %v, the deadline is %v before the expiry, want %v", lifetime, got, want)
		}
	}
}
