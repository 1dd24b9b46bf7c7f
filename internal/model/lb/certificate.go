package lb

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

const (
	// maxRSABits is the largest key that Envoy's TLS library loads.
	maxRSABits = 16384
	// maxRenewalMargin limits how long before its expiry a certificate is reported.
	maxRenewalMargin = 14 * 24 * time.Hour
)

// ParseCertificate is the only check of a chain and its key, which are in PEM format. Every data plane can use what it
// accepts, in the form that EncodeCertificate returns. Those who store a certificate call it first, and keep the
// previous one after an error. The error names the faulty part, and contains no key material.
func ParseCertificate(chain, key []byte) (*tls.Certificate, error) {
	chain, key = WithoutByteOrderMarks(chain), WithoutByteOrderMarks(key)
	if err := checkChain(chain); err != nil {
		return nil, err
	}
	c, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, err
	}

	if !isSupportedKey(c.PrivateKey) {
		return nil, errors.New("the key must be RSA with 2048 to 16384 bits and two primes, or ECDSA with at least 256 bits")
	}
	if err := checkLeaf(c.Leaf); err != nil {
		return nil, fmt.Errorf("the first certificate %w", err)
	}
	return &c, nil
}

// checkChain returns an error for a damaged certificate, which tls.X509KeyPair would silently omit or not parse. It does
// not repair a missing newline, because Contour and older proxies read the stored text, and would refuse it.
func checkChain(chain []byte) error {
	certificates, damaged := DecodePEM(chain, "CERTIFICATE")
	if damaged > 0 {
		return fmt.Errorf("certificate %d of the chain is not valid PEM, for example because a newline is missing after its END line", damaged)
	}
	for i, der := range certificates {
		if err := CheckCertificateLayout(der); err != nil {
			return fmt.Errorf("certificate %d of the chain is damaged: %w", i+1, err)
		}
	}
	return nil
}

func isSupportedKey(key any) bool {
	switch k := key.(type) {
	case *rsa.PrivateKey:
		return k.N.BitLen() >= 2048 && k.N.BitLen() <= maxRSABits && len(k.Primes) == 2
	case *ecdsa.PrivateKey:
		return k.Params().BitSize >= 256
	}
	return false
}

// checkLeaf returns why Envoy would refuse a valid certificate. The error completes a sentence about it.
func checkLeaf(leaf *x509.Certificate) error {
	if leaf.Subject.CommonName == "" && len(leaf.DNSNames)+len(leaf.IPAddresses)+len(leaf.URIs) == 0 {
		return errors.New("has neither a common name nor a DNS name, IP address or URI")
	}
	commonName := asn1.ObjectIdentifier{2, 5, 4, 3}
	for _, attribute := range leaf.Subject.Names {
		if attribute.Type.Equal(commonName) && attribute.Value == "" {
			return errors.New("has an empty common name")
		}
	}

	tlsFeature, keyUsage := asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}, asn1.ObjectIdentifier{2, 5, 29, 15}
	altName := asn1.ObjectIdentifier{2, 5, 29, 17}
	cannotSign := leaf.PublicKeyAlgorithm == x509.ECDSA && leaf.KeyUsage&x509.KeyUsageDigitalSignature == 0
	for _, extension := range leaf.Extensions {
		switch {
		case extension.Id.Equal(tlsFeature):
			return errors.New("requires OCSP stapling")
		case extension.Id.Equal(keyUsage) && cannotSign:
			return errors.New("has an ECDSA key without the key usage digitalSignature")
		case extension.Id.Equal(altName) && !areValidAltNames(extension.Value):
			return errors.New("has a damaged subject alternative name")
		}
	}
	return nil
}

// areValidAltNames checks the types of the names in that extension. Go skips an unknown one, but Envoy then ignores all.
func areValidAltNames(der []byte) bool {
	// These are the tags of RFC 5280, section 4.2.1.6, with whether each is a structure.
	isCompound := []bool{true, false, false, true, true, true, false, false, false}

	var names []asn1.RawValue
	if rest, err := asn1.Unmarshal(der, &names); err != nil || len(rest) > 0 {
		return false
	}
	for _, name := range names {
		if name.Class != asn1.ClassContextSpecific || name.Tag >= len(isCompound) || name.IsCompound != isCompound[name.Tag] {
			return false
		}
		if _, err := asn1.Unmarshal(name.Bytes, &asn1.RawValue{}); name.IsCompound && err != nil {
			return false
		}
	}
	return true
}

// EncodeCertificate returns a result of ParseCertificate in PEM format. Unlike the original text, this has nothing that
// another parser could read differently, such as comments, headers or further blocks.
func EncodeCertificate(c *tls.Certificate) (chain, key []byte) {
	for _, der := range c.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	der, _ := x509.MarshalPKCS8PrivateKey(c.PrivateKey) // It supports every key that can be parsed.
	return chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// Expiry says when clients start to refuse a chain.
type Expiry struct {
	NotAfter, RenewalDeadline time.Time
	// Intermediate is true if the dates are those of the leaf's issuer.
	Intermediate bool
}

// ExpiryOf returns the dates of the leaf or of its direct issuer, whichever expires first. Other certificates of the
// chain do not count, because clients often do not need them, such as a cross-signed root. It parses the chain, so
// callers should keep the result.
func ExpiryOf(c *tls.Certificate) Expiry {
	first := c.Leaf
	if issuer := latestIssuer(c); issuer != nil && issuer.NotAfter.Before(first.NotAfter) {
		first = issuer
	}
	return Expiry{NotAfter: first.NotAfter, RenewalDeadline: RenewalDeadline(first), Intermediate: first != c.Leaf}
}

// latestIssuer returns the certificate of the leaf's issuer that expires last, or nil if the chain has none that Go can
// parse. A self-signed leaf is its own issuer.
func latestIssuer(c *tls.Certificate) (latest *x509.Certificate) {
	for _, der := range c.Certificate {
		candidate, err := x509.ParseCertificate(der)
		if err != nil || !isIssuer(candidate, c.Leaf) {
			continue
		}
		if latest == nil || candidate.NotAfter.After(latest.NotAfter) {
			latest = candidate
		}
	}
	return latest
}

// isIssuer compares the names, and the key IDs if both certificates have one.
func isIssuer(candidate, leaf *x509.Certificate) bool {
	lacksKeyID := len(candidate.SubjectKeyId) == 0 || len(leaf.AuthorityKeyId) == 0
	return bytes.Equal(candidate.RawSubject, leaf.RawIssuer) && (lacksKeyID || bytes.Equal(candidate.SubjectKeyId, leaf.AuthorityKeyId))
}

// RenewalDeadline returns when a certificate's owner must be warned: 14 days before it expires, or when a sixth of its
// lifetime remains, if that is later. Automatic renewals normally happen when a third remains.
func RenewalDeadline(leaf *x509.Certificate) time.Time {
	return leaf.NotAfter.Add(-min(leaf.NotAfter.Sub(leaf.NotBefore)/6, maxRenewalMargin))
}
