package ingressnginx

import (
	"net/netip"
	"strings"
)

const (
	// authCAAnnotation names a Secret with the CA certificates of the server in auth-url.
	// ingress-nginx has no equivalent.
	authCAAnnotation = "fairlead.dev/auth-ca-secret"
	// Unverifiable continues a sentence about auth-url with one about authCAAnnotation.
	Unverifiable = "cannot be verified: " + authCAAnnotation + " "
)

func authCASecret(annotations map[string]string) string {
	return strings.TrimSpace(annotations[authCAAnnotation])
}

// parseAuthCA must run after parseAuthentication.
func (p *parser) parseAuthCA(secret string) {
	if secret == "" || p.rule.ExternalAuth == nil {
		return
	}

	_, err := netip.ParseAddr(p.auth.Host)
	isAddress := err == nil
	if !p.auth.https || isAddress {
		p.reject("auth-url", Unverifiable+"needs an HTTPS URL with a fixed DNS name; use a name in the server's certificate")
		return
	}
	p.auth.caSecret = secret
}
