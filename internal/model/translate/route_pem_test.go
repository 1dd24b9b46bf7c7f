package translate_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
)

const byteOrderMark = "\uFEFF"

// newAuthority returns a CA certificate with the serial number 0x7abcde, and its revocation list.
func newAuthority(t *testing.T) (certificate, list []byte) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	ca := &x509.Certificate{SerialNumber: big.NewInt(0x7abcde), KeyUsage: x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}
	certificate, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	list, err = x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1)}, ca, key)
	if err != nil {
		t.Fatal(err)
	}
	return certificate, list
}

func encodePEM(blockType string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}))
}

func TestCABundleKeepsEveryReadableCertificate(t *testing.T) {
	der, _ := newAuthority(t)
	ca := encodePEM("CERTIFICATE", der)
	negative := encodePEM("CERTIFICATE", bytes.Replace(der, []byte("\x7a\xbc\xde"), []byte("\xfa\xbc\xde"), 1))

	for name, c := range map[string]struct{ text, want, wantError string }{
		"missing newline":        {text: ca + strings.TrimSpace(ca) + ca, want: ca + ca + ca},
		"byte order marks":       {text: byteOrderMark + strings.TrimSpace(ca) + byteOrderMark + ca, want: ca + ca},
		"negative serial number": {text: ca + negative, want: ca + negative},
		"one is truncated":       {text: ca + ca[:100] + "\n" + ca, want: ca + ca},
		"all are truncated":      {text: ca[:100], wantError: "certificate 1 is not valid PEM"},
		"not DER":                {text: ca + encodePEM("CERTIFICATE", der[:100]), wantError: "certificate 2"},
		"empty":                  {wantError: "has no certificate"},
	} {
		got, err := translate.CABundle(c.text)
		if got != c.want || (err == nil) != (c.wantError == "") || err != nil && !strings.Contains(err.Error(), c.wantError) {
			t.Errorf("%s: got %q and the error %v, want %q and %q", name, got, err, c.want, c.wantError)
		}
	}
}

func TestClientAuthOmitsNoRevocationList(t *testing.T) {
	ca, der := newAuthority(t)
	list := encodePEM("X509 CRL", der)

	for name, c := range map[string]struct{ text, want, wantError string }{
		"missing newline": {text: list + strings.TrimSpace(list) + list, want: list + list + list},
		"byte order mark": {text: byteOrderMark + list + list, want: list + list},
		"truncated":       {text: list + list[:100], wantError: "revocation list 2 is not valid PEM"},
		"missing start":   {text: list[100:] + list, wantError: "revocation list 1 is not valid PEM"},
		"not base64":      {text: list + list[:50] + "!" + list[50:] + list, wantError: "revocation list 2 is not valid PEM"},
	} {
		auth, err := translate.ClientAuth(&v1alpha1.ClientAuth{CABundle: encodePEM("CERTIFICATE", ca), CRL: c.text})
		got := ""
		if err == nil {
			got = auth.CRL
		}
		if got != c.want || (err == nil) != (c.wantError == "") || err != nil && !strings.Contains(err.Error(), c.wantError) {
			t.Errorf("%s: got %q and the error %v, want %q and %q", name, got, err, c.want, c.wantError)
		}
	}
}
