package envoy

import (
	"crypto/tls"
	"strings"

	tlsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

var tlsVersions = map[uint16]tlsv3.TlsParameters_TlsProtocol{
	tls.VersionTLS10: tlsv3.TlsParameters_TLSv1_0,
	tls.VersionTLS11: tlsv3.TlsParameters_TLSv1_1,
	tls.VersionTLS12: tlsv3.TlsParameters_TLSv1_2,
	tls.VersionTLS13: tlsv3.TlsParameters_TLSv1_3,
}

// tlsParameters converts a host's TLS versions, cipher suites and curves to Envoy's format. It returns nil for an
// empty policy, which selects Envoy's defaults.
func tlsParameters(policy lb.TLSPolicy) *tlsv3.TlsParameters {
	if policy.IsZero() {
		return nil
	}

	isColon := func(r rune) bool { return r == ':' }
	oldest, newest := policy.Versions()
	return &tlsv3.TlsParameters{
		TlsMinimumProtocolVersion: tlsVersions[oldest],
		TlsMaximumProtocolVersion: tlsVersions[newest],
		CipherSuites:              strings.FieldsFunc(policy.CipherSuites, isColon),
		EcdhCurves:                strings.FieldsFunc(policy.Curves, isColon),
	}
}

// peerSignatureAlgorithms returns Envoy's defaults, and those for certificates with P-521 and Ed25519 keys.
func peerSignatureAlgorithms() []string {
	return []string{
		"ecdsa_secp256r1_sha256", "rsa_pss_rsae_sha256", "rsa_pkcs1_sha256",
		"ecdsa_secp384r1_sha384", "rsa_pss_rsae_sha384", "rsa_pkcs1_sha384",
		"ecdsa_secp521r1_sha512", "rsa_pss_rsae_sha512", "rsa_pkcs1_sha512",
		"ed25519", "rsa_pkcs1_sha1",
	}
}
