package golden

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"math/big"
	"strings"
	"sync"
	"time"
)

// keys maps each placeholder to its PEM data.
var keys = sync.OnceValue(func() map[string]string {
	caKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	ca := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "Test CA"},
		NotAfter:              time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	leafKey := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2),
		DNSNames:     []string{"example.com", "*.example.com"},
		NotAfter:     ca.NotAfter,
	}
	return map[string]string{
		"$(ca)":          toPEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey))),
		"$(certificate)": toPEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, leaf, ca, leafKey.Public(), caKey))),
		"$(privateKey)":  toPEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(leafKey))),
	}
})

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func toPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func expandKeys(text string) string {
	for placeholder, data := range keys() {
		text = strings.ReplaceAll(text, placeholder, data)
	}
	return text
}

// hideKeys reverses expandKeys. It also recognizes base64, which is how JSON encodes bytes.
func hideKeys(text string) string {
	for placeholder, data := range keys() {
		text = strings.ReplaceAll(text, data, placeholder)
		text = strings.ReplaceAll(text, base64.StdEncoding.EncodeToString([]byte(data)), placeholder)
	}
	return text
}

// Expand replaces the placeholders for keys, for a test that builds its objects in code.
func Expand(text string) string { return expandKeys(text) }
