package replace

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// compareCertificates reports a Secret that holds another serving certificate in the new cluster. That blocks the move
// if clients that accept the old certificate would refuse the new one.
func (c *comparison) compareCertificates(o *Object, secret ref, oldData, nextData map[string]any) {
	var hostnames []string
	for _, route := range c.hub.routesOf(o.ref()) {
		for _, host := range route.Spec.VirtualHosts {
			hostnames = append(hostnames, host.Hostnames...)
		}
	}

	old, next := parseCertificate(oldData), parseCertificate(nextData)
	if defect := findNewDefect(old, next, hostnames, time.Now()); defect != "" {
		o.blockf("the certificate in %s %s; copy the Secret from the old cluster", describe(secret), defect)
	} else {
		o.changef("%s holds another certificate", describe(secret))
	}
}

// parseCertificate returns the certificate in a Secret, or nil if that is invalid or does not match the key.
func parseCertificate(secret map[string]any) *x509.Certificate {
	read := func(key string) []byte {
		// A missing or damaged value makes the pair invalid.
		encoded, _, _ := unstructured.NestedString(secret, "data", key)
		decoded, _ := base64.StdEncoding.DecodeString(encoded)
		return decoded
	}
	pair, err := tls.X509KeyPair(read(v1.TLSCertKey), read(v1.TLSPrivateKeyKey))
	if err != nil {
		return nil
	}
	return pair.Leaf
}

// findNewDefect describes a defect that next has and old does not, or returns "". Either can be nil.
func findNewDefect(old, next *x509.Certificate, hostnames []string, now time.Time) string {
	isCurrent := func(c *x509.Certificate) bool { return now.After(c.NotBefore) && now.Before(c.NotAfter) }
	isSelfSigned := func(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) }

	switch {
	case old == nil:
		return ""
	case next == nil:
		return "is invalid, or does not match its key"
	case isCurrent(old) && !isCurrent(next):
		return "has expired or is not valid yet"
	case isSelfSigned(next) && !isSelfSigned(old):
		return "is self-signed"
	}
	for _, name := range hostnames {
		if old.VerifyHostname(name) == nil && next.VerifyHostname(name) != nil {
			return fmt.Sprintf("is not valid for %s", name)
		}
	}
	return ""
}
