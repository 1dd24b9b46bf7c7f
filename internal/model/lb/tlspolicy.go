package lb

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
)

// TLSPolicy selects the TLS versions and algorithms for clients. It is comparable. The zero value of each
// field selects the default.
type TLSPolicy struct {
	// MinVersion and MaxVersion are constants of package tls.
	MinVersion, MaxVersion uint16
	// CipherSuites and Curves hold distinct, supported names, separated by colons.
	CipherSuites, Curves string
	// Invalid stands for settings that cannot be applied. Their hosts get no certificate.
	Invalid bool
}

// postQuantumCurve needs TLS 1.3.
const postQuantumCurve = "X25519MLKEM768"

// Curves returns the supported groups for the key exchange.
func Curves() []string { return []string{postQuantumCurve, "X25519", "P-256", "P-384", "P-521"} }

// CipherSuites returns the OpenSSL names of the supported cipher suites for TLS 1.2 and older. Any other
// name could make Envoy reject a listener.
func CipherSuites() []string {
	return append(ForwardSecretCipherSuites(), "AES128-GCM-SHA256", "AES256-GCM-SHA384", "AES128-SHA", "AES256-SHA")
}

// ForwardSecretCipherSuites returns the default for a policy that allows versions before TLS 1.2.
func ForwardSecretCipherSuites() []string {
	return []string{
		"ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-GCM-SHA256",
		"ECDHE-ECDSA-CHACHA20-POLY1305", "ECDHE-RSA-CHACHA20-POLY1305",
		"ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-GCM-SHA384",
		"ECDHE-ECDSA-AES128-SHA", "ECDHE-RSA-AES128-SHA",
		"ECDHE-ECDSA-AES256-SHA", "ECDHE-RSA-AES256-SHA",
	}
}

// IsZero reports whether p has only defaults.
func (p TLSPolicy) IsZero() bool { return p == TLSPolicy{} }

// Versions returns the range of the allowed versions.
func (p TLSPolicy) Versions() (oldest, newest uint16) {
	return cmp.Or(p.MinVersion, tls.VersionTLS12), cmp.Or(p.MaxVersion, tls.VersionTLS13)
}

// CanNegotiate reports whether p has algorithms for a version and a certificate with one of the key types.
// If so, it also has them for the newer versions.
func (p TLSPolicy) CanNegotiate(version uint16, keys ...x509.PublicKeyAlgorithm) bool {
	hasCurve := p.Curves != postQuantumCurve
	if version >= tls.VersionTLS13 {
		return true
	}
	if p.CipherSuites == "" {
		return hasCurve
	}

	for suite := range strings.SplitSeq(p.CipherSuites, ":") {
		key := x509.RSA
		if strings.Contains(suite, "-ECDSA-") {
			key = x509.ECDSA
		}
		fitsVersion := version == tls.VersionTLS12 || strings.HasSuffix(suite, "-SHA")
		fitsCurves := hasCurve || !strings.HasPrefix(suite, "ECDHE-")
		if fitsVersion && fitsCurves && slices.Contains(keys, key) {
			return true
		}
	}
	return false
}

// sharedTLSPolicies returns the policy of the connections that each tenant's hosts share. The first Route
// with OverridesTLS decides. The others all have the policy of the port's class.
func sharedTLSPolicies(routes []Attachment) map[TenantID]TLSPolicy {
	policies := map[TenantID]TLSPolicy{}
	deciders := map[TenantID]Attachment{}
	for _, a := range routes {
		decider, decided := deciders[a.Tenant]
		if decided && (!a.Route.OverridesTLS || compareAttachments(decider, a) <= 0) {
			continue
		}
		policies[a.Tenant] = a.Route.TLS
		if a.Route.OverridesTLS {
			deciders[a.Tenant] = a
		}
	}
	return policies
}

// applyTLSPolicy sets the TLS versions and ciphers of a host without a Gateway listener: own, which the host
// declares, or else its tenant's. A host with a policy of its own cannot share connections with other hosts,
// and one with an invalid policy loses its certificate, so that its handshakes fail.
func (m *hostMerger) applyTLSPolicy(h *Host, own TLSPolicy) {
	shared := m.sharedTLS[h.Tenant]
	h.TLS = cmp.Or(own, shared)

	// A client could otherwise avoid the policy by naming another host in its handshake.
	if h.TLS != shared || h.TLS.Invalid {
		h.SharesConnections = false
	}
	if h.TLS.Invalid {
		h.Certificate = CertificateID{}
	}
}
